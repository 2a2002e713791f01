// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// fact is something that happened to a version.
type fact struct {
	what  string
	until time.Duration
}

const always = time.Duration(1<<63 - 1)

// twin is a key as one would keep it on paper: for each version, what happened to it, in
// order. It has no states and records no ends. It knows what was requested, but not what
// the engine made of it.
type twin struct {
	facts    map[int][]fact
	expire   map[int]time.Duration
	replaced map[int]time.Duration // when each version was superseded last
	active   int                   // 0: none
	pending  int
	plan     time.Duration // the overlap that begins when the pending version is promoted
	planAt   time.Duration // when that is
	planLone bool          // it ends all other versions then
	forced   bool          // somebody left the key without an active version
	// got has the versions that holders got in exchange, with what they had before, and used those
	// that were used.
	got      map[int][]int
	used     map[int]bool
	offered  map[int]bool // made for a holder, and never active
	beyond   int          // how many versions may exceed max_accepted_versions
	disabled bool
	seen     time.Duration
	p        keyring.Policy
}

func (w *twin) befall(version int, what string, until time.Duration) {
	w.facts[version] = append(w.facts[version], fact{what, until})
}

// until returns when version stops being accepted if nothing else happens to it.
func (w *twin) until(version int) time.Duration {
	until := always
	for _, f := range w.facts[version] {
		switch f.what {
		case "made", "activated":
			until = always
		case "superseded", "extended":
			until = f.until
		case "retired":
			until = min(until, f.until)
		case "ended":
			return 0
		}
	}
	if expire, aged := w.expire[version]; aged {
		until = min(until, expire)
	}
	return until
}

func (w *twin) accepted(at time.Duration) (versions []int) {
	at = max(at, w.seen)
	for version := range w.facts {
		if at < w.until(version) {
			versions = append(versions, version)
		}
	}
	slices.Sort(versions)
	return versions
}

func (w *twin) activate(version int, now time.Duration) {
	w.befall(version, "activated", 0)
	delete(w.offered, version)
	if _, before := w.expire[version]; !before && w.p.VersionTTL > 0 {
		w.expire[version] = now + w.p.VersionTTL
	}
	if version == w.pending {
		w.pending = 0
	}
	w.active, w.forced = version, false
}

// supersede begins the overlap of the active version. If the role waits for drain, the
// overlap lasts as long as the role allows.
func (w *twin) supersede(now, overlap time.Duration) {
	if w.active == 0 {
		return
	}
	if w.p.ExtendUntilDrained && overlap > 0 {
		overlap = w.p.MaxOverlap
	}
	w.befall(w.active, "superseded", now+overlap)
	w.replaced[w.active] = now
	w.active = 0
}

// replace is supersede for a rotation or a rollback: an offered version gets the overlap, too.
func (w *twin) replace(now, overlap time.Duration) {
	w.supersede(now, overlap)
	if w.offered[w.pending] {
		w.active, w.pending = w.pending, 0
		w.supersede(now, overlap)
	}
}

// counted returns those of the accepted versions that count towards max_accepted_versions.
func (w *twin) counted(at time.Duration) []int {
	return slices.DeleteFunc(w.accepted(at), func(version int) bool { return w.offered[version] })
}

// alone ends every version except the given one, which takes over.
func (w *twin) alone(version int, now time.Duration) {
	if version != w.pending {
		w.pending = 0
	}
	for other := range w.facts {
		if other != version && w.until(other) > now {
			w.befall(other, "retired", now)
		}
	}
}

// promote activates the pending version.
func (w *twin) promote() {
	w.supersede(w.seen, w.plan)
	if w.planLone {
		w.alone(w.pending, w.seen)
	}
	offered := w.offered[w.pending]
	w.activate(w.pending, w.seen)
	if offered && len(w.counted(w.seen)) > w.p.MaxAccepted { // an extension has taken its room
		w.beyond = 1
	}
}

// age clears the active version if its own end is over.
func (w *twin) age(now time.Duration) {
	if w.active != 0 && w.until(w.active) <= now {
		w.active = 0
	}
}

// reach returns the versions that the holder of one can have got in exchange, with that one.
func (w *twin) reach(had int) []int {
	all := []int{had}
	for i := 0; i < len(all); i++ {
		for version, hads := range w.got {
			if slices.Contains(hads, all[i]) && !slices.Contains(all, version) {
				all = append(all, version)
			}
		}
	}
	return all
}

// machine makes random changes to a key and to its twin.
type machine struct {
	*rapid.T
	k     *keyring.Key
	w     *twin
	clock time.Duration
	made  int
}

func (m *machine) now() time.Duration { return max(m.clock, m.w.seen) }

func start(t *rapid.T) *machine {
	p := keyring.Policy{
		Overlap:            time.Hour,
		MaxOverlap:         48 * time.Hour,
		ExtendUntilDrained: rapid.Bool().Draw(t, "extend_until_drained"),
		RollbackWindow:     rapid.SampledFrom([]time.Duration{0, time.Hour, 24 * time.Hour}).Draw(t, "rollback_window"),
		VersionTTL:         rapid.SampledFrom([]time.Duration{0, 0, 60 * time.Hour}).Draw(t, "version_ttl"),
		MaxAccepted:        rapid.IntRange(1, 4).Draw(t, "max_accepted_versions"),
	}
	p.MaxVersions = rapid.IntRange(p.MaxAccepted, 6).Draw(t, "max_versions")
	k := keyring.Create(keyring.Key{ID: "EXAMPLEkey01", Name: "billing"}, at(0), p, material(1))
	w := &twin{facts: map[int][]fact{}, expire: map[int]time.Duration{}, replaced: map[int]time.Duration{}, got: map[int][]int{}, used: map[int]bool{}, p: p}
	w.offered = map[int]bool{}
	w.befall(1, "made", 0)
	w.activate(1, 0)
	return &machine{T: t, k: k, w: w, made: 1}
}

func (m *machine) drawVersion() int { return rapid.IntRange(1, m.made).Draw(m.T, "version") }

func (m *machine) drawOverlap() time.Duration {
	return rapid.SampledFrom([]time.Duration{0, time.Minute, time.Hour, 24 * time.Hour, 48 * time.Hour}).Draw(m.T, "overlap")
}

// apply stores the result of a change, and reports whether there was one that the twin has
// to follow.
func (m *machine) apply(next *keyring.Key, err error) bool {
	if err != nil || next == m.k {
		return false
	}
	m.finalStaysFinal(m.k, next)
	m.w.seen = m.now()
	m.w.age(m.w.seen)
	m.k = next
	return true
}

func (m *machine) encode(k *keyring.Key) []byte {
	data, err := json.Marshal(k)
	if err != nil {
		m.Fatal(err)
	}
	return data
}

func (m *machine) finalStaysFinal(before, after *keyring.Key) {
	for _, old := range before.Versions {
		v, kept := after.Version(old.Number)
		switch {
		case old.State == compromised && (!kept || v.State != compromised):
			m.Fatalf("version %d was compromised and is %s (kept: %t)", old.Number, v.State, kept)
		case old.State == revoked && kept && !v.State.Final():
			m.Fatalf("version %d was revoked and is %s", old.Number, v.State)
		}
	}
}

func (m *machine) rotate() {
	o := keyring.RotateOptions{
		Overlap: m.drawOverlap(), Force: rapid.Bool().Draw(m.T, "force"),
		ActivationDelay: rapid.SampledFrom([]time.Duration{0, 0, time.Hour}).Draw(m.T, "delay"),
	}
	o.EndOlder = o.Overlap == 0 && rapid.Bool().Draw(m.T, "end older")
	w := m.w
	next, err := m.k.Rotate(at(m.clock), w.p, material(m.made+1), o)
	now := m.now()
	accepted := len(w.counted(now))
	alive := w.active != 0 && w.until(w.active) > now
	if !alive || w.offered[w.pending] && !o.EndOlder {
		o.ActivationDelay = 0
	}
	cutOver := (alive && o.Overlap == 0 || o.EndOlder) && o.ActivationDelay == 0
	if o.Force { // every retiring version can be ended to make room
		accepted = 0
		if alive {
			accepted = 1
		}
	}
	free := w.pending == 0 || (o.EndOlder || w.offered[w.pending]) && o.ActivationDelay == 0
	if want := !w.disabled && free && (cutOver || accepted < w.p.MaxAccepted); want != (err == nil) {
		m.Fatalf("rotate: %v, but the twin would do it: %t", err, want)
	}
	// Which versions had to make room is the only thing that the twin learns from the key.
	forced := m.forcedOut(next)
	if !m.apply(next, err) {
		return
	}
	for _, version := range forced {
		w.befall(version, "retired", now)
	}
	m.made++
	w.befall(m.made, "made", 0)
	if o.ActivationDelay > 0 {
		w.pending, w.plan, w.planAt, w.planLone = m.made, o.Overlap, now+o.ActivationDelay, o.EndOlder
		if expire, aged := w.expire[w.active]; aged {
			w.planAt = min(w.planAt, expire-min(max(o.Overlap, 3*time.Minute), (expire-now)/2))
		}
		return
	}
	w.replace(now, o.Overlap)
	if o.EndOlder {
		w.alone(m.made, now)
	}
	w.activate(m.made, now)
}

// forcedOut returns the versions that next has retired early to make room, oldest first. It
// fails if an older one was spared.
func (m *machine) forcedOut(next *keyring.Key) (versions []int) {
	if next == nil {
		return nil
	}
	spared := false
	for _, version := range m.w.counted(m.now()) {
		v, kept := next.Version(version)
		switch {
		case kept && v.Reason == "retired early to make room" && !spared, !kept && !spared:
			versions = append(versions, version)
		case kept && v.State == retiring && v.Number != m.w.active:
			spared = true
		case kept && v.Reason == "retired early to make room":
			m.Fatalf("version %d was retired to make room, and an older one was spared", version)
		}
	}
	return versions
}

// exchange has the holder of an accepted version ask for the one that takes its place.
func (m *machine) exchange() {
	w, had, now := m.w, m.drawVersion(), m.now()
	if w.until(had) <= now || w.disabled {
		return // it is refused before
	}
	got, err := m.k.InExchangeFor(had, t0.Add(m.clock))
	switch {
	case err != nil:
		return
	case got == 0 && (had != w.active || w.pending != 0), got == w.pending && had != got && had != w.active, got != 0 && got != w.pending && got != w.active:
		m.Fatalf("for version %d its holder gets %d; %d is active and %d pending", had, got, w.active, w.pending)
	case got == 0:
		next, err := m.k.Rotate(at(m.clock), w.p, material(m.made+1), keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: keyring.UntilUsed})
		if !m.apply(next, err) {
			return
		}
		m.made++
		got = m.made
		w.befall(got, "made", 0)
		w.pending, w.plan, w.planAt, w.planLone = got, time.Hour, always, false
		w.offered[got] = true
	}
	if had != got {
		w.got[got] = append(w.got[got], had)
	}
	m.k = m.k.WithExchange(keyring.Cause{Now: t0.Add(now)}, had, got, "192.0.2.0/24")
}

// use has a client use an accepted version.
func (m *machine) use() {
	w, version := m.w, m.drawVersion()
	if w.until(version) <= m.now() || w.disabled {
		return
	}
	if version == w.pending && !w.used[version] && len(w.got[version]) > 0 {
		w.planAt = m.now()
	}
	w.used[version] = true
	m.k = m.k.Clone()
	m.k.SetFirstUse(keyring.Cause{Now: t0.Add(m.now())}, version)
}

func (m *machine) promote() {
	next, err := m.k.Promote(at(m.clock), m.w.p, 0)
	if want := m.w.pending != 0 && !m.w.disabled; want != (err == nil) {
		m.Fatalf("promote: %v, but the twin would do it: %t", err, want)
	}
	if m.apply(next, err) {
		m.w.promote()
	}
}

func (m *machine) rollback() {
	w, version := m.w, m.drawVersion()
	o := keyring.RollbackOptions{
		Version: version, Overlap: m.drawOverlap(), RevokeNewer: rapid.Bool().Draw(m.T, "revoke_newer"), Force: rapid.Bool().Draw(m.T, "force"),
	}
	next, err := m.k.Rollback(at(m.clock), w.p, o)
	forced := m.forcedOut(next)
	if !m.apply(next, err) {
		return
	}
	if !o.RevokeNewer && o.Force {
		for _, n := range forced {
			if n != w.pending && n != w.active {
				w.befall(n, "retired", w.seen)
			}
		}
	}
	if w.pending != 0 && (o.RevokeNewer || !w.offered[w.pending]) {
		w.befall(w.pending, "retired", 0)
		w.pending = 0
	}
	if o.RevokeNewer {
		for n := version + 1; n <= m.made; n++ {
			w.befall(n, "ended", 0)
		}
		if w.active != 0 {
			w.befall(w.active, "ended", 0)
		}
		w.active = 0
	}
	w.replace(w.seen, o.Overlap)
	w.activate(version, w.seen)
}

func (m *machine) extend() {
	w, version, by := m.w, m.drawVersion(), m.drawOverlap()
	was := w.until(version)
	next, err := m.k.Extend(at(m.clock), w.p, version, by)
	if m.apply(next, err) {
		switch { // if it waits for drain, it may be accepted for longer anyway
		case was > w.seen:
			by = max(by, was-w.seen)
		case w.p.ExtendUntilDrained:
			by = w.replaced[version] + w.p.MaxOverlap - w.seen
		}
		w.befall(version, "extended", w.seen+by)
		if w.until(version) < was {
			m.Fatalf("extend moved the end of version %d from %s to %s", version, was, w.until(version))
		}
	}
}

func (m *machine) retire() {
	version, check := m.drawVersion(), neverDrained
	if rapid.Bool().Draw(m.T, "drained") {
		check = drained
	}
	next, err := m.k.Retire(at(m.clock), m.w.p, version, check, rapid.Bool().Draw(m.T, "force"))
	if m.apply(next, err) {
		m.w.befall(version, "retired", m.w.seen)
	}
}

func (m *machine) revoke() {
	w := m.w
	o := keyring.RevokeOptions{
		Version: m.drawVersion(), All: rapid.IntRange(0, 9).Draw(m.T, "all") == 0,
		Compromised: rapid.Bool().Draw(m.T, "compromised"), Force: rapid.Bool().Draw(m.T, "force"),
	}
	if rapid.Bool().Draw(m.T, "rotate") {
		successor := material(m.made + 1)
		o.Successor = &successor
	}
	next, err := m.k.Revoke(at(m.clock), w.p, o)
	if _, kept := m.k.Version(o.Version); err != nil && (o.Successor != nil || o.Force) && (kept || o.All) {
		m.Fatalf("an emergency failed: %v", err)
	}
	if !m.apply(next, err) {
		return
	}
	former := w.active
	for n := range m.made {
		if version := n + 1; o.All || version == o.Version || o.Compromised && slices.Contains(w.reach(o.Version), version) {
			w.befall(version, "ended", 0)
			if version == w.pending {
				w.pending = 0
			}
			if version == w.active {
				w.active = 0
			}
		}
	}
	switch {
	case w.active != 0 || former == 0 && (!o.All || o.Successor == nil):
		w.forced = w.forced || o.All
	case o.Successor == nil:
		w.forced = true
	case w.pending != 0 && !w.offered[w.pending]:
		w.promote()
	default:
		w.replace(w.seen, w.p.Overlap)
		m.made++
		w.befall(m.made, "made", 0)
		w.activate(m.made, w.seen)
	}
}

func (m *machine) tick() {
	w, check := m.w, neverDrained
	if rapid.Bool().Draw(m.T, "drained") {
		check = drained
	}
	was := m.k
	next := m.k.Advance(at(m.clock), w.p, check)
	if !m.apply(next, nil) {
		return
	}
	w.age(w.seen)
	if w.pending != 0 && !w.disabled && !w.forced && (w.planAt <= w.seen || w.active == 0) {
		w.promote()
	}
	if check[1].Drained {
		for _, v := range was.Versions {
			if v.State == retiring && !v.OverlapEnds.After(t0.Add(w.seen)) {
				w.befall(v.Number, "retired", w.seen)
			}
		}
	}
	if due := m.k.NextDue(t0.Add(m.clock), w.p, neverDrained); !due.IsZero() && !due.After(t0.Add(w.seen)) {
		m.Fatalf("right after a tick at %s the key is due at %s", t0.Add(w.seen), due)
	}
}

func (m *machine) toggle() {
	m.w.disabled = !m.w.disabled
	m.k = m.k.Clone()
	m.k.Disabled = m.w.disabled
}

func (m *machine) restart() {
	var k keyring.Key
	if err := json.Unmarshal(m.encode(m.k), &k); err != nil {
		m.Fatal(err)
	}
	m.k = &k
}

func (m *machine) moveClock() {
	if instants := m.instants(); rapid.Bool().Draw(m.T, "to an instant") {
		m.clock = rapid.SampledFrom(instants).Draw(m.T, "clock")
		return
	}
	m.clock += time.Duration(rapid.Int64Range(-5*int64(time.Hour), 30*int64(time.Hour)).Draw(m.T, "by"))
}

// instants returns the present, the far future, and every deadline to come with a
// millisecond before and after it.
func (m *machine) instants() []time.Duration {
	instants := []time.Duration{m.clock, m.clock + 10000*time.Hour}
	add := func(d time.Duration) {
		if d > m.clock && d < always {
			instants = append(instants, d-time.Millisecond, d, d+time.Millisecond)
		}
	}
	for version := range m.w.facts {
		add(m.w.until(version))
	}
	for _, v := range m.k.Versions {
		for _, at := range []time.Time{v.PromoteAt, v.OverlapEnds, v.RestorableUntil, v.ExpireTime} {
			if !at.IsZero() {
				add(at.Sub(t0))
			}
		}
	}
	slices.Sort(instants)
	return instants
}

// check runs after every step.
func (m *machine) check() {
	m.checkShape()
	for _, when := range m.instants() {
		want, got := m.w.accepted(when), m.k.Accepted(t0.Add(when))
		if !slices.Equal(want, got) {
			m.Fatalf("accepted after %s: %v, the twin says %v", when, got, want)
		}
		if counted := m.w.counted(when); len(counted) > m.w.p.MaxAccepted+m.w.beyond {
			m.Fatalf("accepted after %s: %v, more than %d", when, counted, m.w.p.MaxAccepted)
		}
		aged := m.w.p.VersionTTL > 0 && (m.w.active == 0 || m.w.until(m.w.active) <= max(when, m.w.seen))
		if len(got) == 0 && !m.w.forced && !aged {
			m.Fatalf("a gap: nothing is accepted after %s", when)
		}
		m.checkVerdicts(when)
	}
	m.checkQuietUntilDue()
}

func (m *machine) checkShape() {
	count := map[keyring.State]int{}
	for i, v := range m.k.Versions {
		count[v.State]++
		if i > 0 && v.Number <= m.k.Versions[i-1].Number {
			m.Fatalf("numbers do not ascend: %d after %d", v.Number, m.k.Versions[i-1].Number)
		}
		if keep := v.State == revoked || v.State == compromised; keep && len(v.Sealed) > 0 {
			m.Fatalf("version %d is %s, and its plaintext is kept", v.Number, v.State)
		}
	}
	if m.k.Latest() != m.made {
		m.Fatalf("the latest version is %d, want %d", m.k.Latest(), m.made)
	}
	if count[pending] > 1 || count[active] > 1 {
		m.Fatalf("%d pending, %d active", count[pending], count[active])
	}
	if a, ok := m.k.Active(); ok && a.Number != m.w.active {
		m.Fatalf("version %d is active, the twin says %d", a.Number, m.w.active)
	} else if !ok && m.w.active != 0 || !ok && !m.w.forced && m.w.p.VersionTTL == 0 {
		m.Fatalf("no version is active, the twin says %d", m.w.active)
	}
	if m.k.EndedByForce != m.w.forced {
		m.Fatalf("dormant %t, the twin says %t", m.k.EndedByForce, m.w.forced)
	}
}

// checkVerdicts compares the verdicts at an instant with those after a tick at that
// instant. Only a promotion may change them.
func (m *machine) checkVerdicts(when time.Duration) {
	after := m.k.Advance(at(when), m.w.p, neverDrained)
	promoted := m.w.pending != 0 && after.Latest() == m.w.pending && func() bool { _, still := after.Pending(); return !still }()
	edge := m.edge()
	for _, v := range m.k.Versions {
		q := record.Query{Digest: v.Digest}
		a, b := m.k.Verify(t0.Add(when), keyring.Limits{}, q), after.Verify(t0.Add(when), keyring.Limits{}, q)
		valid := slices.Contains(m.w.accepted(when), v.Number) && !m.w.disabled
		if valid != (a.Code == record.CodeValid) {
			m.Fatalf("version %d after %s is %s, the twin says valid: %t", v.Number, when, a.Code, valid)
		}
		if !v.Imported && !reflect.DeepEqual(edge.Verify(t0.Add(when), q), a) {
			m.Fatalf("version %d after %s: %+v, and %+v by a verifier elsewhere", v.Number, when, a, edge.Verify(t0.Add(when), q))
		}
		if promoted && v.Number == m.w.active {
			continue // its overlap has just begun
		}
		if promoted && m.w.planLone && v.Number != m.w.pending {
			if b.Code == record.CodeValid {
				m.Fatalf("version %d after %s is accepted beside the one that was promoted to be alone", v.Number, when)
			}
			continue
		}
		if _, kept := after.Version(v.Number); kept && a.Code != b.Code {
			m.Fatalf("version %d after %s: %s before the tick, %s after", v.Number, when, a.Code, b.Code)
		}
	}
}

// edge returns the key as a verifier outside of the mount gets it: by way of JSON.
func (m *machine) edge() *record.Record {
	data, err := json.Marshal(m.k.VerifierRecord(keyring.Limits{}, nil))
	if err != nil {
		m.Fatal(err)
	}
	r := &record.Record{}
	if err := json.Unmarshal(data, r); err != nil {
		m.Fatal(err)
	}
	return r
}

// checkQuietUntilDue checks that a tick before NextDue has nothing to do.
func (m *machine) checkQuietUntilDue() {
	due := m.k.NextDue(t0.Add(m.clock), m.w.p, neverDrained)
	quiet := 10000 * time.Hour
	if !due.IsZero() {
		quiet = due.Sub(t0) - time.Millisecond
	}
	if quiet <= m.now() {
		return
	}
	if next := m.k.Advance(at(quiet), m.w.p, neverDrained); next != m.k {
		m.Fatalf("due at %s, and a tick at %s had something to do:\n%s\n%s", due, t0.Add(quiet), m.encode(m.k), m.encode(next))
	}
}

// TestKeyBehavesAsItsTwin makes random changes and ticks, and moves the clock, also
// backwards. After each step, the key and its twin must agree on every instant at which
// something changes.
func TestKeyBehavesAsItsTwin(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := start(t)
		m.check()
		step := func(do func()) func(*rapid.T) {
			return func(*rapid.T) {
				was, before := m.k, m.encode(m.k)
				do()
				if after := m.encode(was); string(after) != string(before) {
					m.Fatalf("a transition changed its receiver from\n%s\nto\n%s", before, after)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"rotate": step(m.rotate), "rotate again": step(m.rotate), "promote": step(m.promote), "rollback": step(m.rollback),
			"extend": step(m.extend), "retire": step(m.retire), "revoke": step(m.revoke), "tick": step(m.tick), "toggle": step(m.toggle),
			"exchange": step(m.exchange), "exchange again": step(m.exchange), "use": step(m.use),
			"restart": step(m.restart), "move the clock": step(m.moveClock), "move it again": step(m.moveClock),
			"": func(*rapid.T) { m.check() },
		})
	})
}

// TestScopesIntersectAsTheirMeaning checks that the intersection of two lists grants a
// scope if, and only if, both lists grant it.
func TestScopesIntersectAsTheirMeaning(t *testing.T) {
	t.Parallel()
	scope := rapid.StringMatching(`[ab]{0,3}`)
	granted := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) string {
		s := scope.Draw(t, "scope")
		if s == "" || rapid.Bool().Draw(t, "wild") {
			s += "*"
		}
		return s
	}), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		a, b, s := granted.Draw(t, "a"), granted.Draw(t, "b"), scope.Draw(t, "asked")
		both := record.Intersect(a, b)
		want := record.CoversAll(a, []string{s}) && record.CoversAll(b, []string{s})
		if got := record.CoversAll(both, []string{s}); got != want {
			t.Fatal(fmt.Sprintf("%v and %v give %v, which grants %q: %t", a, b, both, s, got))
		}
	})
}
