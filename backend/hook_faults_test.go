// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// whatFailsWithHooks are ways in which storage can fail for one webhook, or for all, while
// keys can still be written.
var whatFailsWithHooks = map[string]func(storetest.Op) bool{
	"the entry of one":     func(op storetest.Op) bool { return op.Path == "webhook/bad" },
	"the outbox of one":    func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "outbox/bad/") },
	"writes to the outbox": func(op storetest.Op) bool { return op.Kind.Write() && strings.HasPrefix(op.Path, "outbox/bad/") },
	"all entries":          func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "webhook/") },
	"all outboxes":         func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "outbox/") },
	"everything about telling": func(op storetest.Op) bool {
		return strings.HasPrefix(op.Path, "webhook/") || strings.HasPrefix(op.Path, "outbox/")
	},
}

// TestAFailingHookHoldsNoKeyUp checks that keys rotate and retire on time although their
// events cannot be copied. The other webhook gets its events if storage allows it, and in
// the end both have all of them.
func TestAFailingHookHoldsNoKeyUp(t *testing.T) {
	t.Parallel()
	for name, fails := range whatFailsWithHooks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, faulty := faultyMount(t)
			for _, hook := range []string{"bad", "good"} {
				// Nobody listens at this address, so the events stay in the outbox.
				m.write("webhooks/"+hook, object{"url": "http://127.0.0.1:1/", "allow_private": true})
			}
			m.role(object{"overlap_period": "10m", "rotation_period": "1h", "rollback_window": 0, "reminders": []any{}, "notify_before": 0})
			v1 := m.key("globex", nil)
			id := m.keyID("globex")
			m = m.reopen() // webhooks are read while storage fails
			faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: fails})
			m.passUntold(61 * time.Minute)
			m.wantStates("globex", "retiring active")
			m.wantCodes("VALID", v1)
			m.passUntold(10 * time.Minute)
			m.wantStates("globex", "retired active")
			m.passUntold(50 * time.Minute)
			m.wantStates("globex", "retired retiring active")
			if strings.Contains(name, "one") && len(m.memory.Paths("outbox/good/")) == 0 {
				t.Error("the other webhook was told nothing")
			}
			faulty.Heal()
			m.pass(2 * time.Hour)
			m.flush()
			m.pass(2 * time.Hour)
			k, err := m.engineNow().store.Key(t.Context(), id)
			if err != nil || len(k.Unqueued) != 0 {
				t.Fatalf("%d events are owed, %v", len(k.Unqueued), err)
			}
			var want []string
			for seq := range k.EventSeq {
				want = append(want, fmt.Sprintf("%s.%020d", id, seq+1))
			}
			for _, hook := range []string{"bad", "good"} {
				var got []string
				for _, path := range m.memory.Paths("outbox/" + hook + "/") {
					got = append(got, strings.TrimPrefix(path, "outbox/"+hook+"/"))
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s was told %d events, want %d: %v", hook, len(got), len(want), got)
				}
			}
		})
	}
}

// passUntold is pass, but events may fail to be copied.
func (m *mount) passUntold(d time.Duration) {
	m.t.Helper()
	for ; d >= time.Minute; d -= time.Minute {
		m.clock.Advance(time.Minute)
		if _, err := m.engineNow().ticker.Tick(m.t.Context()); err != nil {
			m.t.Fatalf("tick: %v", err)
		}
		_ = m.engineNow().tellOnce(m.t.Context())
	}
}

// TestASecretThatNobodyWasAnsweredIsMadeAgain checks that a webhook whose creation was
// answered with an error can be made again. Whoever repeats the request gets the secret
// that signs.
func TestASecretThatNobodyWasAnsweredIsMadeAgain(t *testing.T) {
	t.Parallel()
	for _, applied := range []bool{false, true} {
		for _, looked := range []bool{false, true} {
			t.Run(fmt.Sprintf("applied %t, looked at %t", applied, looked), func(t *testing.T) {
				t.Parallel()
				m, faulty := faultyMount(t)
				hook := object{"url": "https://example.com/"}
				fails := func() {
					t.Helper()
					faulty.Inject(storetest.Fault{At: 1, Applied: applied, Only: puts("webhook/ops")})
					if a := m.request(logical.UpdateOperation, "webhooks/ops", hook); a.status != http.StatusInternalServerError || a.data[fieldSecret] != nil {
						t.Fatalf("%s", a)
					}
				}
				fails()
				if looked {
					m.request(logical.ReadOperation, "webhooks/ops", nil)
				}
				fails()
				a := m.answers(http.StatusOK, logical.UpdateOperation, "webhooks/ops", hook)
				h, err := m.engineNow().hooks.Hook(t.Context(), "ops")
				if err != nil || len(h.Secrets) != 1 || h.Secrets[0].Value != text(t, a.data[fieldSecret]) {
					t.Errorf("%d secrets sign, %v", len(h.Secrets), err)
				}
				m.answers(http.StatusNoContent, logical.UpdateOperation, "webhooks/ops", hook)
				// If a later change fails, the secret is not replaced.
				fails()
				m.answers(http.StatusNoContent, logical.UpdateOperation, "webhooks/ops", hook)
			})
		}
	}
}

// TestAHookThatCannotBeReadIsShownAsSuch checks that a webhook that cannot be read gives a
// clear error. It can be deleted, but not changed, and does not count as missing.
func TestAHookThatCannotBeReadIsShownAsSuch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ stored, says string }{
		"damaged": {`{"schema":1,"secrets":"whsec_`, "delete it and make it again"},
		"newer":   {`{"schema":99}`, "run the newer plugin"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.write("webhooks/ops", object{"url": "https://example.com/"})
			m.put("webhook/ops", []byte(c.stored))
			m = m.reopen()
			wantEqual(t, "listed", m.list("webhooks", nil), []string{"ops"})
			for _, op := range []logical.Operation{logical.ReadOperation, logical.PatchOperation} {
				a := m.request(op, "webhooks/ops", object{"enabled": false})
				if a.status != 500 || !strings.Contains(a.errText, c.says) || strings.Contains(a.errText, "whsec_") {
					t.Errorf("%s: %s", op, a)
				}
			}
			m.remove("webhooks/ops")
			m.write("webhooks/ops", object{"url": "https://example.com/"})
		})
	}
}

// TestWhatCouldNotBeToldIsToldOnceStorageIsBack checks that events which could not be
// copied are copied once storage works again, without a tick of their key and without new
// events.
func TestWhatCouldNotBeToldIsToldOnceStorageIsBack(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.write("webhooks/w", object{"url": "http://127.0.0.1:1/", "allow_private": true}) // nobody listens there
	m.role(object{"overlap_period": "1h", "reminders": []any{}})
	m.key("acme", nil)
	m.tell()
	told := len(m.memory.Paths("outbox/w/"))
	faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: whatFailsWithHooks["all outboxes"]})
	m.rotate("acme", nil)
	if err := m.engineNow().tellOnce(t.Context()); err == nil && len(m.memory.Paths("outbox/w/")) > told {
		t.Fatal("storage took what it was to refuse")
	}
	faulty.Heal()
	m.tell()
	if now := len(m.memory.Paths("outbox/w/")); now <= told {
		t.Errorf("%d events wait for delivery, and %d did before the rotation", now, told)
	}
}
