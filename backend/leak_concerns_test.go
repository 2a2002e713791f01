// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestALeakByNameEndsWhatCouldBeRestored has a key whose version 1 is gone for good, and whose version 2
// can be restored.
func TestALeakByNameEndsWhatCouldBeRestored(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		about object
		wait  time.Duration // for the decision
		want  string
	}{
		"by name":      {object{"keys": "acme"}, 0, "RETIRED COMPROMISED COMPROMISED"},
		"by role":      {object{"role": "r"}, 0, "RETIRED COMPROMISED COMPROMISED"},
		"decided late": {object{"keys": "acme"}, 3 * time.Hour, "RETIRED COMPROMISED COMPROMISED"},
		"by API key":   {nil, 0, "RETIRED RETIRED COMPROMISED"},
	} {
		for _, mode := range []object{{"mode": "replace"}, {"mode": "end"}, {"mode": "rotate", "overlap_period": "1m"}} {
			t.Run(name+" "+text(t, mode["mode"]), func(t *testing.T) {
				m := mountWithRole(t, object{"overlap_period": "1h", "rollback_window": "2h"})
				v1, v2 := m.key("acme", nil), m.rotate("acme", nil)
				m.clock.Advance(2 * time.Hour)
				v3 := m.rotate("acme", nil)
				m.clock.Advance(2 * time.Hour)
				about := maps.Clone(tt.about)
				if about == nil {
					about = object{"tokens": v3}
				}
				m.write("incidents/log", join2(about, object{"mode": "decide"}))
				m.clock.Advance(tt.wait)
				m.write("incidents/log", mode)
				m.clock.Advance(2 * time.Minute)
				m.wantCodes(tt.want, v1, v2, v3)
			})
		}
	}
}

func TestASuspectStaysOneIfItIsRevokedBeforeTheDecision(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	v1, v2 := m.key("acme", nil), m.rotate("acme", nil)
	m.clock.Advance(2 * time.Hour)
	m.write("incidents/log", object{"keys": "acme", "mode": "decide"})
	m.write("revoke/acme", object{"version": 1})
	m.write("incidents/log", object{"mode": "end"})
	m.wantCodes("COMPROMISED COMPROMISED", v1, v2)
}

func TestASuspectVersionIsNotPromoted(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/log", object{"mode": "decide", "tokens": m.rotate("acme", object{"activation_delay": "1h"})})
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "promote/acme", nil, "version 2", "incident log", "cannot be promoted")
}

// TestALinkEndsWithTheLeakedActiveVersion makes a link while version 2 is active and version 1 retiring.
func TestALinkEndsWithTheLeakedActiveVersion(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		path  string
		data  object
		works bool
	}{
		"an incident":             {"incidents/log", object{"keys": "acme", "mode": "replace"}, false},
		"one with an overlap":     {"incidents/log", object{"role": "r", "mode": "rotate", "overlap_period": "1h"}, false},
		"revoked as leaked":       {"revoke/acme", object{"version": 2, "compromised": true, "rotate": true}, false},
		"revoked for other cause": {"revoke/acme", object{"version": 2, "rotate": true}, true},
		"an older version leaked": {"revoke/acme", object{"version": 1, "compromised": true}, true},
		"an undecided incident":   {"incidents/log", object{"keys": "acme", "mode": "decide"}, true},
	} {
		m, _ := mountWithAcme(t, nil)
		m.rotate("acme", nil)
		code := m.handOver("acme", nil)
		m.write(tt.path, tt.data)
		if a := m.claimed(code); (a.status == http.StatusOK) != tt.works {
			t.Errorf("%s: the link is answered %s", name, a)
		}
	}
}

// TestAReportEndsWhatAnIncidentStillAccepts also checks that the link to the new key survives both the
// report and its repetition.
func TestAReportEndsWhatAnIncidentStillAccepts(t *testing.T) {
	t.Parallel()
	for response, want := range map[string]struct {
		code      string
		incidents int
	}{"revoke": {"COMPROMISED", 2}, "rotate": {"COMPROMISED", 2}, "alert": {"VALID", 1}} {
		m, leaked := mountWithAcme(t, object{"leak_response": response})
		m.write("config", object{"report_leak": true})
		m.write("incidents/log", object{"tokens": leaked, "mode": "rotate", "overlap_period": "20h"})
		link := m.handOver("acme", nil)
		m.reportNow(leaked)
		m.reportNow(leaked)
		i, ids := m.read("incidents/log"), m.list("incidents/", nil)
		if m.code(leaked) != want.code || len(ids) != want.incidents || i["mode"] != "rotate" {
			t.Errorf("%s: the key is %s, and there are the incidents %v", response, m.code(leaked), ids)
		}
		wantEqual(t, response+": reports in the timeline", strings.Count(toJSON(i["timeline"]), "was reported as leaked"), 2-want.incidents)
		if a := m.claimed(link); a.status != http.StatusOK || number(t, a.data[fieldVersion]) != 2 || m.current("acme") != 2 {
			t.Errorf("%s: the link is answered %s", response, a)
		}
	}
}

// TestAReportFollowsTheExchange reports a version that has ended, while the one that was got for it is in
// the overlap of an incident.
func TestAReportFollowsTheExchange(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithHolder(t, object{"leak_response": "revoke"})
	m.write("config", object{"report_leak": true})
	v2 := text(t, m.exchange(v1)[fieldAPIKey])
	m.write("incidents/log", object{"tokens": v1, "mode": "rotate", "overlap_period": "1h"})
	m.write("revoke/acme", object{"version": 1})
	m.wantCodes("COMPROMISED VALID", v1, v2)
	m.reportNow(v1)
	m.wantCodes("COMPROMISED COMPROMISED", v1, v2)
}

func TestADeletedSuspectIsNotImportedAgain(t *testing.T) {
	t.Parallel()
	const primary, secondary = "legacy-0123456789-primary", "legacy-0123456789-secondary"
	m := mountWithRole(t, nil)
	m.key("acme", object{fieldImportKey: primary, fieldImportPrevious: []any{secondary}})
	m.write("incidents/log", object{"tokens": primary, "mode": "decide"})
	m.remove("keys/acme")
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "keys/acme", object{fieldRole: "r", fieldImportKey: primary})
	m.key("acme", object{fieldImportKey: secondary})
	m.wantCodes("COMPROMISED VALID", primary, secondary)
}

func TestNamesOfKeysCanBeQuotedEverywhere(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "incidents/wide", object{"keys": "\ufffd\ufffda\x00c\x00m\x00e\x00", "mode": "end"}, "UTF-16")
	m.write("incidents/log", object{"keys": `"acme"`, "mode": "replace"})
	m.write("incidents/log", object{"keys": `"acme"`, "action": "note"})
	m.write("roles/r/rotate", object{"keys": `"acme"`})
}

// TestAnIncidentShowsWhatItReaches reads the preview, the undecided incident and the decided one, for a
// leaked version that was exchanged.
func TestAnIncidentShowsWhatItReaches(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithHolder(t, nil)
	m.use(text(t, m.exchange(v1)[fieldAPIKey]), "eu")
	m.pass(2 * time.Hour)
	shown := func(rows any) string {
		row := aMap(t, list(t, rows)[0])
		return toJSON([]any{row["versions"], row["exchanged"], row["accepted"]})
	}
	affected := func() any { return m.ok(logical.ReadOperation, "incidents/log", object{"affected": 1})["affected"] }
	got := shown(m.write("incidents/log", object{"tokens": v1, "mode": "replace", "dry_run": true})["would"])
	m.write("incidents/log", object{"tokens": v1, "mode": "decide"})
	got += shown(affected())
	m.write("incidents/log", object{"mode": "replace"})
	if got += shown(affected()); got != "[[1,2],[2],null][[1,2],[2],true][[1,2],[2],false]" {
		t.Errorf("shown are %s", got)
	}
}

// TestAnImportedKeyIsNamedByItsDigest also checks that the overlap of its secondary key is announced.
func TestAnImportedKeyIsNamedByItsDigest(t *testing.T) {
	t.Parallel()
	const primary, secondary = "legacy-0123456789-primary", "legacy-0123456789-secondary"
	m := mountWithRole(t, object{"overlap_period": "1h"})
	ask := object{"sha256": token.Sum("no key of this mount").Hex() + "\n" + token.Sum(primary).Hex(), "mode": "replace"}
	dry := join2(ask, object{"dry_run": true})
	if a := m.write("incidents/log", dry); toJSON([]any{a["sha256_found"], a["has_imports"]}) != "[[],false]" {
		t.Errorf("without imports, the preview is %v", a)
	}
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "incidents/log", ask, "none belongs to a key")
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "incidents/log", object{"sha256": "abc", "mode": "end"}, "sha256, index 0")
	m.key("acme", object{fieldImportKey: primary, fieldImportPrevious: []any{secondary}})
	ends, a := clock.Stamp(m.clock.Now().Add(time.Hour)), m.write("incidents/log", dry)
	if row := aMap(t, list(t, a["would"])[0]); toJSON([]any{a["sha256_found"], row["versions"], row["secondary"]}) != "[[1],[2],[1]]" || row["secondary_overlap_ends"] != ends {
		t.Errorf("the preview is %v", a)
	}
	m.write("incidents/log", ask)
	i := m.write("incidents/log", ask) // a repetition
	if told := toJSON(i["checklist"]); !strings.Contains(told, "secondary imported keys of 1 key has begun, and ends at "+ends) || i["unknown_tokens"] != nil {
		t.Errorf("the incident is %v", i)
	}
	m.wantCodes("COMPROMISED VALID", primary, secondary)
}
