// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestEveryCachedKeyIsConfirmedAfterAReset checks that a verifier looks all cached keys up again
// after a failover, also if the first attempts fail. So all of them are accepted for MaxStale if
// Vault is lost soon after it. Those that were used last come first.
func TestEveryCachedKeyIsConfirmedAfterAReset(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		const keys = 1800
		ids, apiKeys := e.manyKeys(t, keys)
		v := start(t, e)
		v.acceptsAll(apiKeys)
		time.Sleep(time.Minute)
		v.acceptsAll(apiKeys[keys-20:])
		time.Sleep(time.Minute)
		if h := v.Health(); h.CachedKeys != keys || h.ConfirmedKeys != keys {
			t.Errorf("before the failover %d of %d keys are confirmed", h.ConfirmedKeys, h.CachedKeys)
		}
		e.set(func() { e.lookups, e.refuse = nil, func(verifier.LookupRequest) bool { return true } })
		e.restart()
		time.Sleep(3 * time.Second)
		if h := v.Health(); h.ConfirmedKeys != 0 {
			t.Errorf("while nothing can be looked up, %d keys count as confirmed", h.ConfirmedKeys)
		}
		e.set(func() { e.lookups, e.refuse = nil, nil })
		time.Sleep(3 * time.Second)
		if h := v.Health(); h.ConfirmedKeys != keys {
			t.Errorf("after the failover %d of %d keys are confirmed", h.ConfirmedKeys, keys)
		}
		e.set(func() {
			if len(e.lookups) != 4 || len(e.lookups[0].KeyIDs) != 500 {
				t.Fatalf("%d lookups for %d keys", len(e.lookups), keys)
			}
			for _, id := range ids[keys-20:] {
				if !slices.Contains(e.lookups[0].KeyIDs, id) {
					t.Fatal("a key that was used last is not in the first lookup")
				}
			}
			e.down = true
		})
		time.Sleep(9 * time.Minute)
		v.acceptsAll(apiKeys)
	})
}

// TestKeysInUseAreConfirmedToo uses all keys until the moment of the failover, after which the first lookups
// fail. Vault is back for some seconds, and then away for long. All keys are accepted meanwhile.
func TestKeysInUseAreConfirmedToo(t *testing.T) {
	for _, restarts := range []bool{true, false} {
		inBubbleNamed(t, fmt.Sprint("the engine starts again: ", restarts), func(t *testing.T) {
			e := newEngine()
			_, apiKeys := e.manyKeys(t, 700)
			v := start(t, e)
			v.acceptsAll(apiKeys)
			time.Sleep(10 * time.Minute)
			v.acceptsAll(apiKeys)
			e.set(func() { e.down = true })
			time.Sleep(8 * time.Minute)
			e.set(func() { e.down, e.refuse = false, func(verifier.LookupRequest) bool { return true } })
			if restarts {
				e.restart()
			}
			time.Sleep(3 * time.Second)
			e.set(func() { e.refuse = nil })
			time.Sleep(3 * time.Second)
			e.set(func() { e.down = true })
			time.Sleep(9 * time.Minute)
			v.acceptsAll(apiKeys)
		})
	}
}

// TestAVerifierSignsOff checks that the last request of a verifier says that it has ended. If uses
// could not be reported, it does not say so: they are unknown.
func TestAVerifierSignsOff(t *testing.T) {
	for name, fails := range map[string]bool{"all is reported": false, "a report fails": true} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, v, _, apiKey := withCachedKey(t)
			e.set(func() { e.noReports = fails })
			if err := v.Close(t.Context()); (err != nil) != fails {
				t.Errorf("Close returns %v", err)
			}
			v.unavailable(apiKey)
			if last := e.lastSync(); last.Stopped == fails || last.Boot != e.syncs[0].Boot || last.Verifier != "edge-1" {
				t.Errorf("the last request is %+v", last)
			}
		})
	}
}

// TestTheLogSaysWhenNoKeyIsAcceptedAnyMore checks that there is one line when MaxStale is over.
func TestTheLogSaysWhenNoKeyIsAcceptedAnyMore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		var logged sharedLog
		v := start(t, e, func(c *verifier.Config) {
			c.Logger, c.MaxStale = slog.New(slog.NewTextHandler(&logged, nil)), time.Minute
		})
		for outage := 1; outage <= 2; outage++ {
			time.Sleep(5 * time.Second)
			e.set(func() { e.down = true })
			time.Sleep(50 * time.Second)
			if n := strings.Count(logged.String(), "max_stale is over"); n != outage-1 {
				t.Errorf("during outage %d, the log says %d times that max_stale is over", outage, n)
			}
			time.Sleep(time.Minute)
			if n := strings.Count(logged.String(), "max_stale is over"); n != outage || v.Health().Ready {
				t.Errorf("after outage %d, the log says %d times that max_stale is over", outage, n)
			}
			e.set(func() { e.down = false })
		}
	})
}

// TestAVerifierTellsOfUnknownKeys checks that it says how many keys nobody has, but only if it has
// met any.
func TestAVerifierTellsOfUnknownKeys(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, _, _ := withCachedKey(t)
		for i := range 3 {
			v.refuses("NOT_FOUND", newToken(t, benchID(i)))
		}
		time.Sleep(2 * time.Second)
		if last := e.lastSync(); last.Unknown != 3 || last.Accepted != 1 {
			t.Errorf("it tells %+v", last)
		}
	})
}

// sharedLog is a log that can be read while it is written.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
