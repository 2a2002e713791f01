// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// findings returns the anomalies in the history of a key, oldest first.
func (m *mount) findings(name string) []string {
	m.t.Helper()
	m.tell()
	var found []string
	for _, event := range m.transitions(name) {
		if event["type"] == "anomaly.detected" {
			found = append([]string{text(m.t, event["detail"])}, found...)
		}
	}
	return found
}

// wantFindings checks that there are exactly these findings, each with all of its words.
func (m *mount) wantFindings(name string, want ...[]string) {
	m.t.Helper()
	found := m.findings(name)
	if len(found) != len(want) {
		m.t.Fatalf("at %s %d findings about %s, want %d: %q", m.clock.Now().Format(time.DateTime), len(found), name, len(want), found)
	}
	for i, words := range want {
		wantSaid(m.t, name, found[i], words...)
	}
}

// TestWrongSecretsForARealIDAreTold checks that many wrong secrets for the id of a key are
// reported as one anomaly, and again only hours later. Tokens with a wrong checksum do not
// count, because they are typing errors.
func TestWrongSecretsForARealIDAreTold(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.key("globex", nil)
	guess := func(n int) {
		t.Helper()
		for range n {
			guessed, err := token.New(rand.Reader, token.Format{}, m.keyID("acme"))
			stopOn(t, err)
			m.wantCodes("NOT_FOUND", guessed)
		}
	}
	for range 50 {
		m.wantCodes("MALFORMED", v1[:len(v1)-1]+"~") // a typing error
	}
	guess(5)
	m.wantFindings("acme")
	guess(200)
	burst := []string{"wrong_secret_burst", "this key's id"}
	m.wantFindings("acme", burst)
	m.wantFindings("globex")
	m.pass(time.Hour)
	guess(20)
	m.wantFindings("acme", burst)
	m.pass(6 * time.Hour)
	guess(20)
	m.wantFindings("acme", burst, burst)
	m.wantCodes("VALID", v1)
}

// TestTheUseOfAnEndedVersionIsTold checks that uses of a retired version are reported if
// they go on after its end, and those of a compromised one at once. Each source is reported
// once.
func TestTheUseOfAnEndedVersionIsTold(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", nil)
	m.use(v1, "left-behind")
	m.use(v2, "eu")
	m.pass(time.Hour + 2*time.Minute)
	refused := func(token, source, code string) {
		t.Helper()
		for range 10 {
			if got := m.use(token, source); got != code {
				t.Fatalf("%s, want %s", got, code)
			}
		}
		m.flush()
	}
	refused(v1, "left-behind", "RETIRED") // these were on their way when the version ended
	m.wantFindings("acme")
	m.wantTold("version.stale_use", "")
	m.pass(10 * time.Minute)
	refused(v1, "left-behind", "RETIRED")
	retired := []string{"ended_version_use", "version 1, retired", "(source left-behind)"}
	m.wantFindings("acme", retired)
	m.wantTold("version.stale_use", "version.stale_use")
	refused(v1, "left-behind", "RETIRED")
	m.wantFindings("acme", retired)

	v3 := m.rotate("acme", nil)
	m.use(v3, "eu")
	m.write("revoke/acme", object{fieldVersion: 2, "compromised": true})
	m.wantFindings("acme", retired)
	refused(v2, "elsewhere", "COMPROMISED")
	compromised := []string{"ended_version_use", "version 2, reported as leaked", "(source elsewhere)"}
	m.wantFindings("acme", retired, compromised)
	m.wantTold("version.stale_use", "version.stale_use version.stale_use")
}

// rated is a mount whose keys are used at a steady rate. It has the default
// usage_retention.
type rated struct {
	*mount
	t        *testing.T
	sequence int
	ids      map[string]string
}

func newRated(t *testing.T, names ...string) *rated {
	t.Helper()
	r := &rated{mount: newMount(t), t: t, ids: map[string]string{}}
	r.role(nil)
	for _, name := range names {
		r.key(name, nil)
		r.ids[name] = r.keyID(name)
	}
	return r
}

func (r *rated) restart() { r.mount = r.reopen() }

// use reports n uses of each key, as a verifier outside of the mount does, and stores them.
func (r *rated) use(n int, names ...string) {
	r.t.Helper()
	if len(names) > 0 {
		r.sequence++
		var entries []any
		for _, name := range names {
			entries = append(entries, object{fieldKeyID: r.ids[name], fieldVersion: 1, fieldSource: "eu", "count": n})
		}
		r.write("usage", object{"verifier": "edge", "boot": "1", "sequence": r.sequence, "reported_through": clock.Stamp(r.clock.Now()), "entries": entries})
	}
	r.flush()
}

// hours lets time pass, in which the keys are used n times an hour. It stops at the end of
// an hour.
func (r *rated) hours(hours, n int, names ...string) {
	r.t.Helper()
	for range hours {
		for {
			r.clock.Advance(20*time.Minute - time.Duration(r.clock.Now().Minute()%20)*time.Minute)
			if r.clock.Now().Minute() == 0 {
				break
			}
			r.use(n/2, names...)
		}
		r.use(0)
	}
}

// TestAnHourThatIsFarTooBusyIsTold checks that an unusually busy hour is reported once. It
// is compared with hours from before usage_retention, and restarts do not matter.
func TestAnHourThatIsFarTooBusyIsTold(t *testing.T) {
	t.Parallel()
	r := newRated(t, "acme", "globex")
	for day := range 16 {
		r.hours(24, 600, "acme", "globex")
		if day%5 == 3 {
			r.restart()
		}
	}
	r.hours(13, 10_000, "acme")
	r.wantFindings("acme", []string{"rate_unusual", "uses in the hour", "at this hour of the week", "by 384 hours of history"})
	r.wantFindings("globex", []string{"rate_unusual", "uses in the 12 hours"}) // it was no longer used
}

// TestAKeyThatFallsSilentIsTold checks that a key that falls silent is reported once, even
// if no other key is used.
func TestAKeyThatFallsSilentIsTold(t *testing.T) {
	t.Parallel()
	for name, others := range map[string][]string{"alone": nil, "among others": {"globex"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRated(t, append(others, "acme")...)
			r.hours(9*24, 600, append(others, "acme")...)
			r.restart()
			r.hours(1, 600, append(others, "acme")...)
			r.hours(11, 600, others...)
			r.wantFindings("acme")
			r.hours(24, 600, others...)
			r.wantFindings("acme", []string{"rate_unusual", "0 uses in the 12 hours", "at least 6000"})
			for _, other := range others {
				r.wantFindings(other)
			}
		})
	}
}

// TestAnOutageOfVaultIsNoFinding checks that keys do not count as silent while nobody
// counted their uses. A key that falls silent after that is still found.
func TestAnOutageOfVaultIsNoFinding(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]func(r *rated, d time.Duration){
		"stopped": func(r *rated, d time.Duration) {
			r.Cleanup(r.t.Context())
			r.clock.Advance(d)
			r.mount = newMountOn(r.t, r.memory, r.storage, r.clock)
		},
		"crashed": func(r *rated, d time.Duration) {
			r.clock.Advance(d)
			r.mount = r.crash()
		},
		"asleep": func(r *rated, d time.Duration) { r.clock.Jump(d) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			names := []string{"acme", "globex", "initech"}
			r := newRated(t, names...)
			r.hours(9*24, 600, names...)
			for _, lasts := range []time.Duration{3*time.Hour + 49*time.Minute, 30 * time.Hour, 20 * time.Minute} {
				r.clock.Advance(time.Minute)
				r.use(10, names...)
				outage(r, lasts)
				r.use(100, names...)
				r.hours(12, 600, names...)
				for _, name := range names {
					r.wantFindings(name)
				}
			}
			outage(r, 4*time.Hour)
			r.hours(2, 600, names...)
			r.hours(14, 600, names[1:]...)
			r.wantFindings("acme", []string{"rate_unusual"})
			r.wantFindings("globex")
		})
	}
}

// TestAMountThatIsNoLongerUsedCostsAReadAnHourForADay checks that an idle mount costs one
// read an hour for a day, which shows whether its keys fell silent, and then nothing.
func TestAMountThatIsNoLongerUsedCostsAReadAnHourForADay(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	m.use(m.key("acme", nil), "eu")
	m.pass(time.Minute)
	m.flush()
	for hour := range 30 {
		reads := 0
		for range 60 {
			m.clock.Advance(time.Minute)
			counting.Reset()
			m.flush()
			got := counting.Total()
			reads += got.Get
			if got.All() != got.Get {
				t.Errorf("a minute of hour %d costs %s", hour, got)
			}
		}
		want := 1
		if hour > 25 {
			want = 0
		}
		if reads != want {
			t.Errorf("hour %d costs %d reads, want %d", hour, reads, want)
		}
	}
}

// usedHourly lets n hours pass, in each of which a gateway verifies a token for each of some addresses.
func (m *mount) usedHourly(n int, tokens map[string]string) {
	m.t.Helper()
	for range n {
		for _, address := range slices.Sorted(maps.Keys(tokens)) {
			m.write("verify", object{"api_key": tokens[address], "source": "gateway", "source_ip": address})
		}
		m.flush()
		m.clock.Advance(time.Hour)
	}
}

// TestANewNetworkIsTold checks that a key is reported that is used from a new network while its own
// clients go on behind the same gateway, also if the engine restarts. A key that a cloud uses from ever new
// networks is not.
func TestANewNetworkIsTold(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	acme, cloud := m.key("acme", nil), m.key("cloud", nil)
	used := 0
	hours := func(n int, addresses ...string) {
		for range n {
			used++
			tokens := map[string]string{fmt.Sprintf("2001:db8:%x::1", used): cloud}
			for _, address := range addresses {
				tokens[address] = acme
			}
			m.usedHourly(1, tokens)
		}
	}
	hours(15*24, "203.0.113.7", "198.51.100.1")
	hours(6, "203.0.113.7", "198.51.100.1", "192.0.2.1")
	m.wantFindings("acme")
	m = m.reopen()
	hours(30, "203.0.113.7", "198.51.100.1", "192.0.2.1")
	m.wantFindings("acme", []string{"unseen_source", "192.0.2.0/24 uses the key since 2026-01-20 00:00", "2 other networks", "(source gateway)"})
	m.wantFindings("cloud")
}

// TestTheCurrentVersionIsNotAnOldOne checks that a new server with the current version is not taken for a thief
// because all others use the pending one.
func TestTheCurrentVersionIsNotAnOldOne(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.usedHourly(11*24, map[string]string{"203.0.113.7": v1, "198.51.100.1": v1})
	v2 := m.rotate("acme", object{"activation_delay": "240h"})
	m.usedHourly(24, map[string]string{"203.0.113.7": v2, "198.51.100.1": v2})
	m.usedHourly(6*24, map[string]string{"203.0.113.7": v2, "198.51.100.1": v2, "192.0.2.1": v1})
	m.wantFindings("acme", []string{"unseen_source", "192.0.2.0/24"})
}

// TestAThiefWhoExchangesWithTheOwnerIsTold checks that a thief is reported who replaces a key in the same moment as
// its owner.
func TestAThiefWhoExchangesWithTheOwnerIsTold(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithHolder(t, nil)
	m.usedHourly(11*24, map[string]string{"203.0.113.7": v1})
	for _, address := range []string{"203.0.113.7", "192.0.2.1"} {
		if a := m.held(rotateSelfPattern, v1, address, address); a.status != http.StatusOK {
			t.Fatalf("rotate-self answers %s", a)
		}
	}
	m.tell()
	m.wantFindings("acme", []string{"unseen_source", "exchanged for a newer one from 192.0.2.0/24"})
}
