// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/cidr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// A restored snapshot takes a key back in time. An export has the key as it was before that. Everything in
// the snapshot has happened until the Recorded of the export, and everything after the restore later.
// Versions are matched by their digests, because numbers are given out again.

// ReasonRestored is the reason of all events that CatchUp records.
const ReasonRestored = "a snapshot was restored"

// Exported returns what CatchUp needs of k. It has no token, encrypted or not.
func (k *Key) Exported() *Key {
	e := k.Clone()
	e.Requests, e.Attempts, e.Jobs, e.Unqueued, e.Confirmations, e.Cleanup, e.History, e.DueMinute = nil, nil, nil, nil, nil, nil, nil, 0
	for i := range e.Versions {
		e.Versions[i].Sealed, e.Versions[i].SealedForClaim = nil, nil
	}
	redeemed := false
	for i, event := range slices.Backward(k.History) { // the last event, after the last redemption of a code
		if is := event.Type == EventClaimRedeemed; i == len(k.History)-1 || is && !redeemed {
			e.History, redeemed = slices.Insert(e.History, 0, Event{Seq: event.Seq, Time: event.Time, Type: event.Type}), redeemed || is
		}
	}
	return e
}

// Blank returns an exported key without its versions and events, for CatchUp to fill.
func (k *Key) Blank() *Key {
	n := k.Clone()
	n.Versions, n.History, n.HandoverID = nil, nil, ""
	return n
}

// CaughtUp says what CatchUp has done.
type CaughtUp struct {
	// Taken and Given describe the changes, for people.
	Taken, Given []string
	// Missing has the exported numbers of versions that were accepted, and are refused.
	Missing []int
	// Unstored is set if the active or pending version was given back, and so has no plaintext.
	Unstored bool
	// LinkLost is set if a hand-over code that had not been used does not work.
	LinkLost bool
}

// CatchUp takes from k what had ended or was restricted in export. With giveBack, it also adds what had been
// made or allowed, except to a key that somebody has restricted since the restore. Nothing that is
// revoked or has leaked comes back. The result is k itself if nothing changes, as with an export that is not
// newer than k, or that was applied before.
func (k *Key) CatchUp(c Cause, p Policy, export *Key, giveBack bool) (*Key, CaughtUp) {
	applied := "caught up with its state of " + export.Recorded.UTC().Format(time.RFC3339Nano)
	if !k.Leased() && k.knows(export, applied) { // the renewal of a lease is no event
		return k, CaughtUp{}
	}
	c.Reason = ReasonRestored
	m := &merge{p: p, saved: export.Recorded, numbers: map[int]int{}}
	m.k, m.c, _ = k.beginTransition(c)
	m.export, _, _ = export.renewedAs(k).beginTransition(c)
	deleted := !export.Deleted.IsZero()
	m.giveBack = giveBack && !deleted && !m.endedSince() && (!k.Leased() || len(k.Versions) == 0)
	m.versions(deleted)
	if !deleted && !k.Leased() {
		m.settings()
		m.link()
	}
	for _, w := range m.export.Versions {
		if v, _ := m.k.Version(m.numbers[w.Number]); w.AcceptedAt(m.c.Now) && !v.AcceptedAt(m.c.Now) && (!k.Leased() || !m.endedSince()) {
			m.Missing = append(m.Missing, w.Number)
		}
	}
	if len(m.Taken)+len(m.Given) == 0 {
		return k, m.CaughtUp
	}
	if !m.giveBack {
		applied = "restricted as on " + clock.Stamp(export.Recorded)
	}
	m.k.AddEvent(m.c, EventKeyUpdated, 0, applied)
	m.k.prune(m.c.Now, p.MaxVersions)
	return m.k, m.CaughtUp
}

// renewedAs returns the export k with the renewals of leases that present has had since.
func (k *Key) renewedAs(present *Key) *Key {
	n := k.Clone()
	for i := range n.Versions {
		for _, v := range present.Versions {
			if w := &n.Versions[i]; k.Leased() && !w.State.Ended() && w.Digest.Equal(v.Digest) {
				w.ExpireTime = clock.Later(w.ExpireTime, v.ExpireTime)
			}
		}
	}
	return n
}

// knows reports whether k has all that has happened to export, or has an event with the detail applied.
func (k *Key) knows(export *Key, applied string) bool {
	if len(k.History) == HistoryLimit && k.History[0].Time.After(export.Recorded) {
		return true
	}
	return slices.ContainsFunc(k.History, func(e Event) bool { return e.Detail == applied }) ||
		len(export.History) > 0 && k.hasEvent(&export.History[len(export.History)-1])
}

func (k *Key) hasEvent(e *Event) bool {
	return slices.ContainsFunc(k.History, func(own Event) bool { return own.Seq == e.Seq && own.Type == e.Type && own.Time.Equal(e.Time) })
}

// merge is the work of CatchUp on k. saved is the time of the last change in export, and numbers has for each
// number in export that of the same version in k.
type merge struct {
	k, export *Key
	c         Cause
	p         Policy
	saved     time.Time
	giveBack  bool
	numbers   map[int]int
	CaughtUp
}

func (m *merge) take(format string, args ...any) {
	m.Taken = append(m.Taken, fmt.Sprintf(format, args...))
}
func (m *merge) give(format string, args ...any) {
	m.Given = append(m.Given, fmt.Sprintf(format, args...))
}

// twin returns the exported form of v, or a zero Version.
func (m *merge) twin(v *Version) Version {
	if i := slices.IndexFunc(m.export.Versions, func(w Version) bool { return w.Digest.Equal(v.Digest) }); i >= 0 {
		return m.export.Versions[i]
	}
	return Version{}
}

// endedSince reports whether somebody has ended a version of the snapshot since the restore, for a reason that the export does not know.
func (m *merge) endedSince() bool {
	return slices.ContainsFunc(m.k.Versions, func(v Version) bool {
		w := m.twin(&v)
		ended := v.EndsCompromised || !v.Lapsed() && v.EndedTime.After(m.saved) && (!m.k.Leased() || v.HasLeaked())
		return ended && !v.CreatedTime.After(m.saved) && !w.State.Final() && !w.HasLeaked()
	})
}

// versions brings each version of k up to date, and adds those that only the export has.
func (m *merge) versions(deleted bool) {
	k, blank := m.k, len(m.k.Versions) == 0
	m.endRevived() // first, so that such a version takes the place of none that is given back
	var adopted []Version
	for i := range k.Versions {
		v := &k.Versions[i]
		w := m.twin(v)
		if w.Number > 0 {
			m.numbers[w.Number] = v.Number
		}
		switch {
		case w.Number > 0 && m.adopts(v, &w):
			adopted = append(adopted, w)
		case w.Number == 0 && !deleted && !v.CreatedTime.After(m.saved) && (v.AcceptedAt(m.c.Now) || v.RestorableAt(m.c.Now)):
			v.end(StateRevoked, m.saved, "had ended before a snapshot was restored") // the export has forgotten it
			k.AddEvent(m.c, v.endEvent(), v.Number, v.Reason)
			m.take("version %d is %s", v.Number, v.State)
		}
	}
	for _, w := range m.export.Versions {
		// Imported versions are found by an index that is written with a new key only.
		if m.numbers[w.Number] > 0 || w.Imported && !blank || !m.giveBack && w.State != StateCompromised {
			continue
		}
		m.numbers[w.Number] = max(w.Number, k.Latest()+1)
		k.Versions, adopted = append(k.Versions, Version{Number: m.numbers[w.Number]}), append(adopted, w)
		if w.AcceptedAt(m.c.Now) {
			m.give("version %d is accepted again", w.Number)
		} else if w.HasLeaked() {
			m.take("version %d is %s", w.Number, w.State)
		}
	}
	for _, w := range adopted {
		m.adopt(w)
	}
	m.exchanges()
	m.keepActive()
	if active, ok := k.Active(); ok && !active.CreatedTime.After(m.saved) && m.giveBack {
		k.LastRotation, k.RotateAt, k.Blocked, k.EndedByForce = m.export.LastRotation, m.export.RotateAt, "", false
	} else if !ok && !k.Leased() {
		k.RotateAt, k.EndedByForce = m.c.Now, k.EndedByForce || m.export.EndedByForce
	}
}

// exchanges adds the exchanges that only the export knows, because they have changed the state of no version.
// A later leak has to follow them.
func (m *merge) exchanges() {
	for _, w := range m.export.Versions {
		for _, number := range w.ExchangedFor {
			v, _ := m.k.Version(m.numbers[w.Number])
			if had := m.numbers[number]; had > 0 && v.Number > 0 && !slices.Contains(v.ExchangedFor, had) {
				m.k.at(v.Number).ExchangedFor = append(slices.Clone(v.ExchangedFor), had)
				m.take("version %d ends if version %d leaks", v.Number, had)
			}
		}
	}
}

// adopts reports whether v takes the state and the deadlines of its exported form w, and describes that.
func (m *merge) adopts(v, w *Version) bool {
	end, timed := v.timedEnd()
	exportedEnd, exportedTimed := w.timedEnd()
	earlier := exportedTimed && (!timed || exportedEnd.Before(end))
	switch {
	case v.State == StateCompromised, v.State == StateRevoked && w.State != StateCompromised:
		return false
	case w.State.Final(), w.State == StateRetired && !v.State.Ended():
		m.take("version %d is %s", v.Number, w.State)
	case w.State == StateRetired, m.k.Leased() && !w.EndsCompromised && w.State != StateRetiring:
		return false
	case w.EndsCompromised && !v.EndsCompromised && (!v.State.Ended() || m.giveBack), w.State == StateRetiring && earlier && !v.State.Ended():
		m.take("version %d ends at %s", v.Number, clock.Stamp(exportedEnd))
	case w.EndsCompromised && !v.EndsCompromised:
		w.end(StateCompromised, v.EndedTime, w.Reason)
		m.take("version %d is %s", v.Number, w.State)
	case m.giveBack && (w.State != v.State || !exportedEnd.Equal(end)) && (w.State == StateRetiring || !v.SupersededTime.After(m.saved)):
		m.give("version %d is %s", v.Number, w.State)
	default:
		return false
	}
	return true
}

// adopt puts the exported version w in the place of its own. It keeps the plaintext that k has.
func (m *merge) adopt(w Version) {
	k := m.k
	v := k.at(m.numbers[w.Number])
	was := *v
	w.Number, w.SupersededBy, w.Sealed, w.SealedForClaim = v.Number, m.numbers[w.SupersededBy], v.Sealed, v.SealedForClaim
	if w.State == StateRetiring && w.SupersededBy == 0 {
		w.SupersededBy = was.SupersededBy
	}
	exchanged := slices.Clone(was.ExchangedFor)
	for _, number := range w.ExchangedFor {
		if own := m.numbers[number]; own > 0 && !slices.Contains(exchanged, own) {
			exchanged = append(exchanged, own)
		}
	}
	if w.ExchangedFor = exchanged; w.State.Ended() && !w.RestorableAt(m.c.Now) {
		w.Sealed, w.SealedForClaim = nil, nil
	}
	*v = w
	if v.State.Ended() && was.State != StateUnknown {
		k.AddEvent(m.c, v.endEvent(), v.Number, v.Reason)
	}
	if v.State != StateActive && v.State != StatePending {
		return
	}
	// A version that was made since the restore keeps its place: its client may have it already.
	if i := slices.IndexFunc(k.Versions, func(other Version) bool { return other.State == v.State && other.CreatedTime.After(m.saved) }); i >= 0 {
		k.supersede(m.c, m.p, v, k.Versions[i].Number, RotateOptions{Overlap: m.p.Overlap})
		return
	}
	m.Unstored = m.Unstored || len(v.Sealed) == 0
}

// endRevived ends the versions that clients have only because of the restore: holders have got them in exchange for one that had
// leaked or was revoked, or the schedule has made them for a key that had been left without an active version.
func (m *merge) endRevived() {
	k, endedByForce := m.k, m.export.EndedByForce
	for i := range k.Versions {
		v := &k.Versions[i]
		isNew := v.CreatedTime.After(m.saved)
		if isNew && v.CreatedBy != ActorPeriodic && len(v.ExchangedFor) == 0 {
			endedByForce = false // somebody has rotated it on purpose
		}
		leaked, revoked := false, isNew && endedByForce
		for _, number := range v.ExchangedFor {
			previous, _ := k.Version(number)
			if was := m.twin(&previous); !slices.Contains(m.twin(v).ExchangedFor, was.Number) {
				leaked, revoked = leaked || was.HasLeaked(), revoked || isNew && was.State == StateRevoked
			}
		}
		if !leaked && !revoked {
			continue
		}
		for _, number := range k.withExchanged([]int{v.Number}) {
			switch got := k.at(number); {
			case leaked && !got.HasLeaked():
				k.endFinally(m.c, got, StateCompromised)
				m.take("version %d is %s", number, got.State)
			case !leaked && !got.State.Final():
				k.endFinally(m.c, got, StateRevoked)
				m.take("version %d is %s", number, got.State)
			}
		}
	}
}

// keepActive makes the active version of the export active again if k has none: the one that has taken its place since the restore has ended.
func (m *merge) keepActive() {
	w, had := m.export.Active()
	v, known := m.k.Version(m.numbers[w.Number])
	if _, has := m.k.Active(); m.giveBack && had && !has && known && !v.State.Final() {
		m.adopt(w)
		m.give("version %d is %s", v.Number, w.State)
	}
}

// settings applies the restrictions of the export. With giveBack it applies its other settings too, unless somebody has
// changed those of k since the restore.
func (m *merge) settings() {
	k, e := m.k, m.export
	widens := m.giveBack && !slices.ContainsFunc(k.History, func(event Event) bool {
		return event.Type == EventKeyUpdated && event.Time.After(m.saved) && event.Reason != ReasonRestored
	})
	set := func(field string, same, stricter bool, apply func()) {
		if !same && stricter {
			m.take("%s", field)
		} else if !same && widens {
			m.give("%s", field)
		} else {
			return
		}
		apply()
	}
	set(fmt.Sprintf("enabled=%t", !e.Disabled), k.Disabled == e.Disabled, e.Disabled, func() { k.Disabled = e.Disabled })
	set("expire_time", k.ExpireTime.Equal(e.ExpireTime), k.ExpireTime.IsZero() || clock.NoLater(k.ExpireTime, e.ExpireTime).Before(k.ExpireTime),
		func() { k.ExpireTime, k.ExpiryWarned = e.ExpireTime, e.ExpiryWarned })
	set("bound_cidrs", slices.Equal(k.BoundCIDRs, e.BoundCIDRs), !cidr.Covers(e.BoundCIDRs, k.BoundCIDRs), func() { k.BoundCIDRs = e.BoundCIDRs })
	set("role="+e.Role, k.Role == e.Role, true, func() { k.Role = e.Role })
	set("custom_metadata", maps.Equal(k.CustomMetadata, e.CustomMetadata), false, func() { k.CustomMetadata = e.CustomMetadata })
	if e.Scopes != nil && (k.Scopes == nil || !record.CoversAll(*e.Scopes, *k.Scopes)) {
		fewer := *e.Scopes
		if k.Scopes != nil {
			fewer = append([]string{}, record.Intersect(*k.Scopes, fewer)...)
		}
		set("scopes", false, true, func() { k.Scopes = &fewer })
	}
	set("scopes", k.Scopes == nil || e.Scopes != nil && record.CoversAll(*k.Scopes, *e.Scopes), false, func() { k.Scopes = e.Scopes })
}

// link voids the hand-over code of k if the key changes, or if the code was used or replaced. One that was made since the restore stays,
// unless a version has leaked.
func (m *merge) link() {
	k, e := m.k, m.export
	used := len(e.History) > 0 && e.History[0].Type == EventClaimRedeemed && !k.hasEvent(&e.History[0])
	fresh := slices.ContainsFunc(k.History, func(event Event) bool { return event.Type == EventClaimCreated && event.Time.After(m.saved) })
	leaked := len(m.Taken) > 0 && slices.ContainsFunc(e.Versions, func(w Version) bool { return w.HasLeaked() })
	if k.HandoverID != "" && (leaked || !fresh && (used || k.HandoverID != e.HandoverID || len(m.Taken)+len(m.Given) > 0)) {
		k.HandoverID = ""
		m.take("its link is void")
	}
	active, _ := e.Active()
	m.LinkLost = e.HandoverID != "" && k.HandoverID == "" && !active.Imported && active.FirstReadTime.IsZero() && active.FirstUsedTime.IsZero()
}
