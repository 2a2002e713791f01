// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestAFlappingVaultCutsNobodyOff lets Vault come back for a moment, three times, after a long outage. The
// verifier can ask the feed, but not look its keys up again. Until MaxStale after the last moment in which Vault
// has confirmed them, it accepts all keys that it knew, except for those that the feed has named.
func TestAFlappingVaultCutsNobodyOff(t *testing.T) {
	for _, failover := range []bool{false, true} {
		for _, restarts := range []bool{false, true} {
			inBubbleNamed(t, fmt.Sprintf("failover=%t restarts=%t", failover, restarts), func(t *testing.T) {
				e, m, v, _, good := withCacheFile(t)
				revoked, gone := e.key(t)
				v.accepts(gone)
				time.Sleep(30 * time.Minute)
				e.set(func() { e.down, e.refuse = true, func(verifier.LookupRequest) bool { return true } })
				lost := time.Now()
				time.Sleep(6 * time.Minute)
				for flap := range 3 {
					if flap == 1 {
						e.revoke(revoked)
					}
					if failover {
						e.restart()
					}
					e.setDown(false)
					for range 15 {
						time.Sleep(100 * time.Millisecond)
						v.accepts(good)
					}
					e.setDown(true)
					if restarts {
						m.crash()
						v = m.start(e)
					}
					for range 15 {
						time.Sleep(time.Second)
						v.accepts(good)
					}
					if flap > 0 && !failover {
						v.unavailable(gone)
					}
				}
				if !failover {
					lost = time.Now().Add(-16 * time.Second) // the feed has confirmed all that it has not named
				}
				time.Sleep(time.Until(lost.Add(10*time.Minute - 2*time.Second)))
				v.accepts(good)
				time.Sleep(4 * time.Second)
				v.unavailable(good)
				v.unavailable(gone)
				e.set(func() { e.down, e.refuse = false, nil })
				time.Sleep(3 * time.Second)
				v.accepts(good)
				v.refuses(record.CodeRevoked, gone)
			})
		}
	}
}

// TestARoleThatChangesAfterAFailover checks that records from before a failover are not accepted if the limits
// of their role have changed, before it or after it.
func TestARoleThatChangesAfterAFailover(t *testing.T) {
	for _, before := range []bool{false, true} {
		inBubbleNamed(t, fmt.Sprint("before the failover: ", before), func(t *testing.T) {
			e := newEngine()
			_, apiKey := e.key(t)
			v := start(t, e)
			v.accepts(apiKey)
			time.Sleep(5 * time.Second)
			e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return true } })
			change := func() {
				e.changeRole(func(r *record.Record) { r.Scopes = nil })
				time.Sleep(2 * time.Second)
			}
			if before {
				change()
			}
			e.restart()
			time.Sleep(2 * time.Second)
			if !before {
				v.accepts(apiKey)
				change()
			}
			v.unavailable(apiKey)
			e.setDown(true)
			time.Sleep(2 * time.Second)
			v.unavailable(apiKey)
		})
	}
}

// checklist is an engine that judges as the real one whether a verifier may still accept a key that was
// changed.
type checklist struct {
	*engine
	maxStale time.Duration

	mu    sync.Mutex
	boots map[string]*heardBoot
}

type heardBoot struct {
	epoch   string
	seq     uint64
	last    time.Time
	stopped bool
}

func (c *checklist) Sync(ctx context.Context, r verifier.SyncRequest) (verifier.SyncAnswer, error) {
	if err := c.way(ctx); err != nil {
		return verifier.SyncAnswer{}, err
	}
	c.mu.Lock()
	if former := c.boots[r.Replaces]; former != nil {
		former.stopped = true
	}
	c.boots[r.Boot] = &heardBoot{r.Epoch, r.Seq, time.Now(), r.Stopped}
	c.mu.Unlock()
	return c.engine.Sync(ctx, r)
}

// passed reports whether no verifier accepts what a key was before its last change.
func (c *checklist) passed(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	epoch, since := "", uint64(0)
	c.set(func() {
		epoch = c.epochName()
		for _, change := range c.log {
			if change.id == id {
				since = change.seq
			}
		}
	})
	for _, b := range c.boots {
		if !b.stopped && (b.epoch != epoch || b.seq < since) && time.Since(b.last) < c.maxStale {
			return false
		}
	}
	return true
}

// TestAFailoverBeforeEachPoll lets Vault fail over before three polls in a row. All keys are looked up after each
// failover but the last one, after which none can be. They are accepted until MaxStale after the poll before that, and
// incidents wait for it.
func TestAFailoverBeforeEachPoll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		c := &checklist{engine: e, maxStale: 10 * time.Minute, boots: map[string]*heardBoot{}}
		_, good := e.key(t)
		revoked, gone := e.key(t)
		v := start(t, e, func(config *verifier.Config) { config.Engine, config.PollInterval = c, 30*time.Second })
		v.accepts(good)
		v.accepts(gone)
		time.Sleep(15 * time.Second) // so that no failover is at the time of a poll
		for range 2 {
			e.restart()
			time.Sleep(30 * time.Second)
		}
		e.revoke(revoked)
		e.restart()
		e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return true } })
		for range 19 {
			time.Sleep(30 * time.Second)
			v.accepts(good)
			if c.passed(revoked) && v.verify(gone).Verdict == verifier.Accepted {
				t.Fatal("a key is accepted although an incident says that it is not")
			}
		}
		time.Sleep(30 * time.Second)
		v.unavailable(good)
		v.unavailable(gone)
		e.set(func() { e.refuse = nil })
		time.Sleep(time.Minute)
		v.accepts(good)
		v.refuses(record.CodeRevoked, gone)
		if !c.passed(revoked) {
			t.Error("incidents still wait for the verifier")
		}
	})
}

// process is the connection of one process. It is cut when the process is killed.
type process struct {
	*checklist
	killed atomic.Bool
}

func (p *process) Sync(ctx context.Context, r verifier.SyncRequest) (verifier.SyncAnswer, error) {
	if p.killed.Load() {
		return verifier.SyncAnswer{}, errDown
	}
	return p.checklist.Sync(ctx, r)
}

// TestIncidentsAndVerifiersAgree lets Vault and the verifier fail at random. A revoked key is never accepted once
// an incident has said so, and a key that was confirmed in the last 10 minutes is always accepted.
func TestIncidentsAndVerifiersAgree(t *testing.T) {
	const maxStale = 10 * time.Minute
	for seed := range uint64(40) {
		inBubbleNamed(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			e, m := newEngine(), newMachine(t)
			c := &checklist{engine: e, maxStale: maxStale, boots: map[string]*heardBoot{}}
			withFile := seed%2 == 0
			var now *process
			begin := func() *edge {
				now = &process{checklist: c}
				if !withFile {
					return start(t, e, func(c *verifier.Config) { c.Engine = now })
				}
				return m.start(now)
			}
			v := begin()
			ids, apiKeys := make([]string, 30), make([]string, 30)
			revoked, passed := map[int]bool{}, map[int]bool{}
			for i := range ids {
				ids[i], apiKeys[i] = e.key(t)
				v.accepts(apiKeys[i])
			}
			var confirmed time.Time
			unasked := time.Duration(0) // for how long only the feed has answered since
			history := ""
			check := func() {
				t.Helper()
				for i, apiKey := range apiKeys {
					passed[i] = passed[i] || revoked[i] && c.passed(ids[i])
					verdict := v.verify(apiKey).Verdict
					if passed[i] && verdict == verifier.Accepted {
						t.Fatalf("a key is accepted although an incident says that it is not:%s", history)
					}
					if !revoked[i] && verdict != verifier.Accepted && time.Since(confirmed) < maxStale-3*time.Second && unasked < 10*time.Second {
						t.Fatalf("a key is %s %s after it was confirmed:%s\n%s", verdict, time.Since(confirmed), history, m.log.String())
					}
				}
			}
			for range 60 {
				does := ""
				switch n := random.IntN(10); {
				case n < 3:
					does = "cut"
					e.setDown(true)
				case n < 5:
					does = "back"
					e.setDown(false)
				case n < 6:
					does = "failover"
					e.restart()
				case n < 7:
					refuses := random.IntN(2) == 0
					does = fmt.Sprint("refuses lookups=", refuses)
					e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return refuses } })
				case n < 9:
					i := random.IntN(len(ids))
					does = fmt.Sprint("revoke ", i)
					e.revoke(ids[i])
					revoked[i], passed[i] = true, false
				case withFile && random.IntN(2) == 0:
					does = "kill"
					m.crash()
					now.killed.Store(true)
					v.stop()
					v = begin()
				case withFile:
					does = "stop"
					v.stop()
					v = begin()
				}
				pause := time.Duration(random.Int64N(int64(3 * time.Second)))
				if random.IntN(3) == 0 {
					pause *= 60
				}
				history += fmt.Sprintf("\n%s, %s", does, pause)
				well := false
				e.set(func() {
					refuses := e.refuse != nil && e.refuse(verifier.LookupRequest{})
					if well = !e.down && !refuses; !e.down && refuses {
						unasked += pause
					}
				})
				check()
				for slept := time.Duration(0); slept < pause; slept += pause / 4 {
					time.Sleep(pause / 4)
					check()
				}
				if well && pause > 5*time.Second {
					confirmed, unasked = time.Now(), 0
				}
			}
		})
	}
}
