// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"slices"
	"time"
)

// This file has the rules for keys that leaked.

// refIncident is an incident.
type refIncident struct {
	mode string
	// keys has the ids of the affected keys with their affected versions, nil for all, see
	// concerns. If role is set, all its keys are affected instead.
	keys   map[string][]int
	role   string
	opened time.Time
	// overlap is how long the versions are still accepted. narrowed are the scopes that
	// they keep during it, nil for all.
	overlap  time.Duration
	narrowed []string

	// reported is set if the report of a leak has opened the incident.
	reported bool

	done, versions int
	// ended has how many versions of each key have ended, by id. unread has the keys that were
	// left without a successor, because nobody could have read it.
	ended  map[string]int
	unread map[string]bool
	// leaked has the numbers of these versions.
	leaked map[string][]int
	// holders are the clients that need a key, by the id of the key.
	holders map[string]refHolder
	// ends is when the last overlap is over.
	ends   time.Time
	closed bool
	// left is how many keys had no successor when the incident was closed.
	left int
}

// refHolder is the client of an affected key. version is the first one with which it is safe. made is
// set if that was made because of the incident, or has to be.
type refHolder struct {
	version int
	made    bool
}

// heard notes that a client was given a version, or with used that it has used it.
func (m *reference) heard(k *refKey, version int, used bool) {
	if v := k.version(version); v != nil {
		v.read, v.usedSince = true, v.usedSince || used
		m.mayHaveHeard(k, version, used)
	}
}

// mayHaveHeard is heard for a request that failed: the key may have noted it.
func (m *reference) mayHaveHeard(k *refKey, version int, used bool) {
	if v := k.version(version); v != nil {
		v.mayTold, v.mayAdopted = true, v.mayAdopted || used
	}
}

// learnt has the keys note what heard has noticed. With lost, the process ended before that, and it
// is dropped.
func (m *reference) learnt(lost bool) {
	for _, k := range m.keys {
		for _, v := range k.versions {
			if !lost {
				v.told, v.adopted = v.told || v.read, v.adopted || v.usedSince
			}
			v.read, v.usedSince = false, false
		}
	}
}

// waits reports whether the client of k needs a key because of the incident, by what is recorded of k,
// and whether somebody still has to make it. surely is unset if time has ended the last version: the
// engine may have recorded that already.
func (i *refIncident) waits(k *refKey, now time.Time) (needs, surely, unmade bool) {
	h, affected := i.holders[k.id]
	unmade = affected && i.unread[k.id] && k.latest() < h.version
	needs, surely = unmade, unmade
	for _, v := range k.versions {
		if affected && (v.state == "active" || v.state == "pending") {
			needs, surely = true, surely || v.accepted(k.now(now)) && (k.expire.IsZero() || k.now(now).Before(k.expire))
		}
	}
	return needs, surely, unmade
}

func newRefIncident(mode string) *refIncident {
	return &refIncident{mode: mode, keys: map[string][]int{}, ended: map[string]int{}, unread: map[string]bool{}, leaked: map[string][]int{}, holders: map[string]refHolder{}}
}

func (i *refIncident) clone() *refIncident {
	c := *i
	c.ended, c.unread, c.leaked, c.holders = maps.Clone(i.ended), maps.Clone(i.unread), maps.Clone(i.leaked), maps.Clone(i.holders)
	return &c
}

// state returns the state of the incident. Its work is done before the request that opens
// it is answered.
func (i *refIncident) state() string {
	switch {
	case i.closed:
		return "closed"
	case i.mode == "decide":
		return "decide"
	}
	return "waiting"
}

// accepts reports whether a version that the incident affects is still accepted.
func (m *reference) accepts(t time.Time, i *refIncident) bool {
	for _, k := range m.keys {
		for _, number := range i.leaked[k.id] {
			if v := k.version(number); v != nil && v.accepted(k.now(t)) {
				return true
			}
		}
	}
	return false
}

// failed returns how many keys of the incident still have no successor.
func (m *reference) failed(i *refIncident) (n int) {
	if i.closed {
		return i.left
	}
	for _, k := range m.keys {
		if _, _, unmade := i.waits(k, time.Time{}); unmade {
			n++
		}
	}
	return n
}

// work replaces or ends the affected keys, as the incident's mode says.
func (m *reference) work(t time.Time, i *refIncident) {
	for _, k := range m.keys {
		if _, named := i.keys[k.id]; !named && (i.role == "" || i.role != k.role) {
			continue
		}
		r := m.role(k.role)
		affected, made, unread := k.leak(t, r, i)
		if affected == 0 && made == nil && !unread {
			continue
		}
		i.done++
		i.versions += affected
		i.ended[k.id] = affected
		active := k.in("active")
		switch {
		case unread:
			i.unread[k.id] = true
			i.holders[k.id] = refHolder{k.latest() + 1, true} // the successor that an operator has to make
		case made != nil:
			i.holders[k.id] = refHolder{made.number, true}
		case i.mode != "end" && !k.leased && active != nil:
			i.holders[k.id] = refHolder{active.number, false}
		}
	}
}

// modelCut is how long after the start of an incident its first key is changed. Versions
// that are made from then on are not affected.
const modelCut = time.Millisecond

// leak ends the affected versions of the key, at once or after an overlap, and returns how
// many there are. If the active one is among them, or if the key is named and another leak has left
// it without one, it gets a successor. unread is set if it gets none because nobody could read it.
func (k *refKey) leak(t time.Time, r refRole, i *refIncident) (ended int, made *refVersion, unread bool) {
	before, now, versions := k.clone(), k.now(t), i.concerns(k, t.Add(-modelCut))
	k.settle(now)
	active, overlap := k.in("active"), min(i.overlap, r.maxOverlap)
	var leaked []*refVersion
	last := &refVersion{}
	for _, v := range k.versions {
		if !v.accepted(now) && !v.ended.Before(last.ended) {
			last = v
		}
	}
	revives := active == nil && !k.leased && i.role == "" && i.mode != "end" && last.state == "compromised"
	for _, v := range k.versions {
		if !slices.Contains(versions, v.number) {
			continue
		}
		leaked = append(leaked, v)
		i.leaked[k.id] = append(slices.Clone(i.leaked[k.id]), v.number)
		if v.state == "compromised" {
			continue
		}
		if overlap == 0 || !v.accepted(now) {
			k.end(v, "compromised", now)
			continue
		}
		until := soonest(now.Add(overlap), v.expire)
		if k.leased {
			until = soonest(now.Add(overlap), k.maxExpire)
		}
		overlapEnds := until
		if v.state == "retiring" && !v.awaits() {
			until = soonest(until, v.until)
			overlapEnds = soonest(until, v.overlapEnds)
		}
		if i.ends.Before(until) {
			i.ends = until
		}
		if v.superseded.IsZero() {
			v.superseded = now
		}
		if v.narrowed == nil {
			v.narrowed = i.narrowed
		} else if i.narrowed != nil {
			v.narrowed = slices.DeleteFunc(slices.Clone(v.narrowed), func(s string) bool { return !slices.Contains(i.narrowed, s) })
		}
		v.state, v.leaks, v.window, v.overlapEnds, v.until, v.promoteAt, v.plannedAlone = "retiring", true, 0, overlapEnds, until, time.Time{}, false
	}
	if len(leaked) == 0 && !revives {
		*k = *before // nothing is recorded
		return 0, nil, false
	}
	if revives || slices.Contains(leaked, active) {
		made, unread = k.replace(now, r, i.mode != "end", leaked)
	}
	k.prune(now, r)
	return len(leaked), made, unread
}

// dropUnclaimable ends a pending version that nobody could get, so that another one can be made.
func (k *refKey) dropUnclaimable(now time.Time, r refRole) {
	if v := k.in("pending"); v != nil && v.handover && !r.claimable && v.used == 0 {
		v.retire(now)
		v.overlapEnds = soonest(v.overlapEnds, now)
	}
}

// replace activates a successor for a leaked version: the pending one, or a new one. If
// none is wanted, or if nobody could read it, the key ends instead.
func (k *refKey) replace(now time.Time, r refRole, wanted bool, leaked []*refVersion) (made *refVersion, unread bool) {
	if wanted && !k.leased {
		k.dropUnclaimable(now, r)
	}
	pending := k.planned()
	if k.dormant = !wanted || k.leased || pending == nil && !r.unattended(); k.dormant {
		return nil, wanted && !k.leased
	}
	k.waits = false
	if pending != nil {
		if pending.plannedAlone {
			pending.plannedAlone = false
			for _, v := range k.versions {
				if v.state == "retiring" && !slices.Contains(leaked, v) {
					v.retire(now)
					v.overlapEnds = soonest(v.overlapEnds, now)
				}
			}
		}
		k.promote(now, r)
		made = pending
	} else {
		made = k.add(r)
		k.rotated = now
		k.supersede(now, r, nil, made.number, r.overlap, nil)
		k.activate(now, r, made)
	}
	for _, v := range leaked {
		if v.state == "retiring" {
			v.by = made.number
		}
	}
	return made, false
}
