// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"slices"
	"strings"
	"time"
)

// Summary returns the part of k that lists show, whose size does not grow with the age of the key. It
// lacks earlier requests, unqueued events, all of the history but DisabledEvent and RotationEvent, and the
// versions before the oldest one that is accepted or can be restored. A summary must not be committed,
// nor used to verify a token.
func (k *Key) Summary() *Key {
	s := *k
	s.CreatedBy, s.CreatedByID = k.Creator()
	s.History, s.Unqueued, s.Requests, s.Attempts = nil, nil, nil, nil
	for _, e := range []*Event{k.DisabledEvent(), k.RotationEvent()} {
		if e != nil {
			s.History = append(s.History, *e)
		}
	}
	if _, ok := k.Active(); !ok { // then lists show the version that was active last, which can be any
		return &s
	}
	if first := slices.IndexFunc(k.Versions, func(v Version) bool { return !v.State.Ended() || v.LeftBehind() }); first > 0 {
		s.Versions = slices.Clone(k.Versions[first:])
	}
	return &s
}

// DisabledEvent returns the event by which k was disabled, or created as disabled. It is nil if k is
// enabled, or if the history does not reach back to then.
func (k *Key) DisabledEvent() *Event {
	if !k.Disabled {
		return nil
	}
	return k.lastEvent(func(e *Event) bool {
		changed := strings.Split(e.Detail, ", ") // older plugins name the field, whatever its value
		return e.Type == EventKeyCreated || e.Type == EventKeyUpdated && (slices.Contains(changed, "disabled") || slices.Contains(changed, "enabled"))
	})
}

// RotationEvent returns the event by which the active version was created. It is nil if there is no
// such version, or if the history does not reach back to then.
func (k *Key) RotationEvent() *Event {
	active, ok := k.Active()
	if !ok {
		return nil
	}
	return k.lastEvent(func(e *Event) bool { return e.Type == EventVersionCreated && e.Version == active.Number })
}

func (k *Key) lastEvent(is func(*Event) bool) *Event {
	for i := len(k.History) - 1; i >= 0; i-- {
		if is(&k.History[i]) {
			return &k.History[i]
		}
	}
	return nil
}

// NextEnd returns when the next previous version of k ends, or the zero time if no end is set. A secondary
// version that awaits the first rotation has none.
func (k *Key) NextEnd(now time.Time) (next time.Time) {
	now = k.Now(now)
	for i := range k.Versions {
		v := &k.Versions[i]
		if end := v.PlannedEnd(); v.State == StateRetiring && end.After(now) && (next.IsZero() || end.Before(next)) {
			next = end
		}
	}
	return next
}

// PlannedEnd returns when v ends by itself, with its overlap or by its maximum age. It is zero if no such
// end is set, or if v has ended.
func (v *Version) PlannedEnd() time.Time {
	if v.AwaitsRotation() {
		return v.ExpireTime
	}
	end, _ := v.timedEnd()
	return end
}
