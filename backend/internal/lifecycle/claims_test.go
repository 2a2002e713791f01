// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// unread returns a key of a role whose keys rotate daily and are not stored.
func unread(t *testing.T, change func(*role.Role)) (w *world, o *outbox, id string) {
	t.Helper()
	w, o = newWorld(t), &outbox{}
	w.tellTo(o)
	w.role("r", func(r *role.Role) {
		r.Retrievable = false
		if change != nil {
			change(r)
		}
	})
	return w, o, w.create(lifecycle.Spec{Name: "client"}).Key.ID
}

// handed copies the events of a key. It checks that the token of a version was handed to the
// outbox, and is not stored with the key.
func (w *world) handed(o *outbox, id string, version int) {
	w.t.Helper()
	must(w.t, w.keeper.CopyUnqueued(w.t.Context(), id))
	made, err := w.keeper.Store.Unseal(id, version, o.offered[version])
	if err != nil {
		w.t.Fatalf("version %d was offered %d bytes: %v", version, len(o.offered[version]), err)
	}
	v, _ := w.key(id).Version(version)
	if !v.Digest.Equal(token.Sum(made)) {
		w.t.Errorf("what was offered of version %d is another token", version)
	}
	w.issued = append(w.issued, made)
	if stored := w.stored(id); bytes.Contains(mustJSON(w.t, stored), mustJSON(w.t, o.offered[version])) {
		w.t.Errorf("version %d is still in the entry of its key", version)
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	raw, err := json.Marshal(v)
	must(t, err)
	return bytes.Trim(raw, `"`)
}

// TestWhatIsNotKeptIsHandedOverAndForgotten checks that each version of a key that is not
// stored is handed to the outbox once, and then removed from the key.
func TestWhatIsNotKeptIsHandedOverAndForgotten(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, nil)
	w.handed(o, id, 1)
	w.run(24*time.Hour+10*time.Minute, nil)
	w.expectStates(id, "1 retiring, 2 active")
	w.handed(o, id, 2)
	result := w.rotate(id, lifecycle.RotateOverrides{})
	if result.Token == "" {
		t.Error("a rotation by hand answers no key")
	}
	w.handed(o, id, 3)
}

// TestAHandoverStaysUntilItsEventIsCopied checks that a key that is still to be handed over
// survives any number of ticks, and more events than a key can keep.
func TestAHandoverStaysUntilItsEventIsCopied(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, nil)
	o.fails = errors.New("outbox is down")
	w.run(24*time.Hour+10*time.Minute, nil)
	for range 2 * keyring.UnqueuedLimit {
		w.emit(id, 2, "", "")
	}
	w.crash()
	w.tellTo(o)
	w.run(time.Hour, nil)
	o.fails = nil
	w.handed(o, id, 2)
}

// TestARotationWaitsUntilSomebodyCanClaimTheKey checks that a rotation that waits for this
// reason is reported once.
func TestARotationWaitsUntilSomebodyCanClaimTheKey(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, nil)
	o.nobody = "the webhook is disabled"
	w.run(5*24*time.Hour, nil)
	w.expectStates(id, "1 active")
	k := w.key(id)
	if n := events(k, keyring.EventRotationBlocked); n != 1 || !strings.Contains(k.Blocked, "no client could claim the new key: the webhook is disabled") {
		t.Errorf("%d events, blocked by %q", n, k.Blocked)
	}
	o.nobody = ""
	w.run(time.Hour, nil)
	w.expectStates(id, "1 retiring, 2 active")
	w.handed(o, id, 2)
	if k := w.key(id); k.Blocked != "" {
		t.Errorf("still blocked by %q", k.Blocked)
	}
}

// TestARotationWaitsWhereStorageDoesNotTellWhoCouldClaim checks that a rotation waits a
// minute if it is unknown whether somebody could claim the key. Everything else that is due
// still happens.
func TestARotationWaitsWhereStorageDoesNotTellWhoCouldClaim(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, func(r *role.Role) { r.OverlapPeriod, r.MaxOverlapPeriod = 24*time.Hour, 48*time.Hour })
	w.run(24*time.Hour+10*time.Minute, nil)
	w.expectStates(id, "1 retiring, 2 active")
	o.unsure = errors.New("storage is down")
	w.run(24*time.Hour, nil)
	w.expectStates(id, "1 retired, 2 active")
	w.expectEvents(id, keyring.EventRotationBlocked, 0)
	o.unsure = nil
	w.run(5*time.Minute, nil)
	w.expectStates(id, "1 retired, 2 retiring, 3 active")
}

// TestAVersionThatNobodyCouldClaimIsReplaced checks what happens if a version became active
// because the former one had ended, and nobody could claim it. Once somebody can, the next
// rotation does not wait for its schedule.
func TestAVersionThatNobodyCouldClaimIsReplaced(t *testing.T) {
	t.Parallel()
	for _, away := range []bool{false, true} {
		w, o, id := unread(t, func(r *role.Role) { r.ActivationDelay, r.VersionTTL = 2*time.Hour, 29*time.Hour })
		w.run(25*time.Hour, nil)
		w.expectStates(id, "1 active, 2 pending")
		if away {
			o.nobody = "the webhook is gone"
		}
		w.run(10*time.Hour, nil)
		o.nobody = ""
		w.expectStates(id, "1 retired, 2 active")
		if !away {
			w.run(4*time.Hour, nil)
			w.expectStates(id, "1 retired, 2 active") // and there is no additional rotation
			continue
		}
		if k := w.key(id); events(k, keyring.EventRotationBlocked) == 0 || !strings.Contains(k.Blocked, "the webhook is gone") {
			t.Errorf("it is blocked by %q", k.Blocked)
		}
		w.run(65*time.Minute, nil)
		w.expectStates(id, "1 retired, 2 active, 3 pending")
		w.run(2*time.Hour+time.Minute, nil)
		w.expectStates(id, "1 retired, 2 retired, 3 active")
		w.handed(o, id, 3)
		w.run(4*time.Hour, nil)
		w.expectStates(id, "1 retired, 2 retired, 3 active")
	}
}

// TestAVersionThatNobodyCouldClaimWaitsForNoWindow checks that this rotation does not wait
// for its window, either, because clients have no key.
func TestAVersionThatNobodyCouldClaimWaitsForNoWindow(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, func(r *role.Role) {
		r.RotationPeriod, r.RotationSchedule, r.RotationWindow = 0, "0 3 * * *", time.Hour
		r.ActivationDelay, r.VersionTTL = 2*time.Hour, 27*time.Hour
	})
	w.run(15*time.Hour+30*time.Minute, nil) // from noon
	w.expectStates(id, "1 active, 2 pending")
	o.nobody = "the webhook is gone"
	w.run(13*time.Hour, nil)
	w.expectStates(id, "1 retired, 2 active")
	o.nobody = ""
	w.run(65*time.Minute, nil)
	w.expectStates(id, "1 retired, 2 active, 3 pending")
	w.run(2*time.Hour+time.Minute, nil)
	w.expectStates(id, "1 retired, 2 retiring, 3 active")
	w.handed(o, id, 3)
}

// TestNoHandoverIsPlaintext checks that a key that is only stored to be handed over is used
// for nothing else. A rollback to it needs force, and a repeated request does not show it.
// Once its version has ended, it is removed.
func TestNoHandoverIsPlaintext(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, nil)
	o.fails = errors.New("outbox is down")
	overrides := lifecycle.RotateOverrides{RequestID: "once"}
	w.rotate(id, overrides)
	if v, _ := w.key(id).Version(2); len(v.SealedForClaim) == 0 || len(v.Sealed) != 0 {
		t.Fatal("version 2 is not to be handed over")
	}
	if again := w.rotate(id, overrides); again.Token != "" || again.Version != 2 {
		t.Error("a replay shows the key")
	}
	_, _, _, err := w.keeper.Update(t.Context(), id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		return k.Rollback(keyring.Cause{Now: now}, r.Policy(), keyring.RollbackOptions{Overlap: time.Hour})
	})
	if !errors.Is(err, keyring.ErrTokenGone) {
		t.Errorf("a rollback: %v", err)
	}
	w.revoke(id, keyring.RevokeOptions{Version: 1}, false)
	w.revoke(id, keyring.RevokeOptions{Version: 2, Compromised: true, Force: true}, false)
	if raw := mustJSON(t, w.stored(id)); bytes.Contains(raw, []byte(`"handover"`)) {
		t.Errorf("an ended version is still to be handed over: %s", raw)
	}
}

// TestNothingIsKeptForNobody checks that without a webhook, a rotation by hand answers the
// key and stores nothing. A job for the role is refused, because nobody would get its keys.
func TestNothingIsKeptForNobody(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, nil)
	o.nobody = "there is no webhook"
	if result := w.rotate(id, lifecycle.RotateOverrides{}); result.Token == "" {
		t.Error("a rotation by hand answers no key")
	}
	if v, _ := w.key(id).Version(2); len(v.SealedForClaim) != 0 || len(v.Sealed) != 0 {
		t.Error("the key is kept all the same")
	}
	var refusal *keyring.RuleError
	if _, _, err := w.keeper.RotateForJob(t.Context(), id, "job", byTest(), lifecycle.RotateOverrides{}); !errors.As(err, &refusal) || !errors.Is(err, keyring.ErrNobodyCanRead) {
		t.Errorf("a job: %v", err)
	}
	o.nobody = ""
	if done, _, err := w.keeper.RotateForJob(t.Context(), id, "job", byTest(), lifecycle.RotateOverrides{}); !done || err != nil {
		t.Errorf("a job: %v, %v", done, err)
	}
	w.handed(o, id, 3)
	// A leased key is answered to the holder of the lease.
	leased := w.create(lifecycle.Spec{Lease: &keyring.Lease{EntityID: "e"}, ExpireTime: w.clock.Now().Add(time.Hour)})
	if v, _ := leased.Key.Version(1); len(v.SealedForClaim) != 0 || leased.Token == "" {
		t.Error("a leased key is to be handed over")
	}
}

// TestARetrievableRoleAsksNobody checks that keys that are stored rotate without a question
// whether somebody could claim them.
func TestARetrievableRoleAsksNobody(t *testing.T) {
	t.Parallel()
	w, id := telling(t, &outbox{nobody: "there is no webhook", unsure: errors.New("must not be asked")})
	w.run(24*time.Hour+10*time.Minute, nil)
	w.expectStates(id, "1 retiring, 2 active")
	if v, _ := w.key(id).Version(2); len(v.SealedForClaim) != 0 || len(v.Sealed) == 0 {
		t.Error("the key is not kept")
	}
}

// TestAPromotionWaitsAMinuteWhereStorageDoesNotTellWhoCouldClaim checks that a pending version does not become
// active while nobody can claim it, or that is unknown. Only the former is reported as blocked, and waits an hour.
func TestAPromotionWaitsAMinuteWhereStorageDoesNotTellWhoCouldClaim(t *testing.T) {
	t.Parallel()
	for why, c := range map[string]struct {
		outbox outbox
		events int
		wait   time.Duration
	}{
		"webhooks cannot be read": {outbox{unsure: errors.New("storage is down")}, 0, 3 * time.Minute},
		"the webhook is gone":     {outbox{nobody: "the webhook is gone"}, 1, 65 * time.Minute},
	} {
		w, o, id := unread(t, func(r *role.Role) { r.ActivationDelay = 2 * time.Hour })
		w.run(25*time.Hour, nil)
		*o = c.outbox
		w.run(4*time.Hour, nil)
		w.expectStates(id, "1 active, 2 pending")
		w.expectEvents(id, keyring.EventRotationBlocked, c.events)
		if got := w.keeper.Unclaimable(t.Context(), w.key(id)); got != why || (w.key(id).Blocked == "") != (c.events == 0) || len(o.offered[2]) != 0 {
			t.Errorf("%s: unclaimable for %q, blocked by %q, %d bytes offered", why, got, w.key(id).Blocked, len(o.offered[2]))
		}
		*o = outbox{}
		w.run(c.wait, nil)
		w.handed(o, id, 2)
		w.run(30*time.Minute, nil)
		w.expectStates(id, "1 retiring, 2 active") // and there is no additional rotation
	}
}

// TestNothingBlocksWhatIsNotThere checks that a key no longer has a reason for being
// blocked once the version that waited has ended.
func TestNothingBlocksWhatIsNotThere(t *testing.T) {
	t.Parallel()
	w, o, id := unread(t, func(r *role.Role) { r.ActivationDelay = 2 * time.Hour })
	w.run(25*time.Hour, nil)
	o.nobody = "the webhook is gone"
	w.run(3*time.Hour, nil)
	if w.key(id).Blocked == "" {
		t.Fatal("nothing was put off")
	}
	w.revoke(id, keyring.RevokeOptions{Version: 2}, false)
	if k := w.key(id); k.Blocked != "" {
		t.Errorf("still blocked by %q", k.Blocked)
	}
}

// TestARoleThatComesToKeepKeysKeepsThePendingOne checks a role that stores its keys from
// now on. A pending version then waits for nobody, and becomes active with its plaintext.
func TestARoleThatComesToKeepKeysKeepsThePendingOne(t *testing.T) {
	t.Parallel()
	for name, promote := range map[string]func(w *world, id string){
		"by itself": func(w *world, _ string) { w.run(25*time.Hour, nil) },
		"revoke": func(w *world, id string) {
			result, changed, err := w.keeper.Revoke(w.t.Context(), id, keyring.RevokeOptions{Version: 1}, true, byTest())
			if err != nil || !changed || result.Token == "" || result.Version != 2 {
				w.t.Errorf("version %d, changed %t, a token of %d bytes: %v", result.Version, changed, len(result.Token), err)
			}
			w.note(result)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, o, id := unread(t, func(r *role.Role) { r.ActivationDelay = 2 * time.Hour })
			w.run(25*time.Hour, nil)
			w.expectStates(id, "1 active, 2 pending")
			o.nobody = "the webhook is gone"
			w.role("r", func(r *role.Role) { r.ActivationDelay = 2 * time.Hour })
			promote(w, id)
			k := w.key(id)
			v, _ := k.Version(2)
			if v.State == keyring.StatePending || events(k, keyring.EventRotationBlocked) != 0 {
				t.Errorf("versions are %s, with %d events", w.states(id), events(k, keyring.EventRotationBlocked))
			}
			w.checkServed(id)
			if _, changed, err := w.keeper.Revoke(t.Context(), id, keyring.RevokeOptions{Version: 1}, true, byTest()); err != nil || changed && name == "revoke" {
				t.Errorf("revoked again: changed %t, %v", changed, err)
			}
		})
	}
}

// TestARevocationThatDoesNothingKeepsNothing checks that revoking a version again does not
// write the key.
func TestARevocationThatDoesNothingKeepsNothing(t *testing.T) {
	t.Parallel()
	w, _, id := unread(t, func(r *role.Role) { r.ActivationDelay, r.OverlapPeriod = 2*time.Hour, time.Hour })
	w.run(27*time.Hour, nil)
	w.revoke(id, keyring.RevokeOptions{Version: 1}, false)
	w.run(22*time.Hour, nil)
	w.expectStates(id, "1 revoked, 2 active, 3 pending")
	w.role("r", func(r *role.Role) { r.ActivationDelay = 2 * time.Hour })
	if _, changed, err := w.keeper.Revoke(t.Context(), id, keyring.RevokeOptions{Version: 1}, true, byTest()); changed || err != nil {
		t.Errorf("changed %t, %v", changed, err)
	}
}
