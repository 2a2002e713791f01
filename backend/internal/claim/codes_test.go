// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

var start = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// foldersOf returns the folders in which Codes keep what they store.
func foldersOf(storage logical.Storage) (stored, ends store.Folder) {
	return store.NewFolder(storage, "claim/"), store.NewFolder(storage, "claimend/")
}

// rig has Codes, and the clock and storage that they use.
type rig struct {
	*Codes
	clock  *clock.Manual
	memory *storetest.Memory
	faulty *storetest.Faulty
}

// newRig returns a rig with an empty storage.
func newRig() *rig { return rigOn(storetest.NewMemory(), clock.NewManual(start)) }

// rigOn returns a rig with what memory holds, as a new process would make it.
func rigOn(memory *storetest.Memory, c *clock.Manual) *rig {
	r := &rig{clock: c, memory: memory, faulty: storetest.NewFaulty(memory)}
	stored, ends := foldersOf(r.faulty)
	r.Codes = New(stored, ends, c, rand.Reader)
	return r
}

// issue returns a code as a delivery makes it.
func (r *rig) issue(t *testing.T, d Delivery) (code string, expires time.Time) {
	t.Helper()
	code, grant, err := r.Issue(t.Context(), d)
	must(t, err)
	return code, grant.Expires
}

// expectRedeem redeems a code, and checks the error.
func (r *rig) expectRedeem(t *testing.T, code string, want error) {
	t.Helper()
	if _, err := r.Redeem(t.Context(), code, "", 0); !errors.Is(err, want) {
		t.Errorf("Redeem = %v, want %v", err, want)
	}
}

// issued returns a code for version 3 of k1, as a delivery makes it.
func issued(t *testing.T, r *rig, overlap time.Duration) (string, time.Time) {
	t.Helper()
	return r.issue(t, delivery("k1", 7, Offer{Version: 3, Overlap: overlap}))
}

// delivery returns the delivery of event number seq of a key by the webhook ops.
func delivery(key string, seq int, o Offer) Delivery {
	return Delivery{Hook: "ops", HMACKey: HMACKey("0123456789abcdef0123456789abcdef"), EventID: fmt.Sprintf("%s.%d", key, seq), Time: start, KeyID: key, Offer: o}
}

func long(n int) string { return strings.Repeat("x", n) }

func TestAClaimIsRedeemedOnce(t *testing.T) {
	t.Parallel()
	r := newRig()
	code, _ := issued(t, r, time.Hour)
	redeem := func(ctx context.Context, code, request string) (Grant, error) { return r.Redeem(ctx, code, request, 0) }
	for _, want := range []error{nil, ErrReused, ErrReused} {
		for i, use := range []func(context.Context, string, string) (Grant, error){r.Peek, r.Peek, redeem} {
			c, err := use(t.Context(), code, "")
			if !errors.Is(err, want) || c.KeyID != "k1" || c.Version != 3 || c.Hook != "ops" || c.EventID != "k1.7" || c.Redeemed.Equal(start) != (want != nil || i == 2) {
				t.Errorf("use %d: %+v, %v, want %v", i, c, err, want)
			}
		}
	}
	must(t, storetest.Scan(r.memory, code, code[12:]))
	// A second use is also noticed after the code has expired.
	r.clock.Advance(48 * time.Hour)
	r.expectRedeem(t, code, ErrReused)
}

func TestAClaimIsRedeemedOnceByManyAtATime(t *testing.T) {
	t.Parallel()
	r := newRig()
	code, _ := issued(t, r, 0)
	var won, reused atomic.Int32
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			switch _, err := r.Redeem(t.Context(), code, "", 0); {
			case err == nil:
				won.Add(1)
			case errors.Is(err, ErrReused):
				reused.Add(1)
			}
		})
	}
	all.Wait()
	if won.Load() != 1 || reused.Load() != 49 {
		t.Errorf("%d redeemed it, %d were told of reuse", won.Load(), reused.Load())
	}
}

func TestUnknownAndExpiredClaimsAnswerAlike(t *testing.T) {
	t.Parallel()
	r := newRig()
	code, _ := issued(t, r, time.Minute)
	r.clock.Advance(time.Hour)
	_, expired := r.Redeem(t.Context(), code, "", 0)
	unknown := codePrefix + "20513_" + base64.RawURLEncoding.EncodeToString([]byte(long(32)))
	counting := storetest.NewCounting(r.memory)
	r.stored, r.ends = foldersOf(counting)
	_, missing := r.Redeem(t.Context(), unknown, "", 0)
	if !errors.Is(expired, ErrUnknown) || !errors.Is(missing, ErrUnknown) || expired.Error() != missing.Error() {
		t.Errorf("expired: %v; unknown: %v", expired, missing)
	}
	before := counting.Total().All()
	for _, text := range []string{
		"", "claim_", "claim_1_x", code[1:], code[:len(code)-1], code + "x", code + "\n", strings.Replace(code, "claim_2", "claim_02", 1), "claim_../../key/x_" + long(43),
		codePrefix + "-1_" + long(43), codePrefix + "99999999_" + long(43), codePrefix + "20513_" + long(42) + "/", long(1 << 20),
	} {
		r.expectRedeem(t, text, ErrUnknown)
		if _, err := r.Peek(t.Context(), text, ""); !errors.Is(err, ErrUnknown) {
			t.Errorf("%.60q: %v", text, err)
		}
	}
	if n := counting.Total().All() - before; n != 0 {
		t.Errorf("what has not the form of a code cost %d storage operations", n)
	}
}

// TestCodesAreOfTheHookAndTheEvent checks that each webhook, secret and event has a code of
// its own.
func TestCodesAreOfTheHookAndTheEvent(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, name := range []string{"a", "b"} {
		for _, key := range []string{long(32), strings.Repeat("y", 32)} {
			for _, id := range []string{"k1.1", "k1.2", "k2.1"} {
				d := Delivery{Hook: name, HMACKey: HMACKey(key), EventID: id, Time: start}
				code, _ := d.code()
				if seen[code] {
					t.Error("a code comes twice")
				}
				seen[code] = true
				if _, ok := parse(code); !ok {
					t.Errorf("%q has not the form of a code", code)
				}
			}
		}
	}
}

// TestARedemptionThatFailedDoesNotCount checks that a client that got an error can redeem
// its code again, whether or not the write took effect.
func TestARedemptionThatFailedDoesNotCount(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Failures...) {
		r := newRig()
		code, _ := issued(t, r, 0)
		r.faulty.Inject(fault)
		_, err := r.Redeem(t.Context(), code, "", 0)
		if r.faulty.Failed() == 0 {
			if err != nil || fault.At == 1 {
				t.Errorf("undisturbed, with a %v: %v", fault, err)
			}
			continue
		}
		if !errors.Is(err, storetest.ErrInjected) {
			t.Fatalf("%v: %v", fault, err)
		}
		r.faulty.Heal()
		if c, err := r.Redeem(t.Context(), code, "", 0); err != nil || c.Version != 3 {
			t.Errorf("%v: tried again: %v", fault, err)
		}
		r.expectRedeem(t, code, ErrReused)
	}
}

// TestARedemptionThatFailedIsTriedAgainInItsLife checks that a code whose redemption has
// failed still expires at its time.
func TestARedemptionThatFailedIsTriedAgainInItsLife(t *testing.T) {
	t.Parallel()
	r := newRig()
	code, expires := issued(t, r, time.Hour)
	r.faulty.Inject(storetest.Fault{At: 1, Applied: true, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.String(), "put claim/") }})
	r.expectRedeem(t, code, storetest.ErrInjected) // a redemption whose write fails
	r.faulty.Heal()
	r.clock.Advance(expires.Sub(r.clock.Now()))
	if _, err := r.Peek(t.Context(), code, ""); !errors.Is(err, ErrUnknown) {
		t.Errorf("past its life: %v", err)
	}
	r.expectRedeem(t, code, ErrUnknown) // redeemed past its life
	r.clock.Jump(-time.Minute)
	r.expectRedeem(t, code, nil) // in its life
}

// TestNoClaimIsRedeemedTwiceThroughACrash checks that a crash during a redemption never
// lets the code work twice.
func TestNoClaimIsRedeemedTwiceThroughACrash(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Crashes...) {
		r := newRig()
		code, _ := issued(t, r, 0)
		r.faulty.Inject(fault)
		won := 0
		if _, err := r.Redeem(t.Context(), code, "", 0); err == nil {
			won++
			if err := r.Recorded(t.Context(), code); err != nil && !errors.Is(err, storetest.ErrInjected) {
				t.Error(err)
			}
		}
		next := rigOn(r.memory.Clone(), r.clock)
		for range 2 {
			if _, err := next.Redeem(t.Context(), code, "", 0); err == nil {
				won++
			} else if !errors.Is(err, ErrReused) {
				t.Error(err)
			}
		}
		if won > 1 {
			t.Errorf("%v: redeemed %d times", fault, won)
		}
	}
}

func TestADamagedClaimShowsNothing(t *testing.T) {
	t.Parallel()
	r := newRig()
	code := r.handOver(t, "k1", time.Hour)
	path, _ := parse(code)
	stored, _ := foldersOf(r.memory)
	for _, text := range []string{`{"schema":1,"digest":`, `{"schema":9}`, `[]`} {
		must(t, stored.In(path.day).PutRaw(t.Context(), path.id, []byte(text)))
		if _, err := r.Peek(t.Context(), code, ""); err == nil || errors.Is(err, ErrUnknown) || strings.Contains(err.Error(), code) {
			t.Errorf("%s: %v", text, err)
		}
	}
	r.pass(t, time.Hour)
	r.expectRedeem(t, code, ErrUnknown) // it may have held a key, and is deleted at its end
	// An entry at the right place that has another digest does not count.
	other := `{"schema":1,"digest":"` + path.id + long(32) + `","key_id":"k1","version":3,"expires":"2027-01-01T00:00:00Z"}`
	must(t, stored.In(path.day).PutRaw(t.Context(), path.id, []byte(other)))
	r.expectRedeem(t, code, ErrUnknown)
}
