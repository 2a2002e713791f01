// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// arrival is a message that a receiver got.
type arrival struct {
	header http.Header
	body   []byte
	kind   string
	data   object
}

// inbox is a receiver of webhooks.
type inbox struct {
	*httptest.Server
	mu     sync.Mutex
	status int
	got    []arrival
	more   chan struct{}
}

func newInbox(t tester) *inbox {
	t.Helper()
	b := &inbox{status: http.StatusNoContent, more: make(chan struct{}, 1)}
	b.Server = httptest.NewServer(http.HandlerFunc(b.serve))
	t.Cleanup(b.Close)
	return b
}

func (b *inbox) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	var message struct {
		Type string
		Data object
	}
	_ = json.Unmarshal(body, &message)
	b.mu.Lock()
	b.got = append(b.got, arrival{r.Header.Clone(), body, message.Type, message.Data})
	status := b.status
	b.mu.Unlock()
	w.WriteHeader(status)
	select {
	case b.more <- struct{}{}:
	default:
	}
}

// answers sets the status of later answers.
func (b *inbox) answers(status int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status = status
}

func (b *inbox) posts() []arrival {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.got)
}

// wait waits for the first message for which fits returns true.
func (b *inbox) wait(t *testing.T, what string, fits func(arrival) bool) arrival {
	t.Helper()
	limit := clock.System().After(20 * time.Second)
	for {
		for _, p := range b.posts() {
			if fits(p) {
				return p
			}
		}
		select {
		case <-b.more:
		case <-limit:
			t.Fatalf("%s did not come; %d messages did", what, len(b.posts()))
		}
	}
}

// code waits for the claim code of a version.
func (b *inbox) code(t *testing.T, version int) string {
	t.Helper()
	p := b.wait(t, fmt.Sprintf("the code of version %d", version), func(p arrival) bool {
		return p.data["claim_code"] != nil && p.data["version"] == float64(version)
	})
	return text(t, p.data["claim_code"])
}

// claimHook makes a webhook that delivers claims for role r to b.
func (m *mount) claimHook(b *inbox, fields object) {
	m.t.Helper()
	data := object{"url": b.URL, "allow_private": true, "deliver": "claim", "roles": "r", "events": "version.activated"}
	m.write("webhooks/claims", join2(data, fields))
}

// claimMount is mountWithAcme with a webhook that has delivered the claim of version 1.
func claimMount(t *testing.T, role object) (m *mount, b *inbox, v1 string) {
	t.Helper()
	m, b = newMount(t), newInbox(t)
	m.claimHook(b, nil)
	m.role(role)
	v1 = m.key("acme", nil)
	m.tell()
	m.delivered()
	return m, b, v1
}

// unkept returns the fields of a role whose keys rotate and are not stored.
func unkept() object {
	return object{"retrievable": false, "rotation_period": "1h", "overlap_period": "30m", "rollback_window": "2h"}
}

// wantNothingKept checks that no entry holds a key, encrypted or not.
func (m *mount) wantNothingKept(when string) {
	m.t.Helper()
	for path, value := range m.snapshot() {
		if strings.Contains(value, `"handover"`) || strings.Contains(value, `"sealed"`) {
			m.t.Errorf("%s %s keeps a key", when, path)
		}
	}
}

// eventually waits until something in the background has happened.
func eventually(t tester, what string, holds func() bool) {
	t.Helper()
	limit := clock.System().After(20 * time.Second)
	for !holds() {
		select {
		case <-limit:
			t.Fatalf("%s does not become so", what)
		case <-clock.System().After(time.Millisecond):
		}
	}
}

// delivered waits until the webhook named claims has nothing left to deliver, or is
// disabled. If the clock is moved during an attempt, the attempt times out.
func (m *mount) delivered() {
	m.t.Helper()
	eventually(m.t, "the outbox empty", m.nothingPending)
}

// deliveredWithin reports whether everything was delivered within d of real time. After a
// failure, deliveries wait for the test's clock.
func (m *mount) deliveredWithin(d time.Duration) bool {
	m.t.Helper()
	for limit := clock.System().After(d); !m.nothingPending(); {
		select {
		case <-limit:
			return false
		case <-clock.System().After(time.Millisecond):
		}
	}
	return true
}

func (m *mount) nothingPending() bool {
	for _, s := range m.engineNow().hooks.Statuses() {
		if s.Name == "claims" && s.Hook != nil && s.Hook.Enabled && s.Pending > 0 {
			return false
		}
	}
	return true
}

// passDelivering is pass, and waits for the deliveries in each minute.
func (m *mount) passDelivering(d time.Duration) {
	m.t.Helper()
	for m.delivered(); d >= time.Minute; d -= time.Minute {
		m.pass(time.Minute)
		m.delivered()
	}
}

// TestKeysThatAreNotKeptRotateByClaims follows keys that are not stored from the role to
// the redemption of their codes.
func TestKeysThatAreNotKeptRotateByClaims(t *testing.T) {
	t.Parallel()
	m, b, v1 := claimMount(t, unkept())
	wantValues(t, "the claim of version 1", m.write("claim", object{"code": b.code(t, 1)}), object{fieldAPIKey: v1})
	m.passDelivering(61 * time.Minute)
	code := b.code(t, 2)
	m.delivered()
	m.refused(http.StatusNotFound, logical.ReadOperation, "static-creds/acme", nil, "not stored")
	m.refused(badStatus, logical.UpdateOperation, "rollback/acme", nil, "force=true")
	if raw := m.snapshot()["key/"+m.keyID("acme")]; strings.Contains(raw, "handover") || strings.Contains(raw, "sealed") {
		t.Errorf("the key's entry still holds version 2")
	}
	claimed := m.write("claim", object{"code": code})
	v2 := text(t, claimed[fieldAPIKey])
	m.wantCodes("VALID VALID", v1, v2)
	wantValues(t, "the claim", claimed, object{fieldName: "acme", fieldVersion: 2})
	m.wantNothingKept("after the redemption")
	m.refused(badStatus, logical.UpdateOperation, "claim", object{"code": "claim_1_x"}, "code is not a claim")
	m.answers(badStatus, logical.UpdateOperation, "claim", object{"code": code})
	m.tell()
	history := toJSON(m.read("history/acme"))
	if strings.Count(history, "claim.redeemed") != 2 || strings.Count(history, "claim.reused") != 1 {
		t.Errorf("the history is %s", history)
	}
	// A rotation by hand answers the key, and there is a claim for it as well.
	v3 := m.rotate("acme", object{"request_id": "once"})
	wantValues(t, "a replay", m.write("rotate/acme", object{"request_id": "once"}), object{fieldAPIKey: nil})
	m.tell()
	wantValues(t, "the claim of version 3", m.write("claim", object{"code": b.code(t, 3)}), object{fieldAPIKey: v3})
	m.delivered()
	m.wantNothingKept("in the end")
}

// TestAWebhookThatComesBackHandsAKeyOverSoon checks that clients soon get a key once their
// webhook is back. While it was away, the only accepted version was promoted, and there was
// no code for it.
func TestAWebhookThatComesBackHandsAKeyOverSoon(t *testing.T) {
	t.Parallel()
	m, b, v1 := claimMount(t, object{"retrievable": false, "rotation_period": "10h", "overlap_period": "30m", "activation_delay": "20m", "version_ttl": "11h", "rollback_window": "2h"})
	for i := 0; m.states("acme") == "active" && i < 800; i++ {
		m.pass(time.Minute)
	}
	m.remove("webhooks/claims")
	m.pass(3 * time.Hour)
	m.wantStates("acme", "retired active")
	m.wantCodes("EXPIRED", v1)
	m.claimHook(b, nil)
	told := func() bool {
		return slices.ContainsFunc(b.posts(), func(p arrival) bool { return p.data["version"] == float64(3) })
	}
	for range 85 { // an hour, and the delay
		if !told() {
			m.passDelivering(time.Minute)
		}
	}
	v3 := text(t, m.write("claim", object{"code": b.code(t, 3)})[fieldAPIKey])
	m.wantCodes("VALID", v3)
}

// TestAReceiverThatIsBackGetsItsCodeSoon checks that a code that could not be delivered is tried
// again each minute.
func TestAReceiverThatIsBackGetsItsCodeSoon(t *testing.T) {
	t.Parallel()
	m, b, _ := claimMount(t, object{"overlap_period": "4s"})
	b.answers(http.StatusBadGateway)
	v2 := m.rotate("acme", nil)
	m.tell()
	b.code(t, 2)
	undelivered := func(hook any) {
		t.Helper()
		wantValues(t, "identify", m.write("identify", object{"name": "acme"}), object{"claim_webhook": hook})
	}
	eventually(t, "the failure", func() bool { return m.read("webhooks/claims")["failing_since"] != nil })
	undelivered("claims")
	for range 10 {
		tried := len(b.posts())
		m.pass(time.Minute)
		eventually(t, "another attempt in this minute", func() bool { return len(b.posts()) > tried })
	}
	b.answers(http.StatusNoContent)
	m.pass(time.Minute)
	m.delivered()
	undelivered(nil)
	posts := b.posts()
	code := text(t, posts[len(posts)-1].data["claim_code"])
	wantValues(t, "the code that came at last", m.write("claim", object{"code": code}), object{fieldAPIKey: v2})
}

// TestASecretOfAWebhookMayEndWithALineBreak checks that white space around a secret is ignored.
func TestASecretOfAWebhookMayEndWithALineBreak(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	secret := "whsec_" + strings.Repeat("QUJD", 8)
	m.claimHook(b, object{"secret": " " + secret + "\r\n"})
	m.write("webhooks/claims/test", nil)
	receiver, err := standardwebhooks.NewWebhook(secret)
	stopOn(t, err)
	if got := b.posts()[0]; receiver.VerifyIgnoringTimestamp(got.body, got.header) != nil {
		t.Error("the message is not signed with the secret")
	}
}

// TestWhatIsDoneWithACodeIsToldWhenStorageIsBack checks that a code works once even if its
// key cannot be written. The history gets its redemption, or the attempt to use it again,
// once storage works.
func TestWhatIsDoneWithACodeIsToldWhenStorageIsBack(t *testing.T) {
	t.Parallel()
	for _, redeemed := range []bool{false, true} {
		t.Run(fmt.Sprintf("redeemed before %t", redeemed), func(t *testing.T) {
			t.Parallel()
			memory := storetest.NewMemory()
			faulty := storetest.NewFaulty(memory)
			m, b := newMountOn(t, memory, faulty, clock.NewManual(epoch.Add(30*time.Second))), newInbox(t)
			m.claimHook(b, nil)
			m.role(nil)
			m.key("acme", nil)
			m.tell()
			m.delivered()
			code := object{"code": b.code(t, 1)}
			event, want := "claim.redeemed", http.StatusOK
			if redeemed {
				m.write("claim", code)
				event, want = "claim.reused", badStatus
			}
			told := func() int { m.tell(); return strings.Count(toJSON(m.read("history/acme")), event) }
			faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.String(), "put key/") }})
			m.answers(want, logical.UpdateOperation, "claim", code)
			if err := m.engineNow().endClaims(t.Context()); err != nil {
				t.Errorf("before its minute is over a claim is swept: %v", err)
			}
			faulty.Heal()
			if n := told(); n != 0 {
				t.Errorf("%s is told %d times", event, n)
			}
			if redeemed {
				for range 3 {
					m.request(logical.UpdateOperation, "claim", code)
				}
			}
			for range 3 {
				m.pass(time.Minute)
				m.flush()
			}
			if n := told(); n != 1 {
				t.Errorf("%s is told %d times, want once", event, n)
			}
			if left := memory.Paths("claimend/"); len(left) > 0 {
				t.Errorf("what is filed of the claim stays: %v", left)
			}
			for path, value := range m.snapshot() {
				if strings.Contains(value, `"untold"`) {
					t.Errorf("%s is still to be told", path)
				}
			}
		})
	}
}

// TestAClaimThatNobodyRedeemsTakesItsKeyAlong checks that a key that is stored only in a
// claim is removed with it at the end of the overlap.
func TestAClaimThatNobodyRedeemsTakesItsKeyAlong(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	m.claimHook(b, nil)
	m.role(unkept())
	m.key("acme", nil)
	m.rotate("acme", nil)
	m.tell()
	code := b.code(t, 2)
	m.delivered()
	m.flush()
	m.passDelivering(29 * time.Minute)
	m.flush()
	m = m.reopen()
	m.passDelivering(2 * time.Minute)
	m.flush()
	m.answers(badStatus, logical.UpdateOperation, "claim", object{"code": code})
	m.clock.Advance(24 * time.Hour) // version 1 has superseded none, so its claim lives for a day
	m.flush()
	m.wantNothingKept("after the end")
}

// TestARoleWhoseKeysNobodyCouldGetIsRefused checks that a role cannot rotate keys which
// nobody could read or claim. If that becomes so later, the role can still be changed.
func TestARoleWhoseKeysNobodyCouldGetIsRefused(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	refused := func() {
		t.Helper()
		m.refused(badStatus, logical.UpdateOperation, "roles/r", unkept(), "retrievable=false", "deliver=claim", "version.activated", `"r"`,
			"retrievable=true or disable_automated_rotation=true")
	}
	refused()
	m.claimHook(b, object{"deliver": "event"})
	refused()
	m.claimHook(b, object{"roles": "other"})
	refused()
	m.claimHook(b, object{"events": "key.*"})
	refused()
	m.claimHook(b, object{"enabled": false})
	refused()
	m.claimHook(b, object{"enabled": true, "keys": "acme"})
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "roles/r", unkept()), "keys or metadata")
	m.claimHook(b, object{"keys": []any{}})
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "roles/r", unkept()))
	m.remove("webhooks/claims")
	m.wantOnlyWarnings(m.request(logical.PatchOperation, "roles/r", object{"scopes": "read"}), "wait until one is")
	m.patch("roles/r", object{"disable_automated_rotation": true})
	m.refused(badStatus, logical.PatchOperation, "roles/r", object{"disable_automated_rotation": false}, "deliver=claim")
}

// TestAPromotionOfWhatNobodyCanClaimWarns checks that promoting a version which nobody
// could claim gives a warning. If the role stores its keys by now, static-creds has it, and
// there is no warning.
func TestAPromotionOfWhatNobodyCanClaimWarns(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{false, true} {
		t.Run(fmt.Sprintf("kept %t", kept), func(t *testing.T) {
			t.Parallel()
			m, b, _ := claimMount(t, join2(unkept(), object{"activation_delay": "10m"}))
			m.passDelivering(65 * time.Minute)
			if kept {
				m.patch("roles/r", object{"retrievable": true})
			}
			m.write("webhooks/other", object{"url": b.URL, "allow_private": true})
			m.remove("webhooks/claims")
			a := m.answers(http.StatusOK, logical.UpdateOperation, "promote/acme", nil)
			wantValues(t, "promote", a.data, object{fieldVersion: 2})
			if warned := strings.Contains(strings.Join(a.warnings, "\n"), "no client can claim"); warned == kept {
				t.Errorf("warned %t: %q", warned, a.warnings)
			}
			if got := m.request(logical.ReadOperation, "static-creds/acme", nil); (got.status == http.StatusOK) != kept {
				t.Errorf("static-creds: %s", got)
			}
		})
	}
}

// TestARotationWaitsForItsWebhook checks that a key keeps its old version, and says why,
// while nobody could claim the new one.
func TestARotationWaitsForItsWebhook(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		away, back func(m *mount, b *inbox)
		why        string
	}{
		"disabled": {
			func(m *mount, _ *inbox) { m.patch("webhooks/claims", object{"enabled": false}) },
			func(m *mount, _ *inbox) { m.patch("webhooks/claims", object{"enabled": true}) },
			`webhook \"claims\" is disabled`,
		},
		"deleted": {
			func(m *mount, _ *inbox) { m.remove("webhooks/claims") },
			func(m *mount, b *inbox) { m.claimHook(b, nil) },
			"no enabled webhook with deliver=claim",
		},
		"of other keys": {
			func(m *mount, b *inbox) { m.claimHook(b, object{"keys": "other"}) },
			func(m *mount, b *inbox) { m.claimHook(b, object{"keys": []any{}}) },
			"no enabled webhook with deliver=claim",
		},
		"gone by 410": {
			func(m *mount, b *inbox) {
				b.answers(http.StatusGone)
				m.rotate("acme", object{"overlap_period": 0})
				m.tell()
				eventually(m.t, "the webhook disabled", func() bool { return m.read("webhooks/claims")["enabled"] == false })
			},
			func(m *mount, b *inbox) {
				b.answers(http.StatusNoContent)
				m.patch("webhooks/claims", object{"enabled": true})
			},
			`webhook \"claims\" is disabled`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, b, _ := claimMount(t, unkept())
			c.away(m, b)
			version := m.current("acme")
			m.passDelivering(3 * time.Hour)
			m.wantCurrent("without the webhook", "acme", version)
			if history := toJSON(m.read("history/acme")); strings.Count(history, "rotation.blocked") != 1 || !strings.Contains(history, strings.ReplaceAll(c.why, `\"`, `\\\"`)) && !strings.Contains(history, c.why) {
				t.Errorf("the history is %s", history)
			}
			c.back(m, b)
			m.passDelivering(61 * time.Minute)
			m.wantCodes("VALID", text(t, m.write("claim", object{"code": b.code(t, version+1)})[fieldAPIKey]))
		})
	}
}

// TestNoCrashLosesAKeyThatIsNotKept lets the process crash, or a single access to storage
// fail, at each point between the rotation and the delivery. After that the code must still
// arrive, and give the active key once. Nothing of the key stays in storage.
func TestNoCrashLosesAKeyThatIsNotKept(t *testing.T) {
	t.Parallel()
	base, _, v1 := claimMount(t, unkept())
	base.Cleanup(t.Context())
	for fault := range storetest.AtEach(slices.Concat(storetest.Crashes, storetest.Failures)...) {
		crashWhileHandingOver(t, base.memory.Clone(), v1, fault)
	}
}

func crashWhileHandingOver(t *testing.T, memory *storetest.Memory, v1 string, fault storetest.Fault) {
	t.Helper()
	b := newInbox(t)
	defer b.Close()
	faulty := storetest.NewFaulty(memory)
	m := newMountOn(t, memory, faulty, clock.NewManual(epoch.Add(50*time.Minute)))
	m.secret(v1)
	m.patch("webhooks/claims", object{"url": b.URL, "deliver": "claim", "allow_private": true})
	m.clock.Advance(12 * time.Minute)
	faulty.Inject(fault)
	_, _ = m.engineNow().ticker.Tick(t.Context())
	_ = m.engineNow().tellOnce(t.Context())
	eventually(t, "the delivery, or its failure", func() bool {
		return faulty.Failed() > 0 || len(memory.Paths("outbox/")) == 0 && len(b.posts()) > 0
	})
	if fault.Rest {
		m = m.crash()
		memory = m.memory
	} else {
		faulty.Heal()
	}
	m.wantCodes("VALID", v1)
	for range 12 { // what has failed is tried again after a while
		m.pass(time.Minute)
		m.flush()
		if m.deliveredWithin(time.Second) {
			break
		}
	}
	m.passDelivering(4 * time.Minute)
	m.flush()
	m.wantStates("acme", "retiring active")
	claimed := m.write("claim", object{"code": b.code(t, 2)})
	m.wantCodes("VALID VALID", v1, text(t, claimed[fieldAPIKey]))
	m.delivered()
	for path, value := range m.snapshot() {
		// The claim of version 1 has not been redeemed.
		if strings.Contains(value, `"handover"`) || strings.Contains(value, `"sealed"`) && !strings.Contains(value, `"version":1`) {
			t.Errorf("%+v: %s keeps a key", fault, path)
		}
	}
	m.tell()
	m.delivered()
	m.clock.Advance(claim.Life + time.Minute)
	m.flush()
	m.wantNothingKept(fmt.Sprintf("%+v: in the end", fault))
	if left := append(memory.Paths("outbox/"), memory.Paths("claimend/")...); len(left) > 0 {
		t.Errorf("%+v: left are %q", fault, left)
	}
	m.Cleanup(t.Context())
}

// TestTheLastWebhookThatHandsKeysOverIsMissed checks that there is a warning if a change
// leaves roles without a webhook that hands over their keys.
func TestTheLastWebhookThatHandsKeysOverIsMissed(t *testing.T) {
	t.Parallel()
	const path = "webhooks/claims"
	hook := object{"url": "https://example.com/in", "deliver": "claim", "roles": "r*"}
	for _, loss := range []logical.Request{
		{Operation: logical.DeleteOperation},
		{Operation: logical.PatchOperation, Data: object{"enabled": false}},
		{Operation: logical.UpdateOperation, Data: join2(hook, object{"roles": "other"})},
		{Operation: logical.PatchOperation, Data: object{"deliver": "event"}},
	} {
		m := newMount(t)
		m.write(path, hook)
		m.write("webhooks/also", hook)
		m.write("roles/r1", unkept())
		m.write("roles/r2", object{})
		m.wantOnlyWarnings(m.request(loss.Operation, path, loss.Data)) // another one is left
		m.request(logical.DeleteOperation, path, nil)
		m.write(path, hook)
		m.request(logical.DeleteOperation, "webhooks/also", nil)
		m.wantOnlyWarnings(m.request(loss.Operation, path, loss.Data), "the roles r1: ")
	}
}

// TestACodeOfAVersionThatIsForgottenHandsOutNothing checks that a code is refused once the
// key has dropped its version, even if the claim still has the key.
func TestACodeOfAVersionThatIsForgottenHandsOutNothing(t *testing.T) {
	t.Parallel()
	m, b, _ := claimMount(t, object{"retrievable": false, "overlap_period": 0, "rollback_window": 0, "max_accepted_versions": 2, "max_versions": 2})
	code := object{"code": b.code(t, 1)}
	m.rotate("acme", nil)
	m.rotate("acme", nil)
	m.wantStates("acme", "retired active")
	m.tell()
	m.delivered()
	m.refused(badStatus, logical.UpdateOperation, "claim", code, "code is not a claim")
}

// TestACodeOfADisabledKeyIsGoodWithAWarning checks that a code of a disabled key is
// answered like static-creds: with the key and a warning.
func TestACodeOfADisabledKeyIsGoodWithAWarning(t *testing.T) {
	t.Parallel()
	m, b, v1 := claimMount(t, nil)
	m.patch("keys/acme", object{"enabled": false})
	for what, a := range map[string]*answer{"a code": m.claimed(b.code(t, 1)), "static-creds": m.request(logical.ReadOperation, "static-creds/acme", nil)} {
		wantValues(t, what, a.data, object{fieldAPIKey: v1})
		m.wantWarning(a, "disabled")
	}
}

// TestACodeLivesForTheOverlapThatBeganWithIt checks that a code is valid as long as the
// overlap of the version that it replaces, even if the overlap of an older version is
// longer.
func TestACodeLivesForTheOverlapThatBeganWithIt(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	m.claimHook(b, nil)
	m.role(nil)
	m.key("acme", nil)
	m.rotate("acme", object{"overlap_period": "1h"})
	m.patch("roles/r", object{"overlap_period": "1h"})
	m.write("rollback/acme", nil)
	m.write("extend/acme", object{"version": 2, "overlap_period": "12h"})
	m.rotate("acme", nil)
	m.tell()
	m.clock.Advance(300 * time.Millisecond) // messages have whole seconds
	m.write("rollback/acme", object{"version": 1})
	m.wantStates("acme", "active retiring retiring")
	m.tell()
	m.delivered()
	posts := b.posts()
	wantValues(t, "the last code", posts[len(posts)-1].data, object{"version": 1, "claim_expires": clock.Stamp(epoch.Add(time.Hour))})
}

// TestALeapOfTheClockTakesNoClaimAlong checks that the only copy of a key is not removed
// after a jump of the clock, until it is known which time is right.
func TestALeapOfTheClockTakesNoClaimAlong(t *testing.T) {
	t.Parallel()
	for name, tick := range map[string]func(m *mount) error{
		"tick":  func(m *mount) error { return m.engineNow().tick(m.t.Context()) },
		"sweep": func(m *mount) error { m.sweep(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, b, _ := claimMount(t, unkept())
			m.passDelivering(61 * time.Minute)
			code := b.code(t, 2)
			m.delivered()
			m.clock.Jump(26 * time.Hour)
			stopOn(t, tick(m))
			m.clock.Jump(-26 * time.Hour)
			m.wantCodes("VALID", text(t, m.write("claim", object{"code": code})[fieldAPIKey]))
		})
	}
}
