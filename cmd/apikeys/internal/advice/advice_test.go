// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice/advicetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

var now = time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)

// TestExplainNamesTheCauseAndTheCommand checks what is said about keys whose clients are refused, were
// refused, or will be.
func TestExplainNamesTheCauseAndTheCommand(t *testing.T) {
	alice := engine.Decision{By: "userpass-alice", Time: now.Add(-time.Hour), Reason: "unpaid invoice"}
	helps := func(help string) engine.Remedy { return engine.Remedy{Help: help, Period: 24 * 3600} }
	lapsed := engine.Remedy{Help: engine.Extend, Period: 24 * 3600, Attention: engine.AttentionNow}
	// refused is a key that is accepted, with a client that needs help.
	refused := func(code string, r engine.Refusal) engine.Identity {
		r.Count, r.Last, r.Standing = 3, now.Add(-time.Minute), new(true)
		return engine.Identity{Code: "VALID", Current: 2, Remedy: helps(engine.NoHelp), Refusals: map[string]engine.Refusal{code: r}}
	}
	key := &engine.KeyDetail{Key: engine.Key{Name: "acme", Role: "partner", Enabled: true, Current: 2, Expires: now.Add(-time.Hour)}, Versions: []engine.Version{
		{Number: 2, State: "active"}, {Number: 1, State: "retired", Ended: now.Add(-time.Hour)}}}
	off := *key
	off.Enabled = false
	well := func(change func(*engine.Identity)) engine.Identity {
		id := engine.Identity{Code: "VALID", Current: 2, Remedy: helps(engine.NoHelp), Since: now.Add(-48 * time.Hour)}
		if change != nil {
			change(&id)
		}
		return id
	}
	from := func(network string, minutes time.Duration) engine.Laggard {
		return engine.Laggard{Source: "eu", Networks: []engine.ClientNetwork{{Network: network, Used: now.Add(-minutes * time.Minute)}}}
	}
	for name, tt := range map[string]struct {
		id            engine.Identity
		key           *engine.KeyDetail
		rollover      *engine.Rollover
		text, command string
	}{
		"all is well":     {well(nil), key, nil, "acme is accepted with version 2, and was not refused within a day.", ""},
		"after a restart": {well(func(id *engine.Identity) { id.Since = now.Add(-time.Hour) }), key, nil, "and no refusal is known since 2026-01-05 11:00, when the plugin started", ""},
		"bound, and well": {well(func(id *engine.Identity) { id.Code = "FORBIDDEN_SOURCE" }), key, nil, "version 2 from the addresses to which it is bound, and was not refused", ""},
		"helped since": {well(func(id *engine.Identity) {
			id.Refusals = map[string]engine.Refusal{"RETIRED": {Last: now.Add(-time.Hour), Standing: new(false), Remedy: helps(engine.NoHelp)}}
		}), key, nil, "It was refused last at 2026-01-05 11:00", ""},
		"changed since": {well(func(id *engine.Identity) {
			id.Refusals = map[string]engine.Refusal{"RETIRED": {Last: now.Add(-time.Hour), Standing: new(false), Version: 1, Remedy: helps(engine.NoHelp)}}
		}), key, nil, "another one may still have version 1 and be refused", ""},
		"refused a while ago": {well(func(id *engine.Identity) {
			id.Refusals = map[string]engine.Refusal{"RETIRED": {Last: now.Add(-48 * time.Hour)}}
		}), key, nil, "not refused within a day", ""},
		"will be refused": {well(nil), key, &engine.Rollover{Clients: engine.ClientsMissing, HelpVersion: 1, HelpDeadline: now.Add(-time.Hour), Remedy: lapsed},
			"used version 1 last and will be refused if it comes back with it, because that version ended at 2026-01-05 11:00", "extend/acme version=1 overlap_period=24h"},
		"a network is left behind": {well(nil), key, &engine.Rollover{
			From: 1, Clients: engine.ClientsLate, HelpVersion: 1, HelpDeadline: now.Add(time.Hour), Remedy: helps(engine.Extend),
			Laggards: []engine.Laggard{from("203.0.113.0/24", 300), from("203.0.113.0/24", 168)},
		}, "203.0.113.0/24 used the old key last at 09:12.", "extend/acme version=1 overlap_period=24h"},
		"one of another old version, too": {well(nil), key, &engine.Rollover{
			From: 2, Clients: engine.ClientsLate, HelpVersion: 1, HelpDeadline: now.Add(time.Hour), Remedy: helps(engine.Extend),
			Evidence: []string{"version 3 has never been used"}, Laggards: []engine.Laggard{from("203.0.113.0/24", 1)},
			Versions: []engine.Leaving{{From: 2, Laggards: []engine.Laggard{from("203.0.113.0/24", 1)}}, {From: 1, Laggards: []engine.Laggard{from("192.0.2.0/24", 60)}}},
		}, "version 1 last and will be refused when that ends. 192.0.2.0/24 used the old key last at 11:00. This", "extend/acme version=1 overlap_period=24h"},
		"one of another old version only": {well(nil), key, &engine.Rollover{
			From: 2, Clients: engine.ClientsMissing, HelpVersion: 1, HelpDeadline: now.Add(-time.Hour), Remedy: lapsed,
			Evidence: []string{"version 3 has never been used"}, Laggards: []engine.Laggard{from("203.0.113.0/24", 1)},
		}, "because that version ended at 2026-01-05 11:00. This", "extend/acme version=1 overlap_period=24h"},
		"left behind":         {refused("RETIRED", engine.Refusal{Version: 1, Remedy: helps(engine.Extend)}), key, nil, "still uses version 1, which has ended at 2026-01-05 11:00", "extend/acme version=1 overlap_period=24h"},
		"perhaps left behind": {refused("RETIRED", engine.Refusal{Version: 1, Unsure: true, Remedy: helps(engine.HandOver)}), key, nil, "this one may have switched already", "apikeys handover acme"},
		"disabled": {engine.Identity{Code: "DISABLED", Remedy: helps(engine.Enable), Decision: alice}, &off, nil,
			"acme is refused because it has enabled=false (by userpass-alice at 2026-01-05 11:00: unpaid invoice).", "vault read apikeys/history/acme"},
		"by its role": {engine.Identity{Code: "DISABLED", Remedy: helps(engine.Enable)}, key, nil, "its role partner has enabled=false, like all keys of the role.", "vault read apikeys/roles/partner"},
		"by both": {engine.Identity{Code: "DISABLED", Remedy: helps(engine.Enable), Decision: engine.Decision{By: "bob", Reason: "unpaid", RoleBy: "alice", RoleReason: "log was public"},
			Refusals: map[string]engine.Refusal{"DISABLED": {By: []string{engine.ByKey, engine.ByRole}}}}, &off, nil, ": unpaid), and so has its role partner (by alice", "vault read apikeys/history/acme"},
		"over": {engine.Identity{Code: "EXPIRED", Remedy: helps(engine.Prolong), Decision: alice}, key, nil, "its expire_time was 2026-01-05 11:00 (by userpass-alice", "vault read apikeys/history/acme"},
		"leaked": {refused("COMPROMISED", engine.Refusal{Version: 1, Remedy: engine.Remedy{Help: engine.HandOver, Incident: "log"}}), key, nil,
			"ended because it has leaked: those of a third party, or of the client", "apikeys handover acme"},
		"leaked, and replaced": {refused("COMPROMISED", engine.Refusal{Version: 1, Remedy: engine.Remedy{Help: engine.Investigate, Incident: "log"}}), key, nil,
			"No client is known to be cut off, so a third party may have it", "apikeys incident show log"},
		"leaked, undecided": {refused("FORBIDDEN_SOURCE", engine.Refusal{Version: 1, Remedy: engine.Remedy{Help: engine.Investigate, Incident: "log"}}), key, nil,
			"It or a newer version is reported as leaked (incident log). It was", "apikeys incident show log"},
		"leaked, in its overlap": {refused("FORBIDDEN_SOURCE", engine.Refusal{Version: 1, Remedy: engine.Remedy{Help: engine.HandOver, Incident: "log"}}), key, nil,
			"reported as leaked (incident log)", "apikeys handover acme"},
		"nothing left":       {engine.Identity{Code: "REVOKED", Version: 2, Remedy: helps(engine.Rotate), Decision: alice}, key, nil, "version 2, which was revoked (by userpass-alice", "vault read apikeys/history/acme"},
		"too old":            {engine.Identity{Code: "EXPIRED", Version: 2, Remedy: helps(engine.Rotate)}, key, nil, "If the client should still have access, ", "vault write -force apikeys/rotate/acme"},
		"an unknown address": {refused("FORBIDDEN_SOURCE", engine.Refusal{Version: 2, Remedy: helps(engine.Allow)}), key, nil, "The access log of its gateway has the address", "vault read apikeys/keys/acme"},
		"an unknown scope":   {refused("INSUFFICIENT_SCOPE", engine.Refusal{Version: 2, Remedy: helps(engine.Allow)}), key, nil, "a scope that the response to its client names", "vault read apikeys/keys/acme"},
		"cut off":            {engine.Identity{Code: "MALFORMED", Remedy: helps(engine.HandOver)}, key, nil, "has the id of acme and none of its secrets", "apikeys handover acme"},
		"older, cut off":     {engine.Identity{Code: "MALFORMED", Remedy: helps(engine.NoHelp)}, key, nil, "has the id of acme and none of its secrets", ""},
		"doubtful":           {well(func(id *engine.Identity) { id.Cause = engine.CauseDoubtful }), key, nil, "Ask the customer whether this was them", "vault read apikeys/history/acme"},
		// Commit 414e115a answers extend whoever has ended the version, and no attention.
		"older, ended by a person": {refused("RETIRED", engine.Refusal{Version: 1, Remedy: helps(engine.Extend), Decision: alice}), key, nil, "Use extend only if", "vault read apikeys/history/acme"},
		"older, not back yet": {well(nil), key, &engine.Rollover{Clients: engine.ClientsMissing, HelpVersion: 1, HelpDeadline: now.Add(-time.Hour), Remedy: helps(engine.Extend)},
			"Use extend only if", "vault read apikeys/history/acme"},
		// Commit 433cc90 answers no help, and no time since which refusals are known.
		"older, refused":     {engine.Identity{Code: "DISABLED"}, &off, nil, "It is unknown whether its client needs help", ""},
		"older, left behind": {engine.Identity{Code: "VALID", Current: 2, Refusals: map[string]engine.Refusal{"RETIRED": {Count: 1, Last: now}}}, key, nil, "was refused with RETIRED. It was refused once, at 2026-01-05 12:00. It is unknown whether its client needs help", ""},
		"older, well":        {engine.Identity{Code: "VALID", Current: 2}, key, nil, "is accepted with version 2. No refusal is known.", ""},
	} {
		tt.id.Name = "acme"
		a := &Advisor{Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
		all := a.Explain(t.Context(), &tt.id, tt.key, tt.rollover)
		if len(all) != 1 || !advicetest.Allowed(all[0].Command) || !strings.Contains(all[0].Text, tt.text) || !strings.Contains(all[0].Command, tt.command) || (tt.command == "") != (all[0].Command == "") {
			t.Errorf("%s: %+v, want %q and %q", name, all, tt.text, tt.command)
		}
	}
}

// TestOfALeakSomebodyMustHear checks that of two refusals with the same command, the one of a leaked key
// is named.
func TestOfALeakSomebodyMustHear(t *testing.T) {
	a := &Advisor{Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
	one := func(ago time.Duration) engine.Refusal {
		return engine.Refusal{Count: 1, Last: now.Add(-ago), Standing: new(true), Version: 1, Remedy: engine.Remedy{Help: engine.HandOver}}
	}
	id := &engine.Identity{Code: "VALID", Name: "acme", Remedy: engine.Remedy{Help: engine.NoHelp}, Refusals: map[string]engine.Refusal{"COMPROMISED": one(time.Hour), "REVOKED": one(0)}}
	if all := a.Explain(t.Context(), id, &engine.KeyDetail{Key: engine.Key{Name: "acme"}}, nil); len(all) != 1 || !strings.Contains(all[0].Text, "leaked") {
		t.Errorf("it says %+v", all)
	}
}

// TestTheOverlapIsThatOfThePastedVersion checks which of two old versions why names.
func TestTheOverlapIsThatOfThePastedVersion(t *testing.T) {
	a := &Advisor{Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
	k := &engine.KeyDetail{Versions: []engine.Version{
		{Number: 4, State: "active"}, {Number: 3, State: "retiring", Until: now.Add(20 * time.Hour)}, {Number: 2, State: "retiring", Until: now.Add(time.Minute)},
		{Number: 1, State: "retiring", Until: now.Add(-time.Minute)},
	}}
	for asked, want := range map[int]string{4: "version 2 is accepted until 2026-01-05 12:01", 3: "version 3 is accepted until 2026-01-06 08:00", 2: "version 2"} {
		if got, ok := a.Overlap(&engine.Identity{Version: asked}, k); !ok || !strings.Contains(got.Text, want) {
			t.Errorf("asked about version %d: %+v", asked, got)
		}
	}
}

// TestACommandIsSafeToPaste checks that a shell reads every name in a command as text.
func TestACommandIsSafeToPaste(t *testing.T) {
	t.Parallel()
	here, there := Commands{Mount: "apikeys"}, Commands{Mount: "team a/keys", Address: "https://vault.example.com:8200", Namespace: "ops"}
	for got, want := range map[string]string{
		here.Write("rotate/acme"):                             "vault write -force apikeys/rotate/acme",
		here.Write("keys/ops+1@acme.example", "enabled=true"): "vault write apikeys/keys/ops+1@acme.example enabled=true",
		here.Write("keys/a;b", "reason=it's $(over)"):         `vault write 'apikeys/keys/a;b' 'reason=it'\''s $(over)'`,
		here.Extend("acme", 1, 96*3600):                       "vault write apikeys/extend/acme version=1 overlap_period=96h",
		here.Extend("acme", 1, 9720):                          "vault write apikeys/extend/acme version=1 overlap_period=9720s",
		here.Read("verifiers/eu~1"):                           "vault read 'apikeys/verifiers/eu~1'",
		here.Apikeys("why", "a\nreboot\x1b"):                  "apikeys why 'a\uFFFDreboot\uFFFD'",
		here.Apikeys("why", ""):                               "apikeys why ''",
		there.Apikeys("why", "acme"):                          "apikeys why acme -address=https://vault.example.com:8200 -namespace=ops '-mount=team a/keys'",
		there.Write("rotate/acme"):                            "vault write -address=https://vault.example.com:8200 -namespace=ops -force 'team a/keys/rotate/acme'",
	} {
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// TestARolloverThatHasFailedIsUrgentNow checks that a failed rollover is urgent without a
// time by which somebody is needed, because its deadline is over.
func TestARolloverThatHasFailedIsUrgentNow(t *testing.T) {
	a := &Advisor{Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
	for health, clients := range map[string]string{"failed": engine.ClientsRefused, "at_risk": engine.ClientsLate} {
		for _, old := range []bool{false, true} { // an old engine answers no clients
			r := &engine.Rollover{Health: health, From: 1, To: 2, Deadline: now.Add(time.Hour), Clients: clients, HelpDeadline: now.Add(time.Hour)}
			if health == "failed" {
				r.Deadline = now.Add(-time.Hour)
				r.HelpDeadline = r.Deadline
			}
			want := Urgent
			if r.Attention = "now"; old {
				r.Clients, r.Attention, want = "", "", Soon
			}
			if f, needed := a.Rollover("acme", r); !needed || f.Urgency != want || f.By.IsZero() != (health == "failed") {
				t.Errorf("%s, an old engine %t: %+v", health, old, f)
			}
		}
	}
}

// TestWhatRefusesAClientSoonestStandsFirst checks the order of findings. A rollover that
// has only stalled also comes early if its deadline is near. What is over has no time by which
// somebody is needed.
func TestWhatRefusesAClientSoonestStandsFirst(t *testing.T) {
	a := &Advisor{Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
	var all []Finding
	for _, r := range []struct {
		name, clients, health string
		left                  time.Duration
	}{
		{"stalled for long", engine.ClientsLate, "stalled", 10 * 24 * time.Hour}, {"at risk tomorrow", engine.ClientsLate, "at_risk", 30 * time.Hour},
		{"at risk today", engine.ClientsLate, "at_risk", time.Hour}, {"stalled at the end", engine.ClientsLate, "stalled", time.Minute},
		{"refused", engine.ClientsRefused, "failed", -time.Minute},
	} {
		f, needed := a.Rollover(r.name, &engine.Rollover{Health: r.health, Clients: r.clients, HelpVersion: 1, HelpDeadline: now.Add(r.left), Remedy: engine.Remedy{Help: engine.HandOver, Attention: attentionIn(r.left)}})
		if !needed || f.By.IsZero() != (r.left < 0) || f.Command != a.Commands.Apikeys("handover", r.name) {
			t.Errorf("%s: %+v", r.name, f)
		}
		all = append(all, f)
	}
	var order []string
	for _, f := range a.inOrder(all) {
		order = append(order, f.Key)
	}
	if got, want := strings.Join(order, ", "), "refused, stalled at the end, at risk today, at risk tomorrow, stalled for long"; got != want {
		t.Errorf("the order is %s, want %s", got, want)
	}
	if f, needed := a.Rollover("all have changed", &engine.Rollover{Health: "failed", Clients: engine.ClientsSafe}); needed {
		t.Errorf("all have changed, and it says %+v", f)
	}
	f, needed := a.Rollover("leaked", &engine.Rollover{Clients: engine.ClientsLate, HelpVersion: 1, Remedy: engine.Remedy{Help: engine.HandOver, Incident: "log"}})
	if !needed || !strings.Contains(f.Text, "version 1, which has leaked or is older than one that has (incident log)") {
		t.Errorf("of a leaked version it says %+v", f)
	}
	f, needed = a.Rollover("older", &engine.Rollover{Health: "at_risk", From: 1, To: 2})
	if !needed || !strings.Contains(f.Text, "unknown whether its client needs help") || strings.Contains(f.Command, "extend") {
		t.Errorf("with an older engine it says %+v", f)
	}
}

// TestWhatIsGoodToKnowHidesNothing checks that a finding is no repeat of a less urgent one with its command.
func TestWhatIsGoodToKnowHidesNothing(t *testing.T) {
	t.Parallel()
	one := func(u Urgency) Finding {
		return Finding{Urgency: u, Key: "acme", Advice: Advice{Command: "apikeys handover acme"}}
	}
	if got := withoutRepeats([]Finding{one(Known), one(Known), one(Soon), one(Soon)}); len(got) != 2 || got[1].Urgency != Soon {
		t.Errorf("what is left is %+v", got)
	}
}

// attentionIn returns what the engine says of a version with late clients that ends after left.
func attentionIn(left time.Duration) string {
	if left < 24*time.Hour {
		return "now"
	}
	return "soon"
}
