// SPDX-License-Identifier: MPL-2.0

package store

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// TestACacheIsBoundedByWeight checks that the values that were unused for longest are
// dropped, and that the total weight stays right however values are replaced and removed.
func TestACacheIsBoundedByWeight(t *testing.T) {
	t.Parallel()
	const share = 100 // of each stripe
	c := newCache[int](share*cacheStripes, func(weight int) int { return weight }, func() time.Duration { return 0 }, discard[int]{})
	put := func(key, weight int) {
		c.writing(key).stored(weight, true)
	}
	for round := range 50 {
		for key := range 2000 {
			switch (key + round) % 5 {
			case 0:
				c.remove(key)
			case 1:
				c.reading(key)(10)
			default:
				put(key, 1+(key*7+round)%30)
			}
		}
	}
	for i := range c.stripes {
		s := &c.stripes[i]
		weight := 0
		for _, h := range s.entries.Values() {
			weight += h.value
		}
		if weight != s.weight || weight > share || weight < share/2 {
			t.Errorf("stripe %d counts %d, weighs %d, and %d are allowed", i, s.weight, weight, share)
		}
	}
	put(1, share)
	if _, ok := c.get(1); !ok {
		t.Error("what was just stored is not cached")
	}
	put(1, share+1)
	if _, ok := c.get(1); ok {
		t.Error("a value over the limit was kept, or its predecessor")
	}
	c.purge()
	for i := range c.stripes {
		if s := &c.stripes[i]; s.weight != 0 || s.entries.Len() != 0 {
			t.Errorf("stripe %d is not empty", i)
		}
	}
}

// TestWhoGoesThroughEverythingPushesNothingOut checks that a request that reads all keys
// drops no cached value that is in use. It adds others only until the cache is nearly full.
func TestWhoGoesThroughEverythingPushesNothingOut(t *testing.T) {
	t.Parallel()
	const share, used, others = 100, 2000, 20_000
	c := newCache[int](share*cacheStripes, one[int], func() time.Duration { return 0 }, discard[int]{})
	for key := range used {
		c.writing(key).stored(key, true)
	}
	added := 0
	for key := used; key < used+others; key++ {
		if _, ok := c.glance(key); !ok && c.hasRoom(key) {
			c.reading(key)(key)
			added++
		}
	}
	for key := range used {
		if _, ok := c.get(key); !ok {
			t.Fatalf("%d was pushed out", key)
		}
	}
	if all := share * cacheStripes; used+added != all-share/16*cacheStripes {
		t.Errorf("%d of %d places are taken", used+added, all)
	}
}

// TestNoWritesCancelEachOther checks that a read is not cached after any two events, and that
// failed writes of many keys are all remembered.
func TestNoWritesCancelEachOther(t *testing.T) {
	t.Parallel()
	c := newCache[int](1000, one[int], func() time.Duration { return 0 }, discard[int]{})
	events := []func(){c.purge, func() { c.remove(0) }, func() { c.writing(0).done(nil) }}
	for i := range 9 {
		fill := c.reading(0)
		events[i/3]()
		events[i%3]()
		fill(0)
		if _, ok := c.get(0); ok {
			t.Errorf("a read is cached after events %d and %d", i/3, i%3)
		}
	}
	for key := range 100 * cacheStripes {
		c.writing(key).done(errUncertain)
	}
	if !c.isUncertain(c.stripe(0), 0) {
		t.Error("the first failed write is forgotten")
	}
}

func TestKeyBytesGrowWithTheKey(t *testing.T) {
	t.Parallel()
	texts := func(s string) int {
		return keyBytes(&keyring.Key{
			CreatedBy: s, CreatedByID: s, Scopes: &[]string{s}, CustomMetadata: map[string]string{s: s}, History: []keyring.Event{{Reason: s, Detail: s}},
			Versions: []keyring.Version{{Reason: s, CreatedBy: s, CreatedByID: s, OverlapScopes: []string{s}, PlannedScopes: []string{s}}},
		})
	}
	if got := texts("ab") - texts("a"); got != 12 {
		t.Errorf("one more byte in each of 12 texts weighs %d", got)
	}
	for _, k := range []*keyring.Key{
		{Versions: make([]keyring.Version, 2)}, {History: make([]keyring.Event, 2)}, {BoundCIDRs: make([]string, 2)},
		{Requests: make([]keyring.Request, 2)}, {Attempts: make([]keyring.Request, 2)},
	} {
		if keyBytes(k) < keyBytes(&keyring.Key{})+64 {
			t.Errorf("the elements of %+v weigh next to nothing", k)
		}
	}
}
