// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"slices"
	"time"
)

// The reference model is a mount as one would keep it on paper. It applies the rules of the
// design to each request in the simplest way, without storage, indexes or background work.
// About a key it knows only what was asked and answered.
//
// model_versions_test.go has the states of versions, model_rotation_test.go what each request
// does to them, model_verdict_rules_test.go how keys are made and verified,
// model_leaks_test.go the incidents, and model_handover_test.go the webhook and its codes.

// refRole is the configuration of a role.
type refRole struct {
	overlap, maxOverlap, rollback, delay, ttl time.Duration
	// period is the rotation_period, 0 for none.
	period         time.Duration
	accepted, keep int
	drain          bool
	scopes         []string
	// daily is the time of day of the rotation_schedule, 0 for none, in the time zone of zone,
	// or in UTC if that is nil. jitter is by how many percent of the period a rotation may be
	// later. manual is set if automatic rotation is disabled.
	daily  time.Duration
	zone   *time.Location
	jitter int
	manual bool
	// late are the overlap_scopes: the scopes that a version keeps after the end of its
	// overlap, nil for all. ranges are the bound_cidrs. secret is set if the role does not
	// store its keys.
	late, ranges []string
	secret       bool
	// disabled is set if all keys of the role are refused.
	disabled bool
	// claimable is set if a webhook would hand over a new key now.
	claimable bool
	// response is the leak_response.
	response string
	// self is set if holders can replace their keys.
	self bool
}

// wholeDay is the interval of the schedules that the model knows.
const wholeDay = 24 * time.Hour

func (r refRole) automatic() bool { return (r.period > 0 || r.daily > 0) && !r.manual }

// unattended reports whether the key can rotate automatically: somebody must be able to
// read or claim the new version.
func (r refRole) unattended() bool { return !r.secret || r.claimable }

// next returns the earliest time of the next rotation, if the last one was at last. Jitter
// only makes it later. Schedules count whole seconds.
func (r refRole) next(last time.Time) time.Time {
	last = last.Truncate(time.Second)
	if r.daily == 0 {
		return last.Add(r.period)
	}
	if r.period > 0 {
		last = last.Add(r.period - 2*time.Hour - time.Second)
	}
	zone := r.zone
	if zone == nil {
		zone = time.UTC
	}
	for day := last.In(zone); ; day = day.AddDate(0, 0, 1) {
		if next := reaches(day, r.daily); next.After(last) {
			return next.UTC()
		}
	}
}

// reaches returns the first minute of a day at which its clocks show a time of day, or a later
// one if they skip it.
func reaches(day time.Time, daily time.Duration) time.Time {
	y, m, d := day.Date()
	t := time.Date(y, m, d, 0, 0, 0, 0, day.Location())
	for time.Duration(t.Hour())*time.Hour+time.Duration(t.Minute())*time.Minute < daily {
		t = t.Add(time.Minute)
	}
	return t
}

// refVersion is one version of a key. state is the last recorded one. at returns the
// present one, which also depends on the time.
type refVersion struct {
	// forfeited is when it was ended for good although it could be restored.
	forfeited time.Time

	number   int
	token    string // "" where nobody has seen it
	state    string
	readable bool // its plaintext is stored
	handover bool // it is stored only until its activation is reported, to be claimed
	by       int  // the version that superseded it
	// brought is set for imported versions. beside is set if it was imported in addition to
	// the active one: it does not count towards the limit of accepted versions, and its
	// overlap begins with the first rotation.
	brought, secondary bool
	// got are the versions for which holders got this one in exchange. unused is set while it waits
	// for its first use.
	got    []int
	unused bool

	activated, promoteAt      time.Time
	superseded, overlapEnds   time.Time
	until, expire, restorable time.Time
	ended                     time.Time
	plannedOverlap, window    time.Duration
	plannedAlone              bool // no other version is accepted from its promotion on
	leaks                     bool // it has leaked: it ends as compromised, whatever ends it
	narrowed, plannedNarrowed []string
	used, refused             int
	lastUsed                  time.Time
	// read and usedSince are what the client did since the key has last noted it: it got the
	// version, and used it. told and adopted are the same as the key must have noted it, and mayTold
	// and mayAdopted as it may have.
	read, usedSince, told, adopted, mayTold, mayAdopted bool
}

// refKey is one key.
type refKey struct {
	id         string // "" until tell looks it up
	name, role string
	disabled   bool
	scopes     []string // nil: those of the role
	ranges     []string
	note       string // custom_metadata of the name "note", "" for none
	imported   string // the token that it was made from
	secondary  string // the former token that was imported with it, "" for none
	// forgotten is set once the key has dropped an imported version that was revoked.
	forgotten bool
	// expire is when the key as a whole is refused.
	expire    time.Time
	versions  []*refVersion
	dormant   bool // ended on purpose: it does not rotate by itself
	leased    bool
	maxExpire time.Time
	// recorded is when the key last changed. Its own clock never shows an earlier time.
	recorded, rotated time.Time
	requests          map[string]refRequest
	// job is the number of the last rotation of the whole role that included the key.
	job int
	// waits is set if a rotation was due when the role's schedule changed. The key may then
	// still rotate by the old schedule, until the job that the change started has looked at
	// it.
	waits bool
	// unqueued are the versions whose activation was not reported to the webhook yet.
	unqueued []int
	// refusals are refused uses by code.
	refusals map[string]int
}

type refRequest struct {
	asked   string
	version int
	retired []int
	at      time.Time
}

// reference is the whole mount.
type reference struct {
	roles map[string]refRole
	keys  map[string]*refKey // by name; leased ones by id
	// buried are the tokens of compromised versions of deleted keys.
	buried map[string]bool
	// imports is set once a token was imported.
	imports bool
	// leakRate is the leak_rate of the configuration.
	leakRate int
	// incidents are about leaked keys, by id.
	incidents map[string]*refIncident
	// stretched is set once the overlap of a leaked version may have been extended.
	stretched bool
	// hook is the one webhook, nil for none.
	hook *refHook
	// claims are the codes of the webhook, delivered or on their way.
	claims []refClaim
}

func (m *reference) clone() *reference {
	c := &reference{roles: maps.Clone(m.roles), keys: map[string]*refKey{}, buried: maps.Clone(m.buried), imports: m.imports, leakRate: m.leakRate, stretched: m.stretched, claims: slices.Clone(m.claims)}
	if m.hook != nil {
		hook := *m.hook
		c.hook = &hook
	}
	for name, k := range m.keys {
		c.keys[name] = k.clone()
	}
	c.incidents = map[string]*refIncident{}
	for id, i := range m.incidents {
		c.incidents[id] = i.clone()
	}
	return c
}

func (k *refKey) clone() *refKey {
	c := *k
	c.versions = nil
	for _, v := range k.versions {
		one := *v
		c.versions = append(c.versions, &one)
	}
	c.requests, c.unqueued, c.refusals = maps.Clone(k.requests), slices.Clone(k.unqueued), maps.Clone(k.refusals)
	return &c
}

// role returns the present configuration of a role.
func (m *reference) role(name string) refRole {
	r := m.roles[name]
	r.claimable = m.hook.claims(name)
	return r
}

// now returns the time of the key, which is never before its last change.
func (k *refKey) now(t time.Time) time.Time {
	if t.Before(k.recorded) {
		return k.recorded
	}
	return t
}

// find returns the key and the version of a token.
func (m *reference) find(token string) (*refKey, *refVersion) {
	for _, k := range m.keys {
		for _, v := range k.versions {
			if v.token == token {
				return k, v
			}
		}
	}
	return nil, nil
}

// refuse counts n refused uses of the key.
func (k *refKey) refuse(code string, n int) {
	if k.refusals == nil {
		k.refusals = map[string]int{}
	}
	k.refusals[code] += n
}

// byID returns the key with this id, nil if there is none.
func (m *reference) byID(id string) *refKey {
	for _, k := range m.keys {
		if k.id == id {
			return k
		}
	}
	return nil
}
