// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// theKey is an encrypted key that is stored only in claims.
var theKey = claim.Sealed("the encrypted key, and no other")

// handover is an event whose claim hands theKey over.
func handover(key string, overlap time.Duration) Event {
	e := event(key, 1)
	e.Claim = &claim.Offer{Version: 2, Overlap: overlap, Sealed: theKey}
	return e
}

// holds returns the paths of the entries that hold theKey.
func (r *rig) holds() (paths []string) {
	r.t.Helper()
	text := []byte(base64.StdEncoding.EncodeToString(theKey))
	for _, path := range r.memory.Paths("") {
		entry, err := r.memory.Get(r.t.Context(), path)
		must(r.t, err)
		if entry != nil && bytes.Contains(entry.Value, text) {
			paths = append(paths, path)
		}
	}
	return paths
}

func codeIn(q request) string {
	code, _ := q.message.Data["claim_code"].(string)
	return code
}

func claimer(h *Hook) { h.Deliver = DeliverClaim }

// TestAKeyThatIsKeptNowhereIsHandedOverOnce checks that only a webhook that delivers claims
// gets a key that is not stored elsewhere, and that its redemption removes it from storage.
func TestAKeyThatIsKeptNowhereIsHandedOverOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	plain, claims := newReceiver(t, r.clock, nil), newReceiver(t, r.clock, nil)
	r.hook("plain", plain.URL, func(h *Hook) { h.Enabled = false }) // disabled, so that its outbox can be checked
	r.hook("claims", claims.URL, claimer)
	r.enqueue(handover("k1", time.Hour))
	r.quiet()
	if held := r.holds(); len(held) != 1 || !strings.HasPrefix(held[0], "claim/") {
		t.Errorf("the key is in %v", held)
	}
	code := codeIn(claims.requests()[0])
	if bytes.Contains(claims.requests()[0].body, []byte("sealed")) {
		t.Error("the key is in the message")
	}
	if c, err := r.redeem.Peek(t.Context(), code, ""); err != nil || !bytes.Equal(c.Sealed, theKey) || len(r.holds()) != 1 {
		t.Errorf("peeked at %+v, %v", c, err)
	}
	if c, err := r.redeem.Redeem(t.Context(), code, "", 0); err != nil || !bytes.Equal(c.Sealed, theKey) {
		t.Errorf("redeemed %+v, %v", c, err)
	}
	equal(t, "the redeemed key is in %s", fmt.Sprint(r.holds()), "[]")
	if c, err := r.redeem.Redeem(t.Context(), code, "", 0); !errors.Is(err, claim.ErrReused) || len(c.Sealed) != 0 {
		t.Errorf("redeemed again: %+v, %v", c, err)
	}
	if text := fmt.Sprintf("%v %+v %#v", handover("k", 0).Claim, claim.Grant{Sealed: theKey}, claim.Grant{Sealed: theKey}); strings.Contains(text, "encrypted") {
		t.Errorf("it is printed: %s", text)
	}
}

// TestAKeyThatIsDeliveredLateCanBeClaimed checks that a key can still be claimed if its
// first codes never arrived, and their claim has ended.
func TestAKeyThatIsDeliveredLateCanBeClaimed(t *testing.T) {
	t.Parallel()
	r, claims, up := withHookThatIsDown(t, claimer)
	r.enqueue(handover("k1", time.Hour))
	for range 20 {
		r.pass(time.Hour)
		r.clock.Advance(time.Hour)
		must(t, r.redeem.Tick(t.Context(), nil))
	}
	up.Store(true)
	r.pass(24 * time.Hour)
	all := claims.requests()
	if c, err := r.redeem.Redeem(t.Context(), codeIn(all[len(all)-1]), "", 0); err != nil || !bytes.Equal(c.Sealed, theKey) {
		t.Errorf("%+v, %v", c, err)
	}
	equal(t, "the redeemed key is in %s", fmt.Sprint(r.holds()), "[]")
}

// TestARedeemedKeyIsNotKeptForMoreAttempts checks that a key is removed once it was
// redeemed, even if the receiver's answer was lost and the event is sent again.
func TestARedeemedKeyIsNotKeptForMoreAttempts(t *testing.T) {
	t.Parallel()
	r, claims := withHook(t, status(http.StatusBadGateway), claimer)
	r.enqueue(handover("k1", 0))
	r.pass(time.Minute)
	_, err := r.redeem.Redeem(t.Context(), codeIn(claims.requests()[0]), "", 0)
	must(t, err)
	r.pass(time.Hour) // the third attempt is stored
	equal(t, "the redeemed key is in %s", fmt.Sprint(r.holds()), "[]")
}

// TestAKeyIsNotLostByAFailureOfAnyOperation lets the process end, or an operation fail, at
// any point while a key is stored, delivered and redeemed. After that it can be claimed
// once, or it was answered, and nothing of it is left.
func TestAKeyIsNotLostByAFailureOfAnyOperation(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(slices.Concat(storetest.Failures, storetest.Crashes)...) {
		if fault.At > 60 {
			t.Fatal("it never ends without a fault")
		}
		handOverWithFault(t, fault)
	}
}

func handOverWithFault(t *testing.T, fault storetest.Fault) {
	t.Helper()
	memory, c := storetest.NewMemory(), clock.NewManual(start)
	claims := newReceiver(t, c, nil)
	first := rigOn(t, memory, c)
	first.hook("claims", claims.URL, claimer)
	e := handover("k1", 0)
	r := rigOn(t, memory, c)
	r.Start()
	r.faulty.Inject(fault)
	owed := r.Enqueue(t.Context(), e) != nil
	r.pass(10 * time.Minute)
	answered := 0
	redeem := func(r *rig) error {
		all := claims.requests()
		if len(all) == 0 {
			return nil
		}
		got, err := r.redeem.Redeem(t.Context(), codeIn(all[0]), "", 0)
		if err == nil && !bytes.Equal(got.Sealed, theKey) {
			t.Errorf("%v: the code is worth nothing", fault)
		}
		if err == nil {
			answered++
		}
		return err
	}
	failed := redeem(r)
	next := r
	if fault.Rest {
		r.halt()
		next = rigOn(t, memory, c)
		next.Start()
	} else {
		r.faulty.Heal()
		c.Advance(minReread)
	}
	must(t, next.Recover(t.Context()))
	if owed {
		next.enqueue(e)
	}
	next.pass(time.Hour)
	if answered == 0 {
		err := redeem(next)
		// If the process crashes during a redemption, the code is used up.
		if lost := errors.Is(err, claim.ErrReused) && fault.Rest && fault.Applied && failed != nil; err != nil && !lost {
			t.Errorf("%v: the key is lost: %v", fault, err)
		}
	}
	for range 3 {
		if err := redeem(next); !errors.Is(err, claim.ErrReused) {
			t.Errorf("%v: it was redeemed again: %v", fault, err)
		}
	}
	if held := next.holds(); len(held) != 0 || answered > 1 {
		t.Errorf("%v: answered %d times, and still in %v", fault, answered, held)
	}
}

// TestAFullOutboxStillTakesKeys checks that a full outbox still accepts a key that is not
// stored elsewhere. Claimable says that too many events wait, so that no more keys rotate.
func TestAFullOutboxStillTakesKeys(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.KeptEnabled = 2 })
	r.hook("claims", away(t), claimer)
	r.enqueue(event("k1", 1), event("k1", 2), event("k1", 3))
	if can, why, err := r.Claimable(t.Context(), event("k2", 1)); !can || !strings.Contains(why, "too many events wait") || err != nil {
		t.Errorf("%v, %q, %v", can, why, err)
	}
	r.enqueue(handover("k2", 0))
	// The first attempt, which may be under way, stores the key in the claim, too.
	held := slices.DeleteFunc(r.holds(), func(path string) bool { return !strings.HasPrefix(path, "outbox/") })
	if s := r.status("claims"); s.Pending != 3 || s.Hook.Dropped != 1 || len(held) != 1 {
		t.Errorf("%d wait, %d dropped, the key is in %v", s.Pending, s.Hook.Dropped, held)
	}
}

// TestWhoCanClaim checks which webhooks can hand over a key, and the reason if there is
// none.
func TestWhoCanClaim(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	rc := newReceiver(t, r.clock, status(http.StatusInternalServerError))
	e := event("k1", 1)
	check := func(step string, want bool, words string) {
		t.Helper()
		can, why, err := r.Claimable(t.Context(), e)
		if err != nil || can != want || !strings.Contains(why, words) || (words == "") != (why == "") {
			t.Errorf("%s: %v, %q, %v", step, can, why, err)
		}
	}
	check("no hook", false, "no enabled webhook with deliver=claim wants version.activated")
	r.hook("plain", rc.URL)
	check("one that delivers no claims", false, "no enabled webhook")
	r.hook("other", rc.URL, claimer, func(h *Hook) { h.Keys = []string{"someone-else"} })
	check("one for another key", false, "no enabled webhook")
	r.hook("late", rc.URL, claimer, func(h *Hook) { h.Events = []string{"key.*"} })
	check("one for other events", false, "no enabled webhook")
	r.hook("off", rc.URL, claimer, func(h *Hook) { h.Enabled = false })
	check("one that is disabled", false, `webhook "off" is disabled`)
	r.hook("on", rc.URL, claimer)
	check("one that fits", true, "")
	r.enqueue(e)
	r.pass(time.Minute)
	check("one that has failed just now", true, "")
	r.pass(10 * time.Minute)
	check("one that has been failing", true, `webhook "on" has been failing since 2026-03-01T12:00:`)
	r.hook("second", away(t), claimer)
	check("another one that fits", true, "")
	if found, some, err := r.Claiming(t.Context(), "billing"); !found || some || err != nil {
		t.Errorf("%v, %v, %v", found, some, err)
	}
	for _, name := range []string{"on", "second", "off"} {
		must(t, r.Delete(t.Context(), name))
	}
	if found, some, err := r.Claiming(t.Context(), "billing"); !found || !some || err != nil {
		t.Errorf("one for some keys: %v, %v, %v", found, some, err)
	}
	r.hook("other", rc.URL, func(h *Hook) { h.Roles = []string{"shipping"} })
	if found, _, err := r.Claiming(t.Context(), "billing"); found || err != nil {
		t.Errorf("one for another role: %v, %v", found, err)
	}
	next := rigOn(t, r.memory, r.clock)
	next.faulty.Inject(unreadable("webhook/other"))
	if can, why, err := next.Claimable(t.Context(), e); can || !strings.Contains(why, `webhook "other" cannot be read`) || err != nil {
		t.Errorf("%v, %q, %v", can, why, err)
	}
}

// TestADamagedClaimCostsItsCodeOnly checks that an event is delivered without a code if its
// claim is damaged.
func TestADamagedClaimCostsItsCodeOnly(t *testing.T) {
	t.Parallel()
	r, claims := withHook(t, func(n int, _ request, w http.ResponseWriter, _ *http.Request) {
		if n == 1 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}, claimer)
	r.enqueue(handover("k1", 0), event("k1", 2))
	r.quiet()
	for _, path := range r.memory.Paths("claim/") {
		must(t, r.memory.Put(t.Context(), &logical.StorageEntry{Key: path, Value: []byte(`{"schema":1,`)}))
	}
	r.pass(time.Hour)
	all := claims.requests()
	if len(all) != 3 || codeIn(all[0]) == "" || codeIn(all[1]) != "" {
		t.Errorf("%d requests", len(all))
	}
	r.clock.Advance(25 * time.Hour)
	if err := r.redeem.Tick(t.Context(), nil); err != nil || len(r.memory.Paths("claim")) != 0 {
		t.Errorf("left %v, %v", r.memory.Paths("claim"), err)
	}
}
