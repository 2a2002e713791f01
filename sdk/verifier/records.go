// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// answered is the answer to a lookup, sorted by what was asked.
type answered struct {
	generation uint32
	records    map[keyID]*record.Record
	byDigest   map[token.Digest]*record.Record // imported versions
	missing    map[string]struct{}
	// outdated has the ids that have changed since, according to the feed. What was
	// answered about them is not used.
	outdated map[keyID]bool
}

// takeIn checks an answer to a lookup that was sent at sent, and caches its records.
func (v *Verifier) takeIn(a *LookupAnswer, sent mono) (*answered, error) {
	if a.Epoch == "" || len(a.Epoch) > maxEpoch || a.Now.Before(firstNano) || a.Now.After(lastNano) {
		return nil, errBadAnswer
	}
	got := &answered{
		records:  make(map[keyID]*record.Record, len(a.Records)),
		byDigest: map[token.Digest]*record.Record{},
		missing:  make(map[string]struct{}, len(a.Missing)),
		outdated: map[keyID]bool{},
	}
	for _, m := range a.Missing {
		got.missing[m] = struct{}{}
	}
	for _, r := range a.Records {
		if err := checkRecord(r); err != nil {
			return nil, err
		}
		id, _ := parseID(r.KeyID)
		if got.records[id] != nil {
			return nil, fmt.Errorf("%w: a key twice", errBadAnswer)
		}
		got.records[id] = r
		for i := range r.Versions {
			if version := &r.Versions[i]; version.Imported && !version.Digest.IsZero() {
				got.byDigest[version.Digest] = r
			}
		}
	}
	v.stats.records.Add(uint64(len(a.Records)))
	v.records.Lock()
	f := v.current()
	if f.generation > 0 && a.Epoch == f.epoch {
		got.generation = f.generation
	}
	outdated := func(id keyID) {
		if got.generation > 0 && v.changes.changedAfter(id, a.Seq) {
			got.outdated[id] = true
		}
	}
	for id, r := range got.records {
		v.checkMark(id)
		v.keep(f, id, r, got.generation, a.Seq, sent)
		outdated(id)
	}
	for m := range got.missing {
		if id, ok := parseID(m); ok {
			v.drop(id, a)
			outdated(id)
		}
	}
	v.records.Unlock()
	if got.generation == 0 {
		v.pollNow() // the feed has not told of this epoch yet
	}
	return got, nil
}

var errBadRecord = errors.New("a record that contradicts itself")

// maxVersions is the greatest number of versions that a record may have. The engine
// keeps far fewer, apart from compromised ones.
const maxVersions = 10_000

// checkRecord returns errBadRecord for a record that no working engine answers.
func checkRecord(r *record.Record) error {
	if r == nil || !token.ValidID(r.KeyID) || len(r.Versions) > maxVersions {
		return errBadRecord
	}
	for i := range r.Versions {
		v := &r.Versions[i]
		if v.Number < 1 || v.State == record.StateUnknown || i > 0 && v.Number <= r.Versions[i-1].Number {
			return errBadRecord
		}
		if v.State == record.StateRetiring && v.AcceptedUntil.IsZero() {
			return errBadRecord
		}
	}
	return nil
}

// checkMark drops the marks of the feed if id, which a key has, is not among them. The
// caller holds v.records.
func (v *Verifier) checkMark(id keyID) {
	f := v.feed.Load()
	if len(f.marks) == 0 || f.marks.On(id.String()) {
		return
	}
	without := *f
	v.wrongMarks, without.marks = f.marks, nil
	v.feed.Store(&without)
}

// keep caches a record, unless the cached one is newer. The caller holds v.records.
func (v *Verifier) keep(f *feedState, id keyID, r *record.Record, generation uint32, seq uint64, sent mono) {
	former := v.cache.peek(id)
	current := former != nil && former.age.generation() == f.generation
	if current && generation == f.generation && (former.seq > seq || former.seq == seq && former.age.fetched() > sent.tick()) {
		return
	}
	role := v.role(r.Role)
	e := newEntry(r, role, former)
	if e == nil {
		if former != nil {
			v.forget(id)
		}
		return
	}
	if former != nil && generation != f.generation {
		return // from another epoch than that of the feed
	}
	e.age, e.seq = newAge(generation, sent.tick()), seq
	e.stale.Store(v.changes.changedAfter(id, seq) || seq < role.changed)
	if generation > 0 && e.usable(f) {
		n := change{entry: e}
		if former != nil && former.usable(f) && seq <= f.seq { // else the feed may still name the key, with this seq
			n.same = former
		}
		v.file.enqueue(n)
	}
	v.cache.put(e)
	if r.Imported {
		for i := range e.record.Versions {
			if version := &e.record.Versions[i]; version.Imported {
				v.aliases.put(version.Digest, id)
			}
		}
	}
}

// role returns what the keys of a role share, and makes it if there is none. The caller holds
// v.records.
func (v *Verifier) role(name string) *sharedRole {
	role := v.roles[name]
	if role == nil {
		role = &sharedRole{name: strings.Clone(name)}
		v.roles[name] = role
	}
	return role
}

// newEntry returns an entry for a record, or nil if no version of it can be accepted.
// Nil is not cached, so the engine is asked each time. The engine tells the digest of
// an imported version only to those who present its token; newEntry copies the digests
// that former has.
func newEntry(r *record.Record, role *sharedRole, former *entry) *entry {
	if !r.Enabled || r.Deleted {
		return nil
	}
	kept := *r
	kept.Versions = nil
	for i := range r.Versions {
		v := r.Versions[i]
		if v.Imported && v.Digest.IsZero() && former != nil {
			if known := former.record.Version(v.Number); known != nil {
				v.Digest = known.Digest
			}
		}
		if !v.State.Ended() && !v.Digest.IsZero() {
			kept.Versions = append(kept.Versions, v)
		}
	}
	if len(kept.Versions) == 0 {
		return nil
	}
	kept.Role = role.name
	kept.Scopes = role.terms(record.StateActive, kept.Scopes, nil).scopes // so that many keys have one list
	return &entry{id: idOf(r), record: &kept, role: role}
}

// drop removes a key that does not exist any more from the cache, unless the cached
// record is newer than a. The caller holds v.records.
func (v *Verifier) drop(id keyID, a *LookupAnswer) {
	if e := v.cache.peek(id); e != nil && (e.seq <= a.Seq || e.age.generation() != v.feed.Load().generation) {
		v.forget(id)
	}
}

// forget removes a key of which no version can be accepted from the cache. The caller holds v.records.
func (v *Verifier) forget(id keyID) {
	v.file.enqueue(change{gone: id})
	v.cache.remove(id)
}

// fill stores in f what was answered about it. The outcome stays unanswered if the answer
// has nothing about it or is outdated.
func (a *answered) fill(f *pendingLookup) {
	asked := f.id.String()
	if f.id != (keyID{}) {
		f.record = a.records[f.id]
	} else {
		f.record = a.byDigest[f.digest]
		asked = f.digest.Hex()
	}
	id := f.id
	if f.record != nil {
		id, _ = parseID(f.record.KeyID)
	}
	if a.outdated[id] {
		return
	}
	if f.record != nil {
		f.outcome = found
	} else if _, none := a.missing[asked]; none {
		f.outcome = missing
	}
}
