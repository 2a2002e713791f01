// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// fleetSize is how many verifiers use a key at the same time.
const fleetSize = 20

// edgeFleet are verifiers of one mount, with the policy for verifiers.
type edgeFleet struct {
	m         *mount
	verifiers []*verifier.Verifier
	stalls    *stalls
}

// startFleet runs verifiers against an address until the test ends.
func (m *mount) startFleet(address string, change ...func(*verifier.Config)) *edgeFleet {
	m.t.Helper()
	f := &edgeFleet{m: m, stalls: watchStalls(m.t)}
	for i := range fleetSize {
		token := m.with(api.TokenCreateRequest{}, policy(m.t, "verifier")).token
		client, err := vaultclient.New(vaultclient.Config{Address: address, Mount: m.path, Auth: vaultclient.Token(token)})
		must(m.t, err)
		config := verifier.Config{Vault: client, Name: fmt.Sprintf("edge-%d", i), Source: "eu"}
		for _, f := range change {
			f(&config)
		}
		v, err := verifier.New(config)
		must(m.t, err)
		runUntilEnd(m.t, client.Run)
		runUntilEnd(m.t, v.Run)
		f.verifiers = append(f.verifiers, v)
	}
	eventually(m.t, 30*time.Second, func() error {
		for _, v := range f.verifiers {
			if h := v.Health(); !h.Ready {
				return fmt.Errorf("a verifier is not ready: %w", h.LastError)
			}
		}
		return nil
	})
	return f
}

// accept checks that all verifiers accept a key. They have it in their caches then.
func (f *edgeFleet) accept(apiKey string) {
	f.m.t.Helper()
	for i, v := range f.verifiers {
		if r, err := v.Verify(context.Background(), apiKey, verifier.Check{}); r.Verdict != verifier.Accepted {
			f.m.t.Errorf("verifier %d: %s %s %v", i, r.Verdict, r.Code, err)
		}
	}
}

// watched records what one verifier answered about a key.
type watched struct {
	accepted, refused           time.Time // last accepted, first refused
	acceptances, unavailability int
	code                        record.Code
	// knew is when the latest poll was sent that the feed had answered before the
	// verifier accepted the key. stalest is the longest time between such a poll and an acceptance.
	knew    time.Time
	stalest time.Duration
}

// untilRefused has each verifier verify a key again and again, until it refuses the key
// or the limit is over.
func (f *edgeFleet) untilRefused(apiKey string, limit time.Duration) []watched {
	all := make([]watched, len(f.verifiers))
	var watching sync.WaitGroup
	end := time.Now().Add(limit)
	for i, v := range f.verifiers {
		watching.Go(func() {
			w := &all[i]
			for time.Now().Before(end) && w.refused.IsZero() {
				asked := time.Now()
				age := v.Health().FeedAge
				r, _ := v.Verify(context.Background(), apiKey, verifier.Check{})
				switch r.Verdict {
				case verifier.Accepted:
					w.accepted = asked
					w.acceptances++
					if knew := asked.Add(-age); knew.After(w.knew) {
						w.knew = knew
					}
					w.stalest = max(w.stalest, age)
				case verifier.Refused:
					w.refused, w.code = time.Now(), r.Code
				case verifier.Unavailable, verifier.VerdictUnknown:
					w.unavailability++
				}
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	watching.Wait()
	return all
}

// refusedWithin checks that all verifiers have refused a key with a code, and that none has
// accepted it later than bound after Vault had answered the request that ended it.
func (f *edgeFleet) refusedWithin(all []watched, code record.Code, answered time.Time, bound time.Duration) {
	t := f.m.t
	t.Helper()
	worst := time.Duration(0)
	for i, w := range all {
		if w.code != code {
			t.Errorf("verifier %d: %+v", i, w)
		}
		worst = max(worst, w.accepted.Sub(answered))
	}
	t.Logf("last accepted %s after the answer, the bound is %s; the machine stalled for up to %s", worst, bound, time.Duration(f.stalls.longest.Load()))
	if worst > bound+f.stalls.grace() {
		t.Errorf("the key was accepted %s after the answer, want %s at most", worst, bound)
	}
}

// stalls measures the longest time for which the machine did not let this process run.
// Verifiers cannot help such delays.
type stalls struct{ longest atomic.Int64 }

func watchStalls(t testing.TB) *stalls {
	s := &stalls{}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		const every = 10 * time.Millisecond
		for last := time.Now(); ; {
			select {
			case <-stop:
				return
			case <-time.After(every):
			}
			now := time.Now()
			s.longest.Store(max(s.longest.Load(), int64(now.Sub(last)-every)))
			last = now
		}
	}()
	t.Cleanup(func() { close(stop); <-stopped })
	return s
}

// grace returns how much later than its bound a verifier may be on a busy machine. It
// is three times the longest stall, because an answer passes three processes, and at
// most mostGrace.
func (s *stalls) grace() time.Duration { return min(3*time.Duration(s.longest.Load()), mostGrace) }

// revocationBound is how long a verifier with a healthy feed may accept a revoked key,
// by its published bound: the poll interval and 250 ms. mostGrace limits what grace
// adds to it. With more, the bound would not be tested.
const (
	revocationBound = time.Second + 250*time.Millisecond
	mostGrace       = 2 * time.Second
)
