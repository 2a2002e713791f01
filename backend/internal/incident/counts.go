// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// Counts say how the affected keys stand, whoever has changed them. They are sums over the keys.
type Counts struct {
	// Accepted is the number of keys with an affected version that has not ended.
	Accepted int `json:"accepted,omitempty"`
	// Clients is the number of clients who need a key that is safe after the leak. For Successors of them
	// the incident has led to a new version. For MissingSuccessors somebody still has to make it, because nobody
	// could have read it. Told have got their key, or a person has told them of it, and Adopted use it.
	// ToldOnly are those of Told who have not fetched their key.
	Clients           int `json:"clients,omitempty"`
	Successors        int `json:"made,omitempty"`
	MissingSuccessors int `json:"unmade,omitempty"`
	Told              int `json:"told,omitempty"`
	ToldOnly          int `json:"noted,omitempty"`
	Adopted           int `json:"adopted,omitempty"`
	// Secondary is the number of those keys whose new version has begun the overlap of secondary imported
	// ones, see Key.Secondary.
	Secondary int `json:"secondary,omitempty"`
}

// progress is how far one key has come, or the sum of several. Of the times, the sum has the latest.
type progress struct {
	Counts
	// until is when the accepted affected versions end, and ended when the others have.
	until, ended  time.Time
	told, adopted time.Time
	// secondary is when the overlap of the secondary versions ends.
	secondary time.Time
}

// progressOf returns how far a key has come in the incident with this UID. k may be nil.
func progressOf(k *keyring.Key, uid string) (s progress) {
	if k == nil {
		return s
	}
	m, applied := k.FindJob(uid)
	if !applied {
		return s
	}
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case !m.Affects(v):
		case v.State.Ended():
			s.ended = clock.Later(s.ended, v.EndedTime)
		case !v.AcceptedAt(k.Recorded): // it stays refused, even if the clock is set back
			s.ended = clock.Later(s.ended, v.EndedAt(k.Recorded))
		default:
			s.Accepted, s.until = 1, clock.Later(s.until, v.AcceptedUntil)
		}
	}
	needs := max(m.Needs, m.Version)
	_, active := k.Active()
	_, pending := k.Pending()
	noSuccessor := m.NoSuccessor != "" && k.Latest() < needs
	if needs == 0 || !k.Deleted.IsZero() || !noSuccessor && (k.ExpiredAt(k.Recorded) || !active && !pending) {
		return s // no client waits for a key
	}
	s.Clients = 1
	if noSuccessor {
		s.MissingSuccessors = 1
		return s
	}
	s.Successors = min(1, m.Version)
	if numbers, end := k.Secondary(m); len(numbers) > 0 {
		s.Secondary, s.secondary = 1, end
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Number < needs || v.State.Ended() || v.EndsCompromised {
			continue
		}
		used := v.FirstUsedTime
		for _, c := range k.Confirmations {
			if c.Version == v.Number {
				used = clock.Later(used, c.Time)
			}
		}
		if !used.IsZero() {
			s.Adopted, s.adopted = 1, used
		}
		if v.Imported || !v.FirstReadTime.IsZero() || !used.IsZero() { // whoever imported a key has it
			s.Told, s.ToldOnly, s.told = 1, 0, clock.Later(v.FirstReadTime, s.adopted)
		} else if v.Number == m.ToldVersion && s.Told == 0 {
			s.Told, s.ToldOnly, s.told = 1, 1, m.ToldTime
		}
	}
	return s
}

// ClientState returns how the client of a key stands that the incident with this UID has changed: none if
// it needs no new key, waiting, told by a person, fetched or adopted.
func ClientState(k *keyring.Key, uid string) string {
	switch s := progressOf(k, uid); {
	case s.Clients == 0:
		return "none"
	case s.Adopted > 0:
		return "adopted"
	case s.ToldOnly > 0:
		return "told"
	case s.Told > 0:
		return "fetched"
	}
	return "waiting"
}

// end returns when the last affected version ends, or has ended.
func (s *progress) end() time.Time {
	if s.Accepted == 0 {
		return s.ended
	}
	return clock.Later(s.until, s.ended)
}

// replace puts the standing after of a key in the place of before.
func (s *progress) replace(before, after *progress) {
	s.Accepted += after.Accepted - before.Accepted
	s.Clients += after.Clients - before.Clients
	s.Successors += after.Successors - before.Successors
	s.MissingSuccessors += after.MissingSuccessors - before.MissingSuccessors
	s.Told += after.Told - before.Told
	s.ToldOnly += after.ToldOnly - before.ToldOnly
	s.Adopted += after.Adopted - before.Adopted
	s.Secondary, s.secondary = s.Secondary+after.Secondary-before.Secondary, clock.Later(s.secondary, after.secondary)
	s.until, s.ended = clock.Later(s.until, after.until), clock.Later(s.ended, after.ended)
	s.told, s.adopted = clock.Later(s.told, after.told), clock.Later(s.adopted, after.adopted)
}

// liveIncident is what this process knows of an incident that is not closed. What is stored is a copy of
// it, and up to a minute old.
type liveIncident struct {
	progress
	// ends counts the keys with accepted affected versions by when the last of these ends, in
	// nanoseconds since 1970. standing.until is the latest.
	ends map[int64]int
	// waiting has clients who do not use their key yet. If there are too many, those come first whose key is
	// still to be made, and then those who were not told.
	waiting []Client
	// changed is when the end of an affected version was last moved, and position is where the feed
	// of changes was after that, or zero if this process has seen no such change.
	changed  time.Time
	position feed.Position
	tried    Tried
	reports  int

	// complete is set once all keys are in the sum. Until then, those up to cursor are. After that, cursor
	// is the last key that was read for the list of waiting clients.
	complete bool
	cursor
	role string
	// uncertain has the progress in the sum of keys whose real progress may differ: storage has failed to
	// store or to return them.
	uncertain map[string]progress
	// known is set once the incident was read. Before that, only its old keys may have been tried.
	known bool
}

// liveIncidents has a liveIncident for each incident that is not closed, by its UID.
type liveIncidents struct {
	mu    sync.Mutex
	byUID map[string]*liveIncident
}

// of returns a liveIncident, and makes it if there is none. The caller holds mu.
func (all *liveIncidents) of(uid string) *liveIncident {
	t := all.byUID[uid]
	if t == nil {
		t = &liveIncident{ends: map[int64]int{}, uncertain: map[string]progress{}}
		all.byUID[uid] = t
	}
	return t
}

// begin makes the liveIncident of an incident that was just read, or opened. Its keys must be counted
// unless the incident has changed none of them yet.
func (all *liveIncidents) begin(i *Incident, opened bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if t := all.of(i.UID); !t.known {
		t.known, t.role, t.complete, t.changed = true, i.Role, opened || i.Mode == Decide, i.Work.Changed
		t.tried.join(i.Tried)
		t.reports += i.Reports
		if !i.AsOf.IsZero() && i.Counts.Accepted == 0 {
			t.ended = i.Work.Ends // a role does not have its deleted keys any more
		}
	}
}

// complete reports whether all keys of an incident are counted, and none is uncertain.
func (all *liveIncidents) complete(uid string) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	t := all.of(uid)
	return t.complete && len(t.uncertain) == 0
}

// endTriedBy sets the time of the last use to now if it is later: the wall clock was ahead then, and
// the quiet period would wait until it gets there again.
func (all *liveIncidents) endTriedBy(uid string, now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	t := all.of(uid)
	t.tried.Time = clock.NoLater(t.tried.Time, now)
}

// dropUnknown forgets uses of old keys whose incident is closed or gone.
func (all *liveIncidents) dropUnknown() {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byUID, func(_ string, t *liveIncident) bool { return !t.known })
}

// drop forgets the liveIncident of a closed incident.
func (all *liveIncidents) drop(uid string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byUID, uid)
}

// listsFew reports whether the list of clients has too few of those who wait for the same, and lacks some who had no
// room in it.
func (all *liveIncidents) listsFew(uid string) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	t := all.of(uid)
	untold, noSuccessor := 0, 0
	for _, h := range t.waiting {
		if !h.Told {
			untold++
		}
		if h.NoSuccessor != "" {
			noSuccessor++
		}
	}
	return len(t.waiting) < min(maxNamed, t.Clients-t.Adopted) || untold < min(maxNamed, t.Clients-t.Told) || noSuccessor < min(maxFailures, t.MissingSuccessors)
}

// place returns the part of the role's members, or of the targets, that has the key.
func (t *liveIncident) place(keyID string) int {
	if t.role == "" {
		return 0
	}
	return store.ShardOf(keyID)
}

// has reports whether the key is in the sum.
func (t *liveIncident) has(keyID string) bool {
	part := t.place(keyID)
	return t.complete || part < t.Part || part == t.Part && keyID <= t.After
}

// count puts the standing after of a key in the place of before.
func (t *liveIncident) count(keyID string, k *keyring.Key, uid string, before, after progress) {
	delete(t.uncertain, keyID)
	t.replace(&before, &after)
	t.moveEnd(&before, &after)
	index := slices.IndexFunc(t.waiting, func(h Client) bool { return h.KeyID == keyID })
	if after.Clients == after.Adopted {
		if index >= 0 {
			t.waiting = slices.Delete(t.waiting, index, index+1)
		}
		return
	}
	h := Client{KeyID: keyID, Name: keyID, Told: after.Told > 0}
	if k != nil {
		h.Name = k.NameOrID()
		m, _ := k.FindJob(uid)
		if after.MissingSuccessors > 0 {
			h.NoSuccessor = shorten(m.NoSuccessor, maxFault)
		}
		if after.ToldOnly > 0 {
			h.ToldOnly, h.ToldBy, h.ToldTime = true, shorten(m.ToldBy, maxActor), m.ToldTime
		}
	}
	if index < 0 && len(t.waiting) < maxWaiting {
		t.waiting = append(t.waiting, h)
		return
	}
	if index < 0 {
		index = slices.IndexFunc(t.waiting, func(o Client) bool { return o.Told && !h.Told || o.NoSuccessor == "" && h.NoSuccessor != "" })
	}
	if index >= 0 {
		t.waiting[index] = h
	}
}

// moveEnd sets until when any affected version is accepted, after that has changed for one key. Another
// incident may have ended it earlier.
func (t *liveIncident) moveEnd(before, after *progress) {
	if after.Accepted > 0 {
		t.ends[after.until.UnixNano()]++
	}
	if before.Accepted == 0 {
		return
	}
	former := before.until.UnixNano()
	if t.ends[former]--; t.ends[former] > 0 {
		return
	}
	delete(t.ends, former)
	if former == t.until.UnixNano() && len(t.ends) > 0 {
		t.until = time.Unix(0, slices.Max(slices.Collect(maps.Keys(t.ends)))).UTC()
	}
}

// Committed counts a change of a key for each incident that has marked it. See lifecycle.Observer.
func (r *Records) Committed(prev, next *keyring.Key, err error) {
	if len(next.Jobs) == 0 {
		return
	}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	for _, m := range next.Jobs {
		t := r.live.byUID[m.ID]
		if t == nil || !t.has(next.ID) {
			continue // a job, or a closed incident, or the key will be counted
		}
		before, wasUncertain := t.uncertain[next.ID]
		if !wasUncertain {
			before = progressOf(prev, m.ID)
		}
		if err != nil {
			t.uncertain[next.ID] = before
			continue
		}
		after := progressOf(next, m.ID)
		t.count(next.ID, next, m.ID, before, after)
		if !after.end().Equal(before.end()) {
			t.changed, t.position = clock.Later(t.changed, next.Recorded), r.store.Feed().Position()
		}
	}
}

// current returns a copy of an incident as it stands now. It shares what Incident.clone copies.
func (r *Records) current(i *Incident) *Incident {
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	now := *i
	t := r.live.byUID[i.UID]
	if t == nil {
		return &now
	}
	now.Tried, now.Reports = t.tried, t.reports
	if !t.complete {
		return &now
	}
	now.AsOf, now.ToldTime, now.AdoptedTime, now.Waiting = r.store.Now(), t.told, t.adopted, slices.Clone(t.waiting)
	now.Counts, now.Work.Ends, now.Work.Changed, now.SecondaryEnds = t.Counts, t.end(), t.changed, t.secondary
	now.CountsMade, now.MissingSuccessorsKnown = false, false
	now.Work.Failures = slices.DeleteFunc(slices.Clone(i.Work.Failures), func(f Failure) bool { return f.NoSuccessor })
	for _, h := range t.waiting {
		if h.NoSuccessor != "" {
			now.Work.fail(Failure{Key: h.Name, Error: h.NoSuccessor, NoSuccessor: true})
		}
	}
	return &now
}

// position returns where the feed of changes was after the last affected version got its end, zero
// if this process has changed none.
func (r *Records) position(uid string) feed.Position {
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	if t := r.live.byUID[uid]; t != nil {
		return t.position
	}
	return feed.Position{}
}
