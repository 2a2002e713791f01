// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestALeakedKeyIsRefusedEverywhereWithinASecond has twenty verifiers use a key that an
// incident revokes. Vault must refuse the key once the incident's creation is answered,
// and each verifier within its poll interval and a second.
func TestALeakedKeyIsRefusedEverywhereWithinASecond(t *testing.T) {
	t.Parallel()
	const pollInterval = time.Second // of a verifier, by default
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	leaked := m.key("acme", "trading")
	f := m.startFleet(m.srv.Addr, func(c *verifier.Config) { c.ReportInterval = time.Second })
	f.accept(leaked)
	results := make(chan []watched)
	go func() { results <- f.untilRefused(leaked, 30*time.Second) }()
	i := m.write("incidents/leak", fields("tokens", leaked, "mode", "replace", "reason", "found in a public repository"))
	answered := time.Now()
	m.rejects("COMPROMISED", leaked)
	if i["state"] != "waiting" || i["successors"] != 1.0 {
		t.Errorf("the incident as it is answered: %v", i)
	}
	f.refusedWithin(<-results, record.CodeCompromised, answered, pollInterval+time.Second)
	successor, _ := m.read("static-creds/acme")["api_key"].(string)
	f.accept(successor)
	m.passed(20*time.Second, "leak", "ended", "edge", "told", "adopted")
}

// item returns an item of an incident's checklist, as "STATE: EVIDENCE".
func (m *mount) item(incident, name string) string {
	m.t.Helper()
	list, _ := m.read("incidents/" + incident)["checklist"].([]any)
	for _, one := range list {
		if check, _ := one.(map[string]any); check["item"] == name {
			return fmt.Sprintf("%v: %v", check["state"], check["evidence"])
		}
	}
	return "there is none"
}

// passed waits until all these items of an incident's checklist have passed.
func (m *mount) passed(timeout time.Duration, incident string, items ...string) {
	m.t.Helper()
	eventually(m.t, timeout, func() error {
		for _, name := range items {
			if got := m.item(incident, name); !strings.HasPrefix(got, "passed: ") {
				return fmt.Errorf("%s is %s", name, got)
			}
		}
		return nil
	})
}

// TestAnIncidentOutlivesItsLeaders replaces all keys of a role on a cluster of three, of
// which the leader is killed twice meanwhile. Each key has one successor, nothing that
// leaked is accepted, and nothing that was made later is touched. INCIDENT_KEYS is how
// many keys there are.
func TestAnIncidentOutlivesItsLeaders(t *testing.T) {
	t.Parallel()
	size := harness.EnvNumber(t, "INCIDENT_KEYS", 300, 600)
	cluster, m := ownCluster(t)
	m.role("trading", "overlap_period", "1h")
	leaked := m.importMany("trading", size)

	begun := time.Now()
	opened := m.write("incidents/leak", fields("role", "trading", "mode", "replace", "reason", "a whole log was public"))
	if done, _ := opened["done"].(float64); opened["state"] != "working" || done < 100 {
		t.Fatalf("the incident as it is answered: %v", opened)
	}
	// Meanwhile an operator rotates some of the keys, and makes new ones.
	later := map[string]string{}
	for i := range 5 {
		name := fmt.Sprintf("client-%05d", i*size/5)
		later[name] = m.rotate(name)
		name = fmt.Sprintf("new-%d", i)
		later[name] = m.key(name, "trading")
	}
	for kill := range 2 {
		t.Logf("%d keys are done, and the leader is killed", m.worksUntil((kill+1)*size/3))
		old := m.srv
		old.Kill(t)
		m.srv = cluster.Leader(t)
		old.Start(t)
		old.Unseal(t)
		m.srv = cluster.Leader(t)
	}
	m.worksUntil(size + 1) // until it says that it has finished
	took := time.Since(begun)

	m.passed(2*time.Minute, "leak", "ended") // a new leader counts the keys first
	i := m.read("incidents/leak")
	if i["done"] != float64(size) || i["failed"] != 0.0 {
		t.Errorf("the incident counts %v keys, %v failed, want %d and none: %v", i["done"], i["failed"], size, i["checklist"])
	}
	t.Logf("%d keys in %s, with two leaders killed: %v versions, %v successors", size, took.Round(time.Second), i["versions"], i["successors"])
	m.allCompromised(leaked)
	m.eachHasOneSuccessor(size, later)
	for name, apiKey := range later {
		if v := m.verify(apiKey); !v.Valid {
			t.Errorf("%s, made after the incident has begun, is %s", name, v.Code)
		}
	}
}

// worksUntil waits until the incident "leak" has handled that many keys or has
// finished, and returns how many it has handled. A new leader continues the work within
// a minute; sweep makes it continue at once.
func (m *mount) worksUntil(keys int) (done int) {
	m.t.Helper()
	var sweeping atomic.Bool
	eventually(m.t, 30*time.Minute, func() error {
		if sweeping.CompareAndSwap(false, true) {
			go func() {
				defer sweeping.Store(false)
				_, _ = m.send(http.MethodPost, m.path+"/sweep", nil) // it returns when the work is done or the leader dies
			}()
		}
		a, err := m.send(http.MethodGet, m.path+"/incidents/leak", nil)
		if err != nil {
			return err
		}
		n, _ := a.data["done"].(float64)
		if done = int(n); a.data["finished_time"] == nil && done < keys || !a.ok() {
			return fmt.Errorf("%d keys are done; status %d", done, a.status)
		}
		return nil
	})
	return done
}

// importMany imports keys of a role, named client-00000 and so on, and returns them.
func (m *mount) importMany(role string, size int) []string {
	m.t.Helper()
	const most = 100 // keys in a request: three nodes on one slow disk take seconds for that
	var all []string
	for from := 0; from < size; from += most {
		var items []any
		for i := from; i < min(size, from+most); i++ {
			all = append(all, legacyToken())
			items = append(items, fields("name", fmt.Sprintf("client-%05d", i), "role", role, "import_key", all[i]))
		}
		if made := m.write("import", fields("batch_input", items)); made["imported"] != float64(len(items)) {
			m.t.Fatalf("of %d keys %v were imported", len(items), made["imported"])
		}
	}
	return all
}

// allCompromised checks that Vault refuses all of some keys as compromised.
func (m *mount) allCompromised(keys []string) {
	m.t.Helper()
	const most = openBaoVerifications
	for from := 0; from < len(keys); from += most {
		var items []any
		for _, apiKey := range keys[from:min(len(keys), from+most)] {
			items = append(items, fields("api_key", apiKey))
		}
		results, _ := m.write("verify", fields("batch_input", items))["batch_results"].([]any)
		if len(results) != len(items) {
			m.t.Fatalf("of %d keys %d are answered", len(items), len(results))
		}
		for i, one := range results {
			if verdict, ok := one.(map[string]any); !ok || verdict["code"] != "COMPROMISED" {
				m.t.Errorf("leaked key %d: %v", from+i, one)
			}
		}
	}
}

// eachHasOneSuccessor checks that each key of importMany has version 2 and accepts no
// other. It skips the keys in later, which were rotated or made after the incident began.
func (m *mount) eachHasOneSuccessor(size int, later map[string]string) {
	m.t.Helper()
	seen := 0
	for after := ""; ; {
		page := m.read("inventory?role=trading&limit=1000&after=" + after)
		rows, _ := page["keys"].([]any)
		for _, one := range rows {
			row, _ := one.(map[string]any)
			seen++
			if name := fmt.Sprint(row["name"]); later[name] == "" && (row["current_version"] != 2.0 || fmt.Sprint(row["accepted_versions"]) != "[2]") {
				m.t.Errorf("%s has version %v, and accepted are %v", name, row["current_version"], row["accepted_versions"])
			}
		}
		next, more := page["next"].(string)
		if !more {
			break
		}
		after = next
	}
	if want := size + 5; seen != want {
		m.t.Errorf("there are %d keys, want %d", seen, want)
	}
}
