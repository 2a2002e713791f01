// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"fmt"
	"time"
)

// RevokeOptions are the options of one revocation.
type RevokeOptions struct {
	// Version is the number of the version to end. All ends every version instead.
	Version int
	All     bool
	// Compromised says that it leaked.
	Compromised bool
	// Successor, if not nil, becomes active in the same commit if the active version ends, or
	// if All is set and there was none. A planned version takes its place, if there is one;
	// an offered one gets the overlap of the role. A leased key gets no successor: its holder
	// reads a new key.
	Successor *Material
	// EndPending ends a pending version instead of giving it the place of the active one,
	// because nobody would get it.
	EndPending bool
	// Force allows the key to be left without an active version.
	Force bool
}

// Revoke ends versions at once and for good, whatever their state. If they have leaked, it also
// ends those that holders got in exchange for them. Ending the active one needs
// a successor or force (ErrEndsActive). Versions that have ended in this way before, or are
// compromised, stay as they are; if nothing changes, the result is k itself.
//
// An emergency never fails because too many versions are accepted: the successor takes the
// place of the version that ends.
func (k *Key) Revoke(c Cause, p Policy, o RevokeOptions) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	state := StateRevoked
	if o.Compromised {
		state = StateCompromised
	}
	switch {
	case o.All:
	case o.Version == 0:
		return nil, refuse(ErrVersionNeeded, "version is required (1 to %d), or all=true", k.Latest())
	case n.index(o.Version) < 0:
		return nil, refuse(ErrNoSuchVersion, "%s has no version %d", k.Label(), o.Version)
	}
	active, hasActive := n.Active()
	endsActive, changed := false, false
	for _, number := range n.EndedBy(o) {
		v := n.at(number)
		if v.State == StateCompromised || v.State == state {
			continue
		}
		changed = true
		endsActive = endsActive || hasActive && number == active.Number
		n.endFinally(c, v, state)
	}
	// A key that has no active version gets one, too, where all is ended and a
	// successor is wanted.
	revives := o.All && !hasActive && o.Successor != nil && !k.Leased()
	if !changed && !revives {
		return k, nil
	}
	if endsActive || revives {
		if err := n.replaceEnded(c, p, o, active.Number); err != nil {
			return nil, err
		}
	} else if o.All && o.Successor == nil {
		n.EndedByForce = true
	}
	n.prune(c.Now, p.MaxVersions)
	return n, nil
}

// EndedBy returns the numbers of the versions that Revoke ends with these options, or that had ended
// before. If they have leaked, those that holders got in exchange for them are among them.
func (k *Key) EndedBy(o RevokeOptions) []int {
	numbers := []int{o.Version}
	if o.All {
		numbers = nil
		for _, v := range k.Versions {
			numbers = append(numbers, v.Number)
		}
	}
	if o.Compromised {
		return k.withExchanged(numbers)
	}
	return numbers
}

// replaceEnded gives the key an active version after previous, the active one, was ended: the
// planned version unless o.EndPending ends it, or else o.Successor. Without o.Successor the key is left without an active
// version, which is refused (ErrEndsActive) unless o.Force is set. A leased key never gets a
// successor.
func (k *Key) replaceEnded(c Cause, p Policy, o RevokeOptions, previous int) error {
	if pending, ok := k.Planned(); ok && o.EndPending {
		k.retireEarly(c, k.at(pending.Number), "no client could have claimed it")
	}
	if o.Successor == nil || k.Leased() {
		if o.Force || o.Successor != nil {
			k.EndedByForce = true
			return nil
		}
		why := ""
		if !o.All && o.Version != previous {
			why = fmt.Sprintf(" and was handed out in exchange for version %d", o.Version)
		}
		return refuse(ErrEndsActive, "version %d of %s is active%s: set rotate=true to make its successor in the same step, "+
			"or force=true to leave the key without an active version", previous, k.Label(), why)
	}
	k.RotateAt, k.Blocked = time.Time{}, ""
	if pending, ok := k.Planned(); ok {
		k.promote(c, p, pending)
		return nil
	}
	next := k.append(c, *o.Successor)
	k.LastRotation = c.Now
	k.makeActive(c, p, next, RotateOptions{Overlap: p.Overlap})
	return nil
}

// EndLease ends the version whose lease was revoked or has run out. If the version does not
// exist, or is revoked or compromised already, the result is k itself.
func (k *Key) EndLease(c Cause, version int) *Key {
	i := k.index(version)
	if i < 0 || k.Versions[i].State.Final() {
		return k
	}
	n, c, _ := k.beginTransition(c)
	c.Reason = "lease ended"
	n.endFinally(c, n.at(version), StateRevoked)
	return n
}

// Tombstone returns what is stored in place of a deleted key: the compromised
// versions, which stay refused as such for ever, and cleanup, which lists what is still to be
// removed.
func (k *Key) Tombstone(c Cause, cleanup Cleanup) *Key {
	n, c, _ := k.beginTransition(c)
	n.AddEvent(c, EventKeyDeleted, 0, "")
	tomb := &Key{Schema: Schema, ID: n.ID, Name: n.Name, Role: n.Role, CreatedTime: n.CreatedTime, Recorded: n.Recorded,
		DueMinute: n.DueMinute, Deleted: c.Now, CustomMetadata: n.CustomMetadata, Cleanup: &cleanup, History: n.History[len(n.History)-1:],
		EventSeq: n.EventSeq, Unqueued: n.Unqueued, UnqueuedDropped: n.UnqueuedDropped, Jobs: n.Jobs, Extra: n.Extra}
	for _, v := range n.Versions {
		if v.EndsCompromised && !v.State.Ended() {
			v.end(StateCompromised, c.Now, v.Reason)
		}
		if v.State == StateCompromised {
			tomb.Versions = append(tomb.Versions, v)
		}
	}
	return tomb
}

// endFinally ends v as state, which is revoked or compromised, and records the event.
func (k *Key) endFinally(c Cause, v *Version, state State) {
	if state == StateCompromised {
		k.voidHandover(v)
	}
	from := v.StateAt(c.Now)
	reason := cmp.Or(c.Reason, state.String())
	v.end(state, c.Now, reason)
	for i := range k.Versions { // after a rollback, it may itself have superseded another one
		if other := &k.Versions[i]; v.SupersededBy > 0 && other.SupersededBy == v.Number && other.State == StateRetiring {
			other.SupersededBy = v.SupersededBy
		}
	}
	k.AddEvent(c, v.endEvent(), v.Number, fmt.Sprintf("was %s", from))
}
