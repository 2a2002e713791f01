// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// machine is the computer on which verifiers with a cache file run. Its wall clock is ahead of that of
// the test by ahead.
type machine struct {
	t     *testing.T
	file  string
	boot  string
	on    time.Time
	ahead time.Duration
	// suspended is for how long it was suspended, which the clock of the test does not show.
	suspended atomic.Int64
	fault     func(operation string) error
	log       sharedLog
	// runEnds ends Run before Close, as programs do that use one context for all.
	runEnds bool
}

func newMachine(t *testing.T) *machine {
	return &machine{t: t, file: filepath.Join(t.TempDir(), "cache"), boot: "boot-1", on: time.Now()}
}

func (m *machine) reboot() { m.boot, m.on = m.boot+"x", time.Now() }

// start runs a verifier with the cache file, and waits for the end of its first poll.
func (m *machine) start(e verifier.Engine, change ...func(*verifier.Config)) *edge {
	m.t.Helper()
	c := verifier.Config{Engine: e, Name: "edge-1", Source: "eu", CacheFile: m.file, Logger: slog.New(slog.NewTextHandler(&m.log, nil))}
	for _, f := range change {
		f(&c)
	}
	v := must(verifier.New(c))
	on := m.on
	v.SetMachine(m.boot, func() time.Duration { return time.Since(on) + time.Duration(m.suspended.Load()) }, func() time.Time { return time.Now().Add(m.ahead) })
	if m.fault != nil {
		v.SetDisk(m.fault)
	}
	ctx, cancel := context.WithCancel(m.t.Context())
	ran := make(chan error, 1)
	go func() { ran <- v.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		if m.runEnds {
			cancel()
			time.Sleep(time.Second)
		}
		_ = v.Close(context.WithoutCancel(ctx))
		cancel()
		if err := <-ran; !errors.Is(err, context.Canceled) {
			m.t.Errorf("Run ended with %v", err)
		}
	})
	m.t.Cleanup(stop)
	time.Sleep(10 * time.Millisecond)
	synctest.Wait()
	return &edge{Verifier: v, t: m.t, stop: stop}
}

// withCacheFile returns an engine with one key, and a machine whose verifier has accepted it.
func withCacheFile(t *testing.T) (e *engine, m *machine, v *edge, id, apiKey string) {
	t.Helper()
	e, m = newEngine(), newMachine(t)
	id, apiKey = e.key(t)
	v = m.start(e)
	v.accepts(apiKey)
	return e, m, v, id, apiKey
}

// crash leaves a copy of the file as it is, as if the process had been killed now.
func (m *machine) crash() {
	m.t.Helper()
	content := must(os.ReadFile(m.file))
	m.file += "x"
	m.write(content)
}

func (m *machine) write(content []byte) {
	m.t.Helper()
	if err := os.WriteFile(m.file, content, 0o600); err != nil {
		m.t.Fatal(err)
	}
}

func (e *engine) lastSync() verifier.SyncRequest {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.syncs[len(e.syncs)-1]
}

func (e *engine) setDown(down bool) { e.set(func() { e.down = down }) }

// TestAVerifierStartsWithoutVault restarts a verifier again and again while Vault is down. Until
// MaxStale is over, it accepts all keys that it knew, and after that none.
func TestAVerifierStartsWithoutVault(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m := newEngine(), newMachine(t)
		_, apiKey := e.key(t)
		_, other := e.key(t)
		e.imported(t, "a-key-of-another-system")
		v := m.start(e)
		v.accepts(apiKey)
		v.accepts("a-key-of-another-system")
		time.Sleep(30 * time.Minute)
		e.setDown(true)
		lost := time.Now()
		for i := range 50 {
			if i%2 == 0 {
				m.crash()
			} else {
				v.stop()
			}
			if i%10 == 9 {
				m.reboot()
			}
			v = m.start(e)
			v.accepts(apiKey)
			v.accepts("a-key-of-another-system")
			v.unavailable(other)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(10*time.Minute - 2*time.Second - time.Since(lost))
		v.accepts(apiKey)
		time.Sleep(2 * time.Second)
		v.unavailable(apiKey)
		v.stop()
		v = m.start(e)
		v.unavailable(apiKey)
		e.setDown(false)
		time.Sleep(2 * time.Second)
		v.accepts(apiKey)
	})
}

// TestNothingIsAcceptedFromTheFileBeforeVaultWasAsked lets Vault hang when the verifier starts.
func TestNothingIsAcceptedFromTheFileBeforeVaultWasAsked(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, v, _, apiKey := withCacheFile(t)
		time.Sleep(2 * time.Second)
		v.stop()
		e.set(func() { e.hang = true })
		v = m.start(e, func(c *verifier.Config) { c.VerifyTimeout = 100 * time.Millisecond })
		v.unavailable(apiKey)
		time.Sleep(2 * time.Second)
		v.accepts(apiKey)
		v.stop()
		m.start(e).accepts(apiKey) // it waits until Vault has failed
	})
}

// TestTheNextProcessGoesOnFromTheFile checks that a verifier that starts again while Vault is there needs
// no look-ups, hears of what has changed meanwhile, and takes the place of the one before.
func TestTheNextProcessGoesOnFromTheFile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, v, _, apiKey := withCacheFile(t)
		revoked, gone := e.key(t)
		v.accepts(gone)
		time.Sleep(2 * time.Second)
		m.crash()
		v.stop()
		last := e.lastSync()
		if last.Stopped {
			t.Error("a verifier with a cache file has signed off")
		}
		e.revoke(revoked)
		e.set(func() { e.lookups = nil })
		v = m.start(e)
		next := e.lastSync()
		if next.Epoch != last.Epoch || next.Seq != last.Seq || next.Replaces != last.Boot || next.Boot == last.Boot {
			t.Errorf("after %+v came %+v", last, next)
		}
		v.accepts(apiKey)
		v.refuses("REVOKED", gone)
		e.set(func() {
			for _, l := range e.lookups {
				for _, id := range l.KeyIDs {
					if id != revoked {
						t.Errorf("the key %s was looked up again", id)
					}
				}
			}
		})
		// After a failover, it looks everything up again.
		time.Sleep(2 * time.Second)
		v.stop()
		e.restart()
		v = m.start(e)
		time.Sleep(3 * time.Second)
		e.setDown(true)
		time.Sleep(9 * time.Minute)
		v.accepts(apiKey)
	})
}

// TestAProcessThatHadReportedAllIsSignedOff checks that a verifier that starts again after a clean stop
// signs the former process off, once Vault knows the new one. So no use counts as lost. If a process
// in between has accepted keys without Vault, its uses are lost, and the first one is replaced.
func TestAProcessThatHadReportedAllIsSignedOff(t *testing.T) {
	for name, runEnds := range map[string]bool{"Close ends Run": false, "Run ends before Close": true, "another process in between": false} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, m := newEngine(), newMachine(t)
			m.runEnds = runEnds
			between := name == "another process in between"
			_, apiKey := e.key(t)
			v := m.start(e)
			v.accepts(apiKey)
			time.Sleep(2 * time.Second)
			v.stop()
			former := e.lastSync().Boot
			if between {
				e.setDown(true)
				m.start(e).accepts(apiKey)
				m.crash()
				e.setDown(false)
			}
			e.set(func() { e.syncs = nil })
			m.start(e)
			e.set(func() {
				first, last := e.syncs[0], e.syncs[len(e.syncs)-1]
				if between && first.Replaces != former || !between && (first.Replaces != "" || first.Boot == former || !last.Stopped || last.Boot != former) {
					t.Errorf("the former process was %s, and the next one says %+v", former, e.syncs)
				}
			})
		})
	}
}

// TestWhatWasConfirmedIsInTheFile revokes a key, and kills the verifier once it has told Vault that it
// knows. The next process does not accept the key, even if Vault is down.
func TestWhatWasConfirmedIsInTheFile(t *testing.T) {
	changes := map[string]func(e *engine, id string){
		"revoked":          func(e *engine, id string) { e.revoke(id) },
		"deleted":          func(e *engine, id string) { e.remove(id) },
		"the role changed": func(e *engine, _ string) { e.changeRole(func(r *record.Record) { r.Enabled = false }) },
		"all changed":      func(e *engine, id string) { e.restart(); e.revoke(id) },
	}
	for name, change := range changes {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, m, _, id, apiKey := withCacheFile(t)
			time.Sleep(5 * time.Second)
			// Nothing can be looked up, so the file has no newer record. After a failover, the verifier has to
			// look up all keys before it confirms that.
			e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return name != "all changed" } })
			boot := e.lastSync().Boot
			change(e, id)
			for told := false; !told; time.Sleep(10 * time.Millisecond) {
				last := e.lastSync()
				told = last.Boot == boot && (last.Stopped || last.Epoch == e.epochName() && last.Seq == e.seq)
			}
			m.crash()
			e.setDown(true)
			m.start(e).unavailable(apiKey)
		})
	}
}

// TestAHangingDiskDelaysNoRevocation checks that a key is refused although the file cannot be written, and
// that Vault is not told so. After a while the verifier goes on under a new boot, so that Vault waits for
// the file. Once the disk works, the file is replaced.
func TestAHangingDiskDelaysNoRevocation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m := newEngine(), newMachine(t)
		id, apiKey := e.key(t)
		var hangs atomic.Bool
		works := make(chan struct{})
		m.fault = func(string) error {
			if hangs.Load() {
				<-works
			}
			return nil
		}
		v := m.start(e)
		v.accepts(apiKey)
		time.Sleep(5 * time.Second)
		before := e.lastSync()
		hangs.Store(true)
		time.Sleep(time.Second)
		e.revoke(id)
		time.Sleep(1100 * time.Millisecond)
		v.refuses("REVOKED", apiKey)
		time.Sleep(3 * time.Second)
		if now := e.lastSync(); now.Seq != before.Seq || now.Boot != before.Boot {
			t.Errorf("Vault is told %+v, but the file has no more than %+v", now, before)
		}
		time.Sleep(5 * time.Second)
		left := e.lastSync()
		if left.Seq != e.seq || left.Boot == before.Boot || left.Replaces != "" {
			t.Errorf("without its file, the verifier tells Vault %+v", left)
		}
		e.restart()
		e.key(t)
		time.Sleep(3 * time.Second)
		if now := e.lastSync(); now.Epoch != e.epochName() || now.Seq != e.seq {
			t.Errorf("after a failover, it tells Vault %+v", now)
		}
		hangs.Store(false)
		close(works)
		time.Sleep(3 * time.Second)
		if now := e.lastSync(); now.Boot != left.Boot || now.Replaces != before.Boot {
			t.Errorf("once the file is written, it tells Vault %+v", now)
		}
		m.crash()
		e.setDown(true)
		m.start(e).unavailable(apiKey)
	})
}

// TestADiskThatIsFull checks that a file is deleted if a change cannot be written. Only if that fails too,
// Vault has to wait for it.
func TestADiskThatIsFull(t *testing.T) {
	for name, removes := range map[string]bool{"the file can be deleted": true, "and the file cannot be deleted": false} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, m := newEngine(), newMachine(t)
			id, apiKey := e.key(t)
			_, other := e.key(t)
			var full atomic.Bool
			m.fault = func(operation string) error {
				if full.Load() && (operation != "remove" || !removes) {
					return errors.New("no space left on device")
				}
				return nil
			}
			v := m.start(e)
			v.accepts(apiKey)
			v.accepts(other)
			time.Sleep(5 * time.Second)
			before := e.lastSync()
			full.Store(true)
			time.Sleep(5 * time.Second)
			if _, err := os.Stat(m.file); err != nil {
				t.Errorf("nothing has changed, and the file is gone: %v", err)
			}
			e.revoke(id)
			time.Sleep(3 * time.Second)
			v.refuses("REVOKED", apiKey)
			now := e.lastSync()
			if _, err := os.Stat(m.file); errors.Is(err, fs.ErrNotExist) != removes {
				t.Errorf("the file: %v", err)
			}
			if now.Seq != e.seq || (now.Boot == before.Boot) != removes || now.Replaces != "" {
				t.Errorf("the verifier tells Vault %+v", now)
			}
			full.Store(false)
			time.Sleep(time.Minute)
			if now := e.lastSync(); !removes && now.Replaces != before.Boot {
				t.Errorf("once the file is replaced, the verifier tells Vault %+v", now)
			}
			v.stop()
			e.setDown(true)
			v = m.start(e)
			v.unavailable(apiKey)
			v.accepts(other)
			if n := strings.Count(m.log.String(), "cannot be used now"); n != 1 {
				t.Errorf("%d lines say that the file cannot be used", n)
			}
		})
	}
}

func inBubbleNamed(t *testing.T, name string, f func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { inBubble(t, f) })
}

// elsewhere is an engine at another mount.
type elsewhere struct{ *engine }

func (elsewhere) Location() string { return "https://vault.example.com/v1/other" }

// TestAFileThatCountsAsNone spoils the file in many ways.
func TestAFileThatCountsAsNone(t *testing.T) {
	type spoilt struct {
		spoil  func(m *machine, content []byte)
		usable bool
	}
	for name, tc := range map[string]spoilt{
		"whole":                      {func(*machine, []byte) {}, true},
		"cut off":                    {func(m *machine, content []byte) { m.write(append(content, "0123abcd {\"feed\""...)) }, true},
		"damaged":                    {func(m *machine, content []byte) { content[len(content)/2] ^= 1; m.write(content) }, false},
		"a line is missing":          {func(m *machine, content []byte) { m.write(content[bytes.IndexByte(content, '\n')+1:]) }, false},
		"nonsense":                   {func(m *machine, _ []byte) { m.write([]byte("hello\n")) }, false},
		"empty":                      {func(m *machine, _ []byte) { m.write(nil) }, false},
		"another format":             {func(m *machine, _ []byte) { m.write([]byte("5a4a0da2 {\"head\":{\"version\":9,\"vault\":\"\"}}\n")) }, false},
		"missing":                    {func(m *machine, _ []byte) { m.file += "y" }, false},
		"writable for others":        {func(m *machine, _ []byte) { _ = os.Chmod(m.file, 0o620) }, false},
		"readable for others":        {func(m *machine, _ []byte) { _ = os.Chmod(m.file, 0o644) }, true},
		"from the future":            {func(m *machine, _ []byte) { m.on = m.on.Add(time.Hour) }, false},
		"the wall clock is set back": {func(m *machine, _ []byte) { m.ahead = -time.Hour }, true},
		"the wall clock is set back, after a reboot":  {func(m *machine, _ []byte) { m.ahead = -time.Hour; m.reboot() }, false},
		"the wall clock is set ahead":                 {func(m *machine, _ []byte) { m.ahead = time.Hour }, true},
		"the wall clock is set ahead, after a reboot": {func(m *machine, _ []byte) { m.ahead = time.Hour; m.reboot() }, false},
	} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, m, v, _, apiKey := withCacheFile(t)
			time.Sleep(5 * time.Second)
			v.stop()
			content := must(os.ReadFile(m.file))
			if strings.Contains(string(content), apiKey[len(apiKey)-20:]) {
				t.Error("the file has a part of a key")
			}
			tc.spoil(m, content)
			e.setDown(true)
			v = m.start(e)
			if got := v.verify(apiKey).Verdict; (got == verifier.Accepted) != tc.usable {
				t.Errorf("the key is %s\n%s", got, m.log.String())
			}
			e.setDown(false)
			time.Sleep(5 * time.Second)
			v.accepts(apiKey)
			v.stop()
			if info, err := os.Stat(m.file); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("the file has the mode %v (%v)", info.Mode(), err)
			}
			e.setDown(true)
			m.start(e).accepts(apiKey)
			e.setDown(false)
		})
	}
}

// TestAFileOfAnotherMountCountsAsNone checks that keys of one mount are not accepted for another.
func TestAFileOfAnotherMountCountsAsNone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, v, _, apiKey := withCacheFile(t)
		time.Sleep(2 * time.Second)
		v.stop()
		e.setDown(true)
		m.start(elsewhere{e}).unavailable(apiKey)
	})
}

// TestTheShorterMaxStaleCounts restarts a verifier twice during an outage of Vault. The shortest MaxStale
// counts from the last answer, however long the first process has gone on, and however old its file is.
func TestTheShorterMaxStaleCounts(t *testing.T) {
	const short, long = 2 * time.Minute, 8 * time.Minute
	for _, stale := range [][2]time.Duration{{short, long}, {short, short}, {long, short}} {
		for _, waits := range [][2]time.Duration{{0, 0}, {time.Minute, 0}, {0, time.Minute}, {short / 3, short / 3}, {short, 0}, {0, short}} {
			inBubbleNamed(t, fmt.Sprint(stale, waits), func(t *testing.T) {
				e, m := newEngine(), newMachine(t)
				_, apiKey := e.key(t)
				v := m.start(e, func(c *verifier.Config) { c.MaxStale = stale[0] })
				v.accepts(apiKey)
				time.Sleep(5 * time.Second)
				e.setDown(true)
				end := time.Now().Add(short)
				time.Sleep(waits[0])
				v.stop()
				time.Sleep(waits[1])
				v = m.start(e, func(c *verifier.Config) { c.MaxStale = stale[1] })
				if time.Now().Before(end) {
					v.stop()
					v = m.start(e, func(c *verifier.Config) { c.MaxStale = stale[0] })
					time.Sleep(time.Until(end) - 3*time.Second)
					v.accepts(apiKey)
				}
				time.Sleep(time.Until(end))
				v.unavailable(apiKey)
			})
		}
	}
}

// TestOneProcessUsesTheFile starts two verifiers with the same file. The second one knows nothing without
// Vault until the first one has ended.
func TestOneProcessUsesTheFile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, first, _, apiKey := withCacheFile(t)
		time.Sleep(5 * time.Second)
		e.setDown(true)
		second := m.start(e)
		time.Sleep(5 * time.Second)
		second.unavailable(apiKey)
		first.accepts(apiKey)
		first.stop()
		time.Sleep(3 * time.Second)
		second.accepts(apiKey)
		if !strings.Contains(m.log.String(), "another process uses it") {
			t.Error("the log does not say why the file is not used")
		}
	})
}

// TestAFileIsTakenOverWhileVaultIsThere starts a verifier before the one with the same file has ended, as a
// rolling deployment does. It keeps the keys that it knows, and adds those in the file.
func TestAFileIsTakenOverWhileVaultIsThere(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m := newEngine(), newMachine(t)
		_, both := e.key(t)
		_, former := e.key(t)
		revoked, gone := e.key(t)
		first := m.start(e)
		first.accepts(both)
		first.accepts(former)
		first.accepts(gone)
		time.Sleep(10 * time.Minute)
		second := m.start(e)
		second.accepts(both)
		time.Sleep(7 * time.Minute)
		first.stop()
		e.revoke(revoked)
		time.Sleep(3 * time.Second)
		e.setDown(true)
		time.Sleep(3 * time.Second)
		second.accepts(both)
		second.accepts(former)
		second.unavailable(gone)
		second.stop()
		third := m.start(e)
		third.accepts(both)
		third.accepts(former)
		third.unavailable(gone)
	})
}

// TestAFileDoesNotGrowFromStartToStart restarts a verifier before the file is long enough to be written anew.
func TestAFileDoesNotGrowFromStartToStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m := newEngine(), newMachine(t)
		_, apiKey := e.key(t)
		var sizes []int64
		for range 5 {
			v := m.start(e)
			v.accepts(apiKey)
			time.Sleep(3 * time.Minute)
			v.stop()
			sizes = append(sizes, must(os.Stat(m.file)).Size())
		}
		if sizes[4] > sizes[0]*3/2 {
			t.Errorf("after each start the file has %d bytes", sizes)
		}
	})
}

// TestAFileThatMayComeBackIsDeleted lets the disk fail after the file was replaced: after a crash, the former
// one could be there again, without the changes since.
func TestAFileThatMayComeBackIsDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, v, _, apiKey := withCacheFile(t)
		time.Sleep(2 * time.Second)
		v.stop()
		m.fault = func(operation string) error {
			if operation == "sync" {
				return errors.New("input/output error")
			}
			return nil
		}
		m.start(e).accepts(apiKey)
		time.Sleep(2 * time.Second)
		if _, err := os.Stat(m.file); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the file is still there (%v)", err)
		}
	})
}

// TestAKeyThatWasLookedUpBeforeTheFeedNamedItIsInTheFile changes a key without a difference for verifiers. The
// verifier looks it up before the feed has named it, and so does not need to do that again.
func TestAKeyThatWasLookedUpBeforeTheFeedNamedItIsInTheFile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m, v, id, apiKey := withCacheFile(t)
		time.Sleep(2 * time.Second)
		e.change(id, func(*record.Record) {})
		v.refuses(record.CodeNotFound, newToken(t, id))
		time.Sleep(2 * time.Second)
		m.crash()
		e.setDown(true)
		m.start(e).accepts(apiKey)
	})
}

// failing is an engine that cannot be reached. It remembers the first request.
type failing struct {
	*engine
	first chan time.Time
}

func (f failing) Sync(context.Context, verifier.SyncRequest) (verifier.SyncAnswer, error) {
	select {
	case f.first <- time.Now():
	default:
	}
	return verifier.SyncAnswer{}, errDown
}

// TestAFileThatIsReadSlowly checks that keys are looked up if the verifier has asked Vault before it had read
// them from its file, so that they are accepted if Vault is lost after that.
func TestAFileThatIsReadSlowly(t *testing.T) {
	for _, failover := range []bool{false, true} {
		inBubbleNamed(t, fmt.Sprint("failover=", failover), func(t *testing.T) {
			e, m, v, _, apiKey := withCacheFile(t)
			revoked, gone := e.key(t)
			v.accepts(gone)
			time.Sleep(5 * time.Second)
			v.stop()
			if failover {
				e.restart()
			}
			e.revoke(revoked)
			m.fault = func(operation string) error {
				if operation == "read" {
					time.Sleep(5 * time.Second)
				}
				return nil
			}
			v = m.start(e)
			time.Sleep(10 * time.Second)
			e.setDown(true)
			v.accepts(apiKey)
			v.unavailable(gone)
		})
	}
}

// TestFiftyThousandKeysAreReadyInASecond starts a verifier with a large file without Vault. All keys are
// accepted one second after the first request to Vault has failed.
func TestFiftyThousandKeysAreReadyInASecond(t *testing.T) {
	keys := 50_000
	if raceEnabled || testing.Short() {
		keys = 5_000
	}
	e := newEngine()
	_, apiKeys := e.manyKeys(t, keys)
	path := filepath.Join(t.TempDir(), "cache")
	v := start(t, e, func(c *verifier.Config) { c.CacheFile, c.FirstFill = path, true })
	for v.Health().CachedKeys < keys {
		time.Sleep(10 * time.Millisecond)
	}
	v.stop()
	down := failing{e, make(chan time.Time, 1)}
	began := time.Now()
	v = start(t, e, func(c *verifier.Config) { c.CacheFile, c.Engine = path, down })
	failed := <-down.first
	for !v.Health().Ready {
		time.Sleep(time.Millisecond)
	}
	ready := time.Now()
	v.acceptsAll(apiKeys)
	t.Logf("%d keys were read in %s, and ready %s after the first request", keys, failed.Sub(began), ready.Sub(failed))
	if ready.Sub(failed) > time.Second {
		t.Errorf("the keys were ready %s after the first request to Vault had failed", ready.Sub(failed))
	}
}
