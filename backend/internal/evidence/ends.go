// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"cmp"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// ends returns a line for each version that ends by a commit of next in place of prev, or whose
// end changes by it.
func ends(prev, next *keyring.Key) []Line {
	var lines []Line
	for i := range prev.Versions {
		before := &prev.Versions[i]
		after, kept := next.Version(before.Number)
		line := Line{}
		switch ended := before.State.Ended(); {
		case kept && after.State.Ended() && !(ended && after.State == before.State && after.EndedTime.Equal(before.EndedTime)):
			line = lineOf(next, &after)
			if !next.Deleted.IsZero() { // next has no history, and keeps the version because it has leaked
				line = lineOfDeleted(prev, next, before)
				line.State, line.Detail = after.State.String(), after.Reason
			}
		case !kept && !ended && !next.Deleted.IsZero():
			line = lineOfDeleted(prev, next, before)
		case !kept && !ended:
			line = lineOfPruned(prev, next, before)
		default:
			continue
		}
		if line.kept() {
			lines = append(lines, line)
		}
	}
	return lines
}

// begin returns the part of a version's line that is about the time before its end.
func begin(k *keyring.Key, v *keyring.Version) Line {
	l := Line{
		KeyID: k.ID, Name: k.Name, Role: k.Role, Version: v.Number, Imported: v.Imported, SupersededBy: v.SupersededBy,
		CreatedTime: v.CreatedTime, CreatedBy: v.CreatedBy, CreatedByID: v.CreatedByID,
	}
	if v.Imported {
		l.CreatedTime = k.MadeTime()
	}
	if created := last(k, v.Number, keyring.EventVersionCreated); l.CreatedBy == "" && created != nil {
		l.CreatedBy, l.CreatedByID = created.Actor, idOf(created) // an older plugin has made it
	}
	return l
}

// lineOf returns the line of a version of k that has ended.
func lineOf(k *keyring.Key, v *keyring.Version) Line {
	l := begin(k, v)
	l.State, l.EndedTime, l.Detail = v.State.String(), v.EndedTime, v.Reason
	event := keyring.EventVersionRetired
	switch v.State {
	case keyring.StateRevoked:
		event = keyring.EventVersionRevoked
	case keyring.StateCompromised:
		event = keyring.EventVersionCompromised
	case keyring.StateUnknown, keyring.StatePending, keyring.StateActive, keyring.StateRetiring, keyring.StateRetired:
	}
	l.endedBy(k, last(k, v.Number, event))
	return l
}

// lineOfDeleted returns the line of a version that was not recorded as ended when its key was
// deleted. tomb is the deleted key.
func lineOfDeleted(prev, tomb *keyring.Key, v *keyring.Version) Line {
	l := begin(prev, v)
	if end := v.EndedAt(tomb.Deleted); !end.IsZero() {
		// Its time was over before, and no tick had recorded that.
		l.State, l.EndedTime, l.Detail = keyring.StateRetired.String(), end, "its time was over"
		l.endedBy(prev, last(prev, v.Number, keyring.EventVersionRetiring))
		return l
	}
	l.State, l.EndedTime, l.Detail = StateDeleted, tomb.Deleted, "the key was deleted"
	l.endedBy(tomb, last(tomb, 0, keyring.EventKeyDeleted))
	return l
}

// lineOfPruned returns the line of a version that ended and was pruned in one commit, because
// the key had too many versions.
func lineOfPruned(prev, next *keyring.Key, v *keyring.Version) Line {
	l := begin(prev, v)
	l.State, l.EndedTime = keyring.StateRetired.String(), next.Recorded
	if end := v.EndedAt(next.Recorded); !end.IsZero() {
		l.EndedTime = end
	}
	event := last(next, v.Number, keyring.EventVersionRetired)
	if revoked := last(next, v.Number, keyring.EventVersionRevoked); revoked != nil {
		l.State, event = keyring.StateRevoked.String(), revoked
	}
	l.endedBy(next, event)
	return l
}

// endedBy adds to the line who ended the version, and why, by the event of its end. If time
// ended it after an overlap, that is whoever began the overlap, by a rotation or an incident.
func (l *Line) endedBy(k *keyring.Key, e *keyring.Event) {
	if e == nil {
		return
	}
	if e.Detail != "" {
		l.Detail = e.Detail
	}
	if e.Actor == keyring.ActorPeriodic && (l.SupersededBy > 0 || l.State == keyring.StateCompromised.String()) {
		e = cmp.Or(last(k, l.Version, keyring.EventVersionRetiring), e)
	}
	l.EndedBy, l.EndedByID, l.Reason = e.Actor, idOf(e), e.Reason
}

// last returns the last event of a type that is about a version, or nil.
func last(k *keyring.Key, version int, kind keyring.EventType) *keyring.Event {
	for i := range slices.Backward(k.History) {
		if e := &k.History[i]; e.Version == version && e.Type == kind {
			return e
		}
	}
	return nil
}

func idOf(e *keyring.Event) string { return cmp.Or(e.EntityID, e.Accessor) }
