// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"
)

// around returns a limit with the moments just below and above it.
func around(limit time.Duration) []time.Duration {
	return []time.Duration{limit - time.Millisecond, limit, limit + time.Millisecond}
}

// pass lets d pass with 40 ticks, the last one at its end.
func (r *rig) pass(t *testing.T, d time.Duration) {
	t.Helper()
	for left := time.Duration(40); left > 0; left-- {
		r.clock.Advance(d / left)
		d -= d / left
		must(t, r.Tick(t.Context(), nil))
	}
}

// TestADeliveredCodeHasHalfOfItsLifeLeft repeats a delivery around each limit. The code is the same, gives
// the key until the end that the delivery has named, and is not renewed once it was redeemed.
func TestADeliveredCodeHasHalfOfItsLifeLeft(t *testing.T) {
	t.Parallel()
	for overlap, life := range map[time.Duration]time.Duration{0: Life, time.Hour: time.Hour, Life + time.Second: Life} {
		for _, wait := range slices.Concat([]time.Duration{0, 3 * life}, around(life/2), around(life)) {
			r, d := newRig(), delivery("k1", 1, Offer{Version: 2, Overlap: overlap, Sealed: theKey})
			code, want := r.issue(t, d)
			if r.pass(t, wait); wait >= life/2 {
				want = r.clock.Now().Add(life)
			}
			again, expires := r.issue(t, d)
			if left := expires.Sub(r.clock.Now()); again != code || !expires.Equal(want) || left <= life/2 || left > life || wait == 0 && left != life {
				t.Fatalf("overlap %s, after %s: the code has %s left, changed: %t", overlap, wait, left, again != code)
			}
			r.pass(t, expires.Sub(r.clock.Now())-time.Millisecond)
			late := rigOn(r.memory.Clone(), r.clock)
			if g, err := r.Redeem(t.Context(), code, "", 0); err != nil || !bytes.Equal(g.Sealed, theKey) {
				t.Errorf("overlap %s, after %s: just before its end: %+v, %v", overlap, wait, g, err)
			}
			r.clock.Advance(time.Millisecond)
			late.expectRedeem(t, code, ErrUnknown)
			r.issue(t, d)
			if _, err := r.Redeem(t.Context(), code, "", 0); !errors.Is(err, ErrReused) || len(r.holds(t)) > 0 {
				t.Errorf("overlap %s, after %s: a redeemed code came to life: %v", overlap, wait, err)
			}
		}
	}
}

// TestTheOnlyCopyOfAKeyWaitsForARepetition has another process tick between a redemption and its
// repetition. The same request gets the key for as long as it may come, and then the key is removed.
func TestTheOnlyCopyOfAKeyWaitsForARepetition(t *testing.T) {
	t.Parallel()
	for request, within := range map[string]time.Duration{"of Vault": 2 * time.Minute, ClientRequest("of a client"): 10 * time.Minute} {
		for _, age := range []time.Duration{0, 20 * time.Second, time.Hour - time.Second} {
			for _, wait := range append(around(within), 0, within+time.Minute) {
				r := newRig()
				code := r.handOver(t, "k1", time.Hour)
				r.pass(t, age)
				if _, err := r.Redeem(t.Context(), code, request, 0); err != nil {
					t.Fatal(err)
				}
				r = rigOn(r.memory, r.clock)
				r.pass(t, wait)
				if g, err := r.Redeem(t.Context(), code, "another", 0); !errors.Is(err, ErrReused) || len(g.Sealed) > 0 {
					t.Errorf("%s after %s: another request gets %+v, %v", request, wait, g, err)
				}
				g, err := r.Redeem(t.Context(), code, request, 0)
				if want := wait < within; (err == nil) != want || bytes.Equal(g.Sealed, theKey) != want {
					t.Errorf("%s, redeemed at the age of %s and repeated after %s: %d bytes, %v", request, age, wait, len(g.Sealed), err)
				}
				if held := r.holds(t); wait >= within+time.Minute && len(held) > 0 {
					t.Errorf("%s after %s: the key is still in %v", request, wait, held)
				}
			}
		}
	}
}
