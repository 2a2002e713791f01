// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// change is a request that changes something and makes no version.
type change struct {
	prepare func(w *cutWorld)
	path    string
	data    object
	// versions are the states of acme's versions afterwards, empty if they do not matter.
	versions string
}

// openIncident sets up an incident about which nothing was decided.
func openIncident(w *cutWorld) {
	acme()(w)
	w.write("incidents/leak", object{fieldKeys: "acme", fieldMode: "decide"})
}

// busyIncident sets up an incident that is about more keys than are done at once.
func busyIncident(w *cutWorld) {
	acme()(w)
	for i := range 100 {
		w.key(fmt.Sprintf("more-%d", i), nil)
	}
	w.write("incidents/leak", object{fieldRole: "r", fieldMode: "replace"})
}

func changes() map[string]change {
	waits := object{"activation_delay": "30m"}
	return map[string]change{
		"rollback":                     {acme(nil, nil), "rollback/acme", nil, "retiring active retiring"},
		"rollback, and revoke newer":   {acme(nil, nil), "rollback/acme", object{fieldRevokeNewer: true}, "retiring active revoked"},
		"rollback to a version":        {acme(nil, nil), "rollback/acme", object{fieldVersion: 1}, "active retiring retiring"},
		"promote":                      {acme(waits), "promote/acme", nil, "retiring active"},
		"promote a version":            {acme(waits), "promote/acme", object{fieldVersion: 2}, "retiring active"},
		"extend":                       {acme(nil), "extend/acme", nil, "retiring active"},
		"extend for as long as it may": {acme(nil), "extend/acme", object{fieldOverlapPeriod: "11h50m"}, "retiring active"},
		"retire":                       {acme(nil), "retire/acme", object{fieldForce: true}, "retired active"},
		"retire a version":             {acme(nil, nil), "retire/acme", object{fieldVersion: 1, fieldForce: true}, "retired retiring active"},
		"revoke a version":             {acme(nil), "revoke/acme", object{fieldVersion: 1}, "revoked active"},
		"revoke all":                   {acme(nil), "revoke/acme", object{fieldAll: true, fieldForce: true}, "revoked revoked"},
		"change a key":                 {acme(), "keys/acme", object{fieldEnabled: false, fieldReason: "not paid"}, "active"},
		"note something":               {openIncident, "incidents/leak", object{fieldAction: actionNote, fieldReason: "it was a test"}, "active"},
		"close an incident":            {openIncident, "incidents/leak", object{fieldAction: actionClose, fieldReason: "it was a test"}, "active"},
		"pause an incident":            {busyIncident, "incidents/leak", object{fieldAction: actionPause}, ""},
		"resume an incident": {then(busyIncident, must(post("incidents/leak", object{fieldAction: actionPause}))), "incidents/leak",
			object{fieldAction: actionResume}, "compromised active"},
	}
}

// TestARepeatedChangeIsMadeOnce lets the process die before and after each write of a request.
// If the request is repeated, what it changes must have changed once, and the answer must be the
// one that the first request would have got.
func TestARepeatedChangeIsMadeOnce(t *testing.T) {
	t.Parallel()
	const id = "5f0c9a52-7d1e-4b1a-9f56-0a1b2c3d4e5f"
	for name, sc := range changes() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := newCutWorld(t)
			sc.prepare(base)
			send := func(w *cutWorld) *answer {
				w.requestID = id
				defer func() { w.requestID = "" }()
				return w.request(logical.UpdateOperation, sc.path, sc.data)
			}
			once := base.branch(t)
			want := send(once).String()
			history := toJSON(once.read("history/acme"))
			for fault := range storetest.AtEach(lostWrites...) {
				w := base.branch(t)
				w.faulty.Inject(fault)
				send(w) // nobody gets the answer
				w.faulty.Heal()
				w.restart()
				if got := send(w).String(); got != want {
					t.Errorf("%s: the repetition is answered\n%s\nwant\n%s", fault, got, want)
				}
				if got := w.states("acme"); got != sc.versions && sc.versions != "" {
					t.Errorf("%s: the versions are %s, want %s", fault, got, sc.versions)
				}
				if got := toJSON(w.read("history/acme")); got != history {
					t.Errorf("%s: the history is\n%s\nwant\n%s", fault, got, history)
				}
			}
		})
	}
}

// TestARepeatedRequestForAWebhookIsAnsweredItsSecret checks that a webhook's secret is not lost
// with the answer to the request that has made it, and that no other request gets it.
func TestARepeatedRequestForAWebhookIsAnsweredItsSecret(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.requestID = "first"
	hook := object{fieldURL: "https://example.com/"}
	made := m.write("webhooks/ops", hook)[fieldSecret]
	m = m.reopen()
	if m.requestID = "first"; made == nil || !same(m.write("webhooks/ops", hook)[fieldSecret], made) {
		t.Error("the repetition is not answered the secret")
	}
	if m.requestID = "another"; m.write("webhooks/ops", hook)[fieldSecret] != nil {
		t.Error("another request is answered the secret")
	}
}

// TestARepeatedCreationOfAKeyThatExistsIsAChange checks a request that was to create a key, and has
// changed it, because somebody else had just created it. Its repetition is answered alike.
func TestARepeatedCreationOfAKeyThatExistsIsAChange(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	for range 2 {
		m = m.reopen()
		m.requestID = "late"
		req := m.newRequest(logical.CreateOperation, "keys/acme", object{fieldRole: "r", fieldEnabled: false})
		resp, err := m.HandleRequest(t.Context(), req)
		wantAnswer(t, "the answer", m.answer(req, resp, err), http.StatusNoContent)
	}
}

// TestARevocationIsRepeatedAfterAnUpgrade checks the answer if the process died in an upgrade: the
// former version did not store which versions a request had ended.
func TestARevocationIsRepeatedAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.requestID = "cut off"
	revoke := object{fieldVersion: 1, fieldRotate: true}
	want := m.write("revoke/acme", revoke)["revoked"]
	path := "key/" + m.keyID("acme")
	stored := m.snapshot()[path]
	wantMention(t, "the stored request", stored, `"retired":[1]`)
	m.put(path, []byte(strings.Replace(stored, `"retired":[1]`, `"retired":null`, 1)))
	m = m.reopen()
	m.requestID = "cut off"
	if got := m.write("revoke/acme", revoke)["revoked"]; got == nil || !same(got, want) {
		t.Errorf("the repetition is answered %v, want %v", got, want)
	}
}
