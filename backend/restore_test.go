// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// export returns all keys as apikeys export does, the deleted ones first.
func (m *mount) export() []any {
	m.t.Helper()
	live := list(m.t, m.write(inventoryPattern, nil)["keys"])
	gone := []any{}
	for _, line := range list(m.t, m.read(evidencePattern)["versions"]) {
		if id := aMap(m.t, line)[fieldKeyID]; !strings.Contains(toJSON(live), text(m.t, id)) && !slices.Contains(gone, id) {
			gone = append(gone, id)
		}
	}
	return append(list(m.t, m.write(inventoryPattern, object{fieldKeyIDs: gone})["keys"]), live...)
}

// restored returns the mount after a snapshot was restored, a second later.
func (m *mount) restored(saved snapshot) *mount {
	m.t.Helper()
	m.Cleanup(m.t.Context())
	memory := storetest.NewMemory()
	for path, value := range saved {
		stopOn(m.t, memory.Put(m.t.Context(), &logical.StorageEntry{Key: path, Value: []byte(value)}))
	}
	m.clock.Advance(time.Second)
	next := newMountOn(m.t, memory, memory, m.clock)
	maps.Copy(next.secrets, m.secrets)
	return next
}

// catchUp applies an export, key by key, and returns the results as text.
func (m *mount) catchUp(export []any, fields object) string {
	m.t.Helper()
	var results []any
	for _, key := range export {
		data := join2(object{fieldBatchInput: []any{key}}, fields)
		results = append(results, list(m.t, m.write(restorePattern, data)["keys"])...)
	}
	return toJSON(results)
}

// customers are all API keys that a test has seen, by the name of their key.
type customers struct {
	*mount
	tokens   map[string][]string
	imported int
}

// change makes a random change of a random key. The engine may refuse it.
func (c *customers) change(t *rapid.T) {
	name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")
	holds := c.tokens[name]
	some := ""
	if len(holds) > 0 {
		some = rapid.SampledFrom(holds).Draw(t, "token")
	}
	c.imported++
	legacy := fmt.Sprintf("legacy-0123456789-%d", c.imported)
	number := rapid.IntRange(1, 3).Draw(t, "version")
	type change struct {
		path string
		data object
	}
	one := rapid.SampledFrom([]change{
		{"keys/", object{fieldRole: "r"}}, {"keys/", object{fieldRole: "auto"}}, {"keys/", object{fieldRole: "r", fieldImportKey: legacy}}, {"delete", nil},
		{"rotate/", object{fieldForce: true}}, {"rotate/", object{fieldForce: true}}, {"rotate/", object{fieldOverlapPeriod: 0, fieldForce: true}},
		{"rotate/", object{fieldActivationDelay: "20m"}}, {"rollback/", object{fieldForce: true}}, {"extend/", object{fieldOverlapPeriod: "3h"}},
		{"retire/", object{fieldVersion: number, fieldForce: true}}, {"revoke/", object{fieldVersion: number, fieldRotate: true}},
		{"revoke/", object{fieldAll: true, fieldForce: true}}, {"revoke/", object{fieldVersion: number, fieldCompromised: true, fieldRotate: true}},
		{"incident", object{fieldTokens: some, fieldMode: "rotate", fieldOverlapPeriod: "2h"}}, {"incident", object{fieldKeys: name, fieldMode: "end"}},
		{"keys/", object{fieldEnabled: number == 1}}, {"keys/", object{fieldScopes: []string{"read", "read,write", "write"}[number-1]}},
		{"keys/", object{fieldBoundCIDRs: []string{"", "192.0.2.0/24", "10.0.0.0/8"}[number-1]}},
		{"keys/", object{fieldExpireTime: clock.Stamp(c.clock.Now().Add(time.Duration(number) * time.Hour))}},
		{"exchange", nil}, {"use", nil}, {"wait", nil}, {"wait", nil},
	}).Draw(t, "change")
	c.clock.Advance(time.Second)
	a := &answer{}
	switch one.path {
	case "delete":
		c.request(logical.DeleteOperation, "keys/"+name, nil)
	case "incident":
		c.request(logical.UpdateOperation, fmt.Sprint("incidents/i", c.imported), one.data)
	case "exchange":
		if some != "" {
			a = c.held(rotateSelfPattern, some, "192.0.2.7", "")
		}
	case "use":
		if some != "" {
			c.verdict(some)
			c.tell()
		}
	case "wait":
		c.pass(time.Duration(number) * 40 * time.Minute)
	default:
		if a = c.request(logical.UpdateOperation, one.path+name, one.data); a.status == http.StatusOK && one.data[fieldImportKey] != nil {
			a.data[fieldAPIKey] = legacy
		}
	}
	for _, a := range []*answer{a, c.request(logical.ReadOperation, "static-creds/"+name, nil)} {
		if token, ok := a.data[fieldAPIKey].(string); ok && !slices.Contains(c.tokens[name], token) {
			c.tokens[name] = append(c.tokens[name], token)
		}
	}
}

// verdict returns the code for a request with an API key. It does not count as a use.
func (c *customers) verdict(token string) string {
	return text(c.t, c.write(identifyPattern, object{fieldAPIKey: token, fieldSourceIP: "192.0.2.7", fieldScopes: "write"})["code"])
}

func (c *customers) verdicts() map[string]string {
	all := map[string]string{}
	for _, tokens := range c.tokens {
		for _, token := range tokens {
			all[token] = c.verdict(token)
		}
	}
	return all
}

// TestARestoreRevivesNoKeyAndRefusesNoClient changes keys at random before and after a snapshot. Once that is restored and the export
// is applied, no API key is accepted that was refused, and with give_back each that was accepted is so again.
func TestARestoreRevivesNoKeyAndRefusesNoClient(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c := &customers{mount: newMount(t), tokens: map[string][]string{}}
		shared := object{"scopes": "read,write", fieldOverlapPeriod: "1h", "max_overlap_period": "48h", "self_rotation": true, "max_accepted_versions": 4, "max_versions": 4}
		c.role(shared)
		shared[fieldRotationPeriod] = "3h"
		c.write("roles/auto", shared)
		var saved snapshot
		var stale []any
		for round := range 2 {
			for range rapid.IntRange(3, 14).Draw(t, "changes") {
				c.change(t)
			}
			if round == 0 {
				c.quiet()
				saved, stale = c.snapshot(), c.export()
			}
		}
		before, export := c.verdicts(), c.export()
		for _, file := range [][]any{stale, export} {
			if results := c.catchUp(file, object{fieldGiveBack: true}); results != "null" {
				t.Fatalf("without a restore, an export changes %s", results)
			}
		}
		c.mount = c.restored(saved)
		if rapid.Bool().Draw(t, "the tick comes first") {
			c.tick()
		}
		compare := func(when string, all bool) {
			for token, is := range c.verdicts() {
				was := before[token]
				if is == "VALID" && was != "VALID" || all && was == "VALID" && is != "VALID" || was == "COMPROMISED" && is != was {
					if was != "COMPROMISED" || is == "VALID" || all || strings.HasPrefix(token, "legacy") {
						t.Fatalf("%s, %s is %s, and was %s", when, token, is, was)
					}
				}
			}
		}
		stored := c.verdicts()
		if c.catchUp(export, object{fieldGiveBack: true, fieldDryRun: true}); !maps.Equal(stored, c.verdicts()) {
			t.Fatal("a dry run changes keys")
		}
		if rapid.Bool().Draw(t, "first only take away") {
			c.catchUp(export, nil)
			compare("after taking away", false)
		}
		results := c.catchUp(export, object{fieldGiveBack: true})
		compare("after giving back "+results, true)
		for name := range c.tokens {
			if c.request(logical.ReadOperation, "keys/"+name, nil).status == http.StatusOK && strings.Count(c.states(name), "active") > 1 {
				t.Fatalf("%s has the versions %s, after %s", name, c.states(name), results)
			}
		}
		if again := c.catchUp(export, object{fieldGiveBack: true}); strings.Contains(again, `"taken"`) || strings.Contains(again, `"given"`) {
			t.Fatalf("the second run changes %s, after %s", again, results)
		}
		for name := range c.tokens {
			c.request(logical.DeleteOperation, "keys/"+name, nil)
		}
		c.pass(time.Hour)
		c.catchUp(export, object{fieldGiveBack: true})
		if slices.Contains(slices.Collect(maps.Values(c.verdicts())), "VALID") {
			t.Fatal("the export brings back a key that was deleted afterwards")
		}
	})
}

// A restore ends many keys, and asks with each batch whether its absent keys were deleted.
func TestARestoreReadsNoKeysButThoseOfItsBatch(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	m.key("gone", nil)
	export := m.export()
	m.remove("keys/gone")
	for i := range 20 {
		m.key(fmt.Sprint("k", i), nil)
		m.rotate(fmt.Sprint("k", i), object{fieldOverlapPeriod: 0, fieldForce: true})
	}
	m = m.reopen()
	counting.Reset()
	wantEqual(t, "the result", m.catchUp(export, object{fieldGiveBack: true}), "null")
	if reads := counting.Under("key/").Get; reads < 1 || reads > 5 {
		t.Errorf("one key costs %d reads of keys", reads)
	}
}

func TestARestoreVoidsLinksAndDeliversKeys(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{fieldOverlapPeriod: "1h"})
	m.write("roles/auto", object{fieldOverlapPeriod: "1h", fieldRotationPeriod: "30d"})
	m.key("reader", object{fieldRole: "auto"})
	links := map[string]string{}
	for _, name := range []string{"opened", "waiting", "by-hand", "revoked-since"} {
		m.key(name, nil)
		links[name] = m.handOver(name, nil)
	}
	saved := m.snapshot()
	m.clock.Advance(time.Minute)
	m.claimed(links["opened"])
	tokens := []string{m.rotate("reader", nil), m.rotate("by-hand", nil), m.key("new", nil)}
	lost := m.rotate("revoked-since", nil)
	m.handOver("new", nil)
	export := m.export()
	m = m.restored(saved)
	m.write("revoke/revoked-since", object{fieldAll: true, fieldCompromised: true, fieldRotate: true})
	results := m.catchUp(export, object{fieldGiveBack: true})
	m.wantCodes("VALID VALID VALID VALID", append(tokens, text(t, m.read("static-creds/reader")[fieldAPIKey]))...)
	m.wantCodes("NOT_FOUND", lost)
	for name, want := range map[string]int{"opened": http.StatusBadRequest, "waiting": http.StatusOK} {
		wantAnswer(t, "the link of "+name, m.claimed(links[name]), want)
	}
	for _, want := range []string{`"missing":[1,2],"name":"revoked-since"`, `"link_lost":true,"name":"new"`, `"unstored":true`} {
		wantMention(t, "the results", results, want)
	}
	forged := maps.Clone(aMap(t, export[0]))
	forged[fieldKeyID] = aMap(t, export[1])[fieldKeyID]
	m.refused(http.StatusBadRequest, logical.UpdateOperation, restorePattern, object{fieldBatchInput: []any{forged}}, "was not exported from this mount")
}

// TestWhatHappensBetweenARestoreAndItsRepair lets holders, the schedule and leases go on before the export is applied.
func TestWhatHappensBetweenARestoreAndItsRepair(t *testing.T) {
	t.Parallel()
	// story returns a mount with the key acme, and a function that exports it and restores a snapshot. What that returns applies the export.
	story := func(t *testing.T, role object) (m *mount, first string, restore func(snapshot) (*mount, func() string)) {
		t.Helper()
		t.Parallel()
		m, first = mountWithHolder(t, role)
		return m, first, func(saved snapshot) (*mount, func() string) {
			export := m.export()
			slices.Reverse(export) // the order within a request does not matter
			next := m.restored(saved)
			return next, func() string {
				return toJSON(next.write(restorePattern, object{fieldBatchInput: export, fieldGiveBack: true}))
			}
		}
	}
	after := func(m *mount) snapshot {
		defer m.clock.Advance(time.Minute)
		return m.snapshot()
	}
	for name, leaked := range map[string]bool{"leaked": true, "revoked": false} {
		t.Run("a "+name+" key is exchanged for a new one", func(t *testing.T) {
			m, first, restore := story(t, object{"retrievable": true})
			saved := after(m)
			m.write("revoke/acme", object{fieldVersion: 1, fieldCompromised: leaked, fieldRotate: true})
			second := text(t, m.read("static-creds/acme")[fieldAPIKey])
			m, repair := restore(saved)
			got := text(t, m.exchange(first)[fieldAPIKey])
			m.wantCodes("VALID", got)
			m.pass(2 * time.Minute)
			m.wantStates("acme", "retiring active")
			repair()
			m.pass(2 * time.Hour)
			m.wantCodes(map[bool]string{true: "COMPROMISED", false: "REVOKED"}[leaked]+" VALID", got, second)
		})
	}
	t.Run("a leaked key is exchanged for the active one", func(t *testing.T) {
		m, first, restore := story(t, nil)
		second := m.rotate("acme", nil)
		saved := after(m)
		m.write("revoke/acme", object{fieldVersion: 1, fieldCompromised: true})
		m, repair := restore(saved)
		m.exchange(first)
		wantMention(t, "the results", repair(), `"missing":[2]`)
		m.wantCodes("COMPROMISED COMPROMISED", first, second)
	})
	t.Run("a key that had been ended rotates", func(t *testing.T) {
		m, _, restore := story(t, object{fieldRotationPeriod: "3h"})
		saved := after(m)
		m.write("revoke/acme", object{fieldAll: true, fieldForce: true})
		m, repair := restore(saved)
		m.pass(3*time.Hour + 20*time.Minute)
		repair()
		m.pass(4 * time.Hour)
		m.wantStates("acme", "revoked revoked")
	})
	t.Run("a rotation that had been cancelled takes effect", func(t *testing.T) {
		m, first, restore := story(t, nil)
		m.rotate("acme", object{fieldActivationDelay: "20m"})
		saved := after(m)
		m.write("revoke/acme", object{fieldVersion: 2})
		m, repair := restore(saved)
		m.pass(30 * time.Minute)
		repair()
		m.pass(2 * time.Hour)
		m.wantCodes("VALID", first)
	})
	t.Run("the export has forgotten a version", func(t *testing.T) {
		m, first, restore := story(t, object{"max_versions": 4})
		saved := after(m)
		for version := 1; version <= 6; version++ {
			m.write("revoke/acme", object{fieldVersion: version, fieldRotate: true})
		}
		m, repair := restore(saved)
		if repair(); m.code(first) == "VALID" {
			t.Error("its API key is accepted")
		}
	})
	t.Run("a new key had leaked, and was deleted", func(t *testing.T) {
		m, _, restore := story(t, nil)
		saved, leaked := after(m), m.key("new", nil)
		m.write("revoke/new", object{fieldAll: true, fieldCompromised: true, fieldForce: true})
		m.request(logical.DeleteOperation, "keys/new", nil)
		m, repair := restore(saved)
		repair()
		m.wantCodes("COMPROMISED", leaked)
	})
	t.Run("a key without versions is deleted", func(t *testing.T) {
		m, _, restore := story(t, nil)
		m.write("revoke/acme", object{fieldAll: true, fieldForce: true})
		m.clock.Advance(time.Hour)
		m.write("keys/acme", object{fieldEnabled: false})
		m, repair := restore(after(m))
		m.request(logical.DeleteOperation, "keys/acme", nil)
		if results := repair(); m.request(logical.ReadOperation, "keys/acme", nil).status == http.StatusOK {
			t.Errorf("it is back: %s", results)
		}
	})
	t.Run("a lease is renewed", func(t *testing.T) {
		m, _, restore := story(t, object{"ttl": "1h", "max_ttl": "9h"})
		leased, _, lease := m.lease()
		m, repair := restore(after(m))
		m.clock.Advance(40 * time.Minute)
		m.renew(lease, time.Hour)
		m.clock.Advance(40 * time.Minute)
		repair()
		m.wantCodes("VALID", leased)
	})
	t.Run("addresses are narrowed", func(t *testing.T) {
		m, _, restore := story(t, nil)
		saved := after(m)
		m.write("keys/acme", object{fieldBoundCIDRs: "10.0.0.0/8,192.0.2.0/24"})
		m, repair := restore(saved)
		m.write("keys/acme", object{fieldBoundCIDRs: "10.1.0.0/16"})
		if repair(); !same(m.read("keys/acme")[fieldBoundCIDRs], []any{"10.1.0.0/16"}) {
			t.Errorf("the repair allows %v", m.read("keys/acme")[fieldBoundCIDRs])
		}
	})
	t.Run("an imported key had got another name", func(t *testing.T) {
		m, _, restore := story(t, nil)
		const legacy = "legacy-0123456789-moved"
		m.write("keys/former", object{fieldRole: "r", fieldImportKey: legacy})
		saved := after(m)
		m.request(logical.DeleteOperation, "keys/former", nil)
		m.write("keys/present", object{fieldRole: "r", fieldImportKey: legacy})
		m, repair := restore(saved)
		repair()
		m.wantStates("present", "active")
	})
}

// TestACopyOfAMountWaits starts the storage of production on a server without its site.
func TestACopyOfAMountWaits(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.refused(http.StatusBadRequest, logical.UpdateOperation, configPattern, object{fieldSite: "prod"}, siteVariable)
	m.role(object{fieldOverlapPeriod: "1h", fieldRotationPeriod: "3h"})
	m.key("acme", nil)
	m.site = "prod"
	m.write(configPattern, object{fieldSite: "prod"})
	m = m.reopen()
	m.write("roles/r/rotate", nil)
	m.clock.Advance(4 * time.Hour)
	e := m.engineNow()
	if e.tick(t.Context()) == nil || e.runJobs(t.Context()) != nil || m.read(infoPattern)["copy_of"] != "prod" {
		t.Errorf("the copy does not know that it is one: %v", m.read(infoPattern))
	}
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "sweep", nil, "counts as a copy")
	m.wantStates("acme", "active")
	m.write(configPattern, object{fieldSite: ""})
	if m.sweep(); number(t, m.read("keys/acme")["current_version"]) < 2 {
		t.Error("the key does not rotate without a site")
	}
}
