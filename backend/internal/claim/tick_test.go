// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// theKey is an encrypted key that is stored only with its code.
var theKey = Sealed("the encrypted key, and no other")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// handOver returns the code of a delivery that hands theKey over.
func (r *rig) handOver(t *testing.T, key string, overlap time.Duration) string {
	t.Helper()
	code, _ := r.issue(t, delivery(key, 1, Offer{Version: 2, Overlap: overlap, Sealed: theKey}))
	return code
}

// holds returns the paths of the entries that hold theKey.
func (r *rig) holds(t *testing.T) (paths []string) {
	t.Helper()
	text := []byte(base64.StdEncoding.EncodeToString(theKey))
	for _, path := range r.memory.Paths("") {
		entry, err := r.memory.Get(t.Context(), path)
		must(t, err)
		if entry != nil && bytes.Contains(entry.Value, text) {
			paths = append(paths, path)
		}
	}
	return paths
}

// TestARedemptionDuringATickIsToldByTheNext checks that a redemption is reported even if
// it comes while a tick looks at its minute, and nobody else reports it. The next tick
// looks at that minute again.
func TestARedemptionDuringATickIsToldByTheNext(t *testing.T) {
	t.Parallel()
	r := newRig()
	var told []string
	tell := func(_ context.Context, g Grant) error {
		told = append(told, g.EventID)
		return nil
	}
	first, _ := issued(t, r, 0)
	second, _ := r.issue(t, delivery("k2", 1, Offer{Version: 1}))
	recorded, _ := r.issue(t, delivery("k3", 1, Offer{Version: 1}))
	_, err := r.Redeem(t.Context(), recorded, "of Vault", 0)
	must(t, errors.Join(err, r.Recorded(t.Context(), recorded))) // it leaves nothing to do
	r.expectRedeem(t, first, nil)
	during := false
	r.faulty.After(func(op storetest.Op) {
		if op.Kind == storetest.List && op.Path != "claimend/" && strings.HasPrefix(op.Path, "claimend/") && !during {
			during = true
			r.expectRedeem(t, second, nil)
		}
	})
	for range 2 {
		must(t, r.Tick(t.Context(), tell))
	}
	if want := []string{"k1.7", "k2.1"}; !during || !slices.Equal(told, want) || len(r.memory.Paths("claimend/")) > 0 {
		t.Errorf("told are %q, want %q; filed are %q", told, want, r.memory.Paths("claimend/"))
	}
}

func TestOldClaimsAreForgotten(t *testing.T) {
	t.Parallel()
	r := newRig()
	issued(t, r, 0)
	sweep := func() int {
		must(t, r.Tick(t.Context(), nil))
		return r.memory.Len()
	}
	for range 8 {
		if n := sweep(); n != 1 {
			t.Fatalf("%d entries %s after the claim", n, r.clock.Elapsed())
		}
		r.clock.Advance(24 * time.Hour)
	}
	r.clock.Advance(24 * time.Hour)
	if n := sweep(); n != 0 {
		t.Errorf("%d entries are left", n)
	}
	// An old claim stays if its event was delivered lately.
	_, expires := issued(t, r, 0)
	r.clock.Advance(25 * time.Hour)
	if n := sweep(); n != 1 || !expires.After(start.Add(8*24*time.Hour)) {
		t.Errorf("%d entries are left of a young claim of an old event", n)
	}
	counting := storetest.NewCounting(r.memory)
	r.stored, r.ends = foldersOf(counting)
	r.clock.Advance(removeOldEvery - time.Millisecond)
	sweep()
	if n := counting.Total().All(); n != 0 {
		t.Errorf("the second sweep of a day costs %d operations", n)
	}
}

// TestAKeyThatNobodyClaimsGoesWithItsClaim checks that a key that is stored only in a claim
// is removed within a minute of the claim's end, also by another process. Before that, the
// tick reads nothing.
func TestAKeyThatNobodyClaimsGoesWithItsClaim(t *testing.T) {
	t.Parallel()
	for _, again := range []bool{false, true} {
		r := newRig()
		must(t, r.Tick(t.Context(), nil))
		codes := []string{r.handOver(t, "k1", 90*time.Minute), r.handOver(t, "k2", 0)}
		counting := storetest.NewCounting(r.memory)
		stored, ends := foldersOf(counting)
		redeem := New(stored, ends, r.clock, r.rand)
		if !again {
			redeem = r.Codes
			redeem.stored, redeem.ends = stored, ends
		}
		sweep := func() {
			t.Helper()
			must(t, redeem.Tick(t.Context(), nil))
		}
		sweep()
		counting.Reset()
		r.clock.Advance(89 * time.Minute)
		sweep()
		if c := counting.Total(); c.All() != 0 || len(r.holds(t)) != 2 {
			t.Errorf("before its end: %s, held in %v", c, r.holds(t))
		}
		r.clock.Advance(2 * time.Minute)
		sweep()
		if held := r.holds(t); len(held) != 1 {
			t.Errorf("after its end it is in %v", held)
		}
		r.clock.Advance(24 * time.Hour)
		sweep()
		if held := r.holds(t); len(held) != 0 || len(r.memory.Paths("claimend/")) != 0 {
			t.Errorf("a day later it is in %v; filed: %v", held, r.memory.Paths("claimend/"))
		}
		for _, code := range codes {
			if _, err := redeem.Redeem(t.Context(), code, "", 0); !errors.Is(err, ErrUnknown) {
				t.Errorf("%v", err)
			}
		}
	}
}

// TestAClaimThatStorageDoesNotGiveHoldsNoOtherUp checks that a claim that cannot be read
// does not keep the others from being removed, and that it is tried again.
func TestAClaimThatStorageDoesNotGiveHoldsNoOtherUp(t *testing.T) {
	t.Parallel()
	r := newRig()
	r.handOver(t, "k1", time.Hour)
	bad := r.memory.Paths("claim/")[0]
	r.handOver(t, "k2", time.Hour)
	r.handOver(t, "k3", 2*time.Hour)
	r.faulty.Inject(storetest.Fault{At: 1, Rest: true, WritesOnly: true})
	r.clock.Advance(time.Hour)
	if err := r.Tick(t.Context(), nil); !strings.HasSuffix(fmt.Sprint(err), "(and 1 more)") {
		t.Errorf("two failures: %v", err)
	}
	r.faulty.Heal()
	r.faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return op.Kind == storetest.Get && op.Path == bad }})
	r.clock.Advance(3 * time.Hour)
	for range 2 {
		if err := r.Tick(t.Context(), nil); !errors.Is(err, storetest.ErrInjected) {
			t.Errorf("%v", err)
		}
		if held := r.holds(t); len(held) != 1 || held[0] != bad || len(r.memory.Paths("claimend/")) != 1 {
			t.Errorf("keys are in %v; filed: %v", held, r.memory.Paths("claimend/"))
		}
	}
	r.clock.Advance(9 * 24 * time.Hour)
	if err := r.Tick(t.Context(), nil); !errors.Is(err, storetest.ErrInjected) {
		t.Errorf("%v", err)
	}
	r.faulty.Heal()
	r.pass(t, removeOldAgain-time.Millisecond)
	if left := r.memory.Paths("claim/"); len(left) != 1 {
		t.Errorf("left of old: %v", left)
	}
	r.pass(t, time.Millisecond)
	if left := append(r.memory.Paths("claim/"), r.memory.Paths("claimend/")...); len(left) != 0 {
		t.Errorf("left in the end: %v", left)
	}
}

// TestUnusedHandOverCodesAreReadOnce checks that hand-over codes are read only when they are to be
// deleted, a week after they have expired. Codes from earlier builds are in the folder of the day
// on which they were made, and are read each day. They can be redeemed, and no call reads too many.
func TestUnusedHandOverCodesAreReadOnce(t *testing.T) {
	t.Parallel()
	const codes, life = maxRead + 500, 30 * 24 * time.Hour
	for _, early := range []bool{false, true} {
		r := newRig()
		var last string
		for i := range codes {
			var err error
			if early {
				var at location
				last, at = newCode(start, fmt.Appendf(nil, "%032d", i))
				err = r.put(t.Context(), at, &entry{Schema: schema, Digest: at.digest, KeyID: "k1", EventID: "one", Expires: start.Add(life)})
			} else {
				last, _, err = r.HandOver(t.Context(), "k1", "one", life)
			}
			must(t, err)
		}
		counting := storetest.NewCounting(r.memory)
		r.stored, r.ends = foldersOf(counting)
		// pass lets days pass, and returns how many entries the ticks of the last one read.
		pass := func(days int) (read int) {
			t.Helper()
			r.clock.Advance(time.Duration(days) * 24 * time.Hour)
			for range 10 {
				counting.Reset()
				must(t, r.Tick(t.Context(), nil))
				n := counting.Under("claim/")
				if n.Get > maxRead || n.Delete > maxRemoved {
					t.Fatalf("one call takes %s", n)
				}
				read += n.Get
			}
			return read
		}
		again := 0
		if early {
			again = codes
		}
		if first, later, next := pass(7), pass(2), pass(1); first != 0 || later != again || next != again {
			t.Errorf("%d, %d and %d codes are read, want 0 and then %d", first, later, next, again)
		}
		pass(19)
		if grant, err := r.Redeem(t.Context(), last, "", 2); err != nil || grant.KeyID != "k1" {
			t.Errorf("on its last day a code answers %v, %v", grant, err)
		}
		if read := pass(10); read > codes+1 || len(r.memory.Paths("claim/")) != 0 {
			t.Errorf("in the end %d codes are read, and %d are left", read, len(r.memory.Paths("claim/")))
		}
	}
}
