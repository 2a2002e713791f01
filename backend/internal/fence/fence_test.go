// SPDX-License-Identifier: MPL-2.0

package fence

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// names is the storage of several processes. It fails or hangs when the test wants it.
type names struct {
	mu               sync.Mutex
	all              []string
	lists, puts      int
	noList, noWrite  error
	panics           bool
	hang             chan struct{} // a list waits until it is closed
	listed           chan struct{} // gets a value when a list is about to hang
	beforeFirstWrite func()
}

func (n *names) FenceEntries(ctx context.Context) ([]string, error) {
	n.mu.Lock()
	n.lists++
	hang, panics := n.hang, n.panics
	n.mu.Unlock()
	if panics {
		panic("a secret")
	}
	if hang != nil {
		n.listed <- struct{}{}
		<-hang
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.all), errors.Join(n.noList, ctx.Err())
}

func (n *names) PutFenceEntry(_ context.Context, name string) error {
	if do := n.beforeFirstWrite; do != nil {
		n.beforeFirstWrite = nil
		do()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.puts++
	if n.noWrite != nil {
		return n.noWrite
	}
	n.all = append(n.all, name)
	return nil
}

func (n *names) DropFenceEntry(_ context.Context, name string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.noWrite != nil {
		return n.noWrite
	}
	n.all = slices.DeleteFunc(n.all, func(s string) bool { return s == name })
	return nil
}

func (n *names) set(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *names) has(t *testing.T, want ...string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	got := slices.Clone(n.all)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("storage has %q, want %q", got, want)
	}
}

var errStorage = errors.New("storage is down")

type process struct {
	*Fence
	t          *testing.T
	superseded chan struct{}
	log        *bytes.Buffer
}

// start returns a process that has tried to take charge.
func start(t *testing.T, n *names, c clock.Clock, boot string) *process {
	t.Helper()
	p := &process{t: t, superseded: make(chan struct{}, 9), log: &bytes.Buffer{}}
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: p.log})
	p.Fence = New(n, c, boot, logger, NewWriteAccess(logger), func() { p.superseded <- struct{}{} })
	t.Cleanup(p.Close)
	if p.Superseded(t.Context()) {
		t.Errorf("%s is superseded when it starts", boot)
	}
	return p
}

// ended waits until a check of storage has ended.
func (p *process) ended() {
	if l := p.last.Load(); l.done != nil {
		<-l.done
	}
}

// settled reports whether the process is superseded, after a pause without requests and a
// check of storage.
func (p *process) settled(c *clock.Manual) bool {
	p.ended()
	c.Advance(Fresh)
	p.Superseded(p.t.Context())
	p.ended()
	return p.KnownSuperseded()
}

// goesOn fails the test with a message if the process is superseded once it has settled.
func (p *process) goesOn(c *clock.Manual, otherwise string) {
	p.t.Helper()
	if p.settled(c) {
		p.t.Error(otherwise)
	}
}

func TestTheLaterProcessIsInCharge(t *testing.T) {
	t.Parallel()
	n, c := &names{}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	n.has(t, "0000000001-a")
	a.goesOn(c, "a process alone is superseded")
	b := start(t, n, c, "B") // its name comes before the other one in order
	n.has(t, "0000000001-a", "0000000002-B")
	c.Advance(Every)
	a.Superseded(t.Context())
	<-a.superseded
	if !a.Superseded(t.Context()) || b.settled(c) {
		t.Error("the first goes on, or the second stands down")
	}
	b.Tidy(t.Context())
	n.has(t, "0000000002-B")
	lists := n.lists
	if !a.settled(c) || n.lists != lists || len(a.superseded) > 0 {
		t.Error("who is superseded asks again, or says so twice")
	}
}

func TestStorageIsAskedOnceASecondAtMost(t *testing.T) {
	t.Parallel()
	n, c := &names{}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	n.lists = 0
	for range 1000 {
		c.Advance(10 * time.Millisecond)
		a.Superseded(t.Context())
		a.ended()
	}
	if n.lists != 10 || n.puts != 1 {
		t.Errorf("%d lists and %d writes in 10 seconds", n.lists, n.puts)
	}
}

// TestAnIdleProcessAsksBeforeItAnswers checks that the first request after a pause waits
// for a check of storage, because the last one may be old.
func TestAnIdleProcessAsksBeforeItAnswers(t *testing.T) {
	t.Parallel()
	n, c := &names{}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	start(t, n, c, "b")
	c.Advance(Fresh)
	if !a.Superseded(t.Context()) {
		t.Error("the first request after a pause is answered by what was known before")
	}
}

// TestNumbersAreComparedAndNotTexts checks that entries in charge are compared by their
// numbers, whatever other names are in storage.
func TestNumbersAreComparedAndNotTexts(t *testing.T) {
	t.Parallel()
	n, c := &names{all: []string{"9-z", "0000000010-y", "folder/", "x", "-3-x", "99999999999999999999-x"}}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	if a.settled(c) || !slices.Contains(n.all, "0000000011-a") {
		t.Errorf("over: %v, storage has %q", a.KnownSuperseded(), n.all)
	}
}

// TestOfTwoThatStartedAtOnceOneStays checks that two processes never both stop answering.
// Each may have listed before the other wrote, or one has ended and its write came late.
func TestOfTwoThatStartedAtOnceOneStays(t *testing.T) {
	t.Parallel()
	for _, boot := range []string{"a", "c"} {
		n, c := &names{}, clock.NewManual(time.Time{})
		var late *process
		n.beforeFirstWrite = func() { late = start(t, n, c, "b") }
		p := start(t, n, c, boot)
		n.has(t, slices.Sorted(slices.Values([]string{"0000000001-b", "0000000001-" + boot}))...)
		p.goesOn(c, "a process stands down for one that may have ended")
		if !late.settled(c) || p.settled(c) {
			t.Error("both go on, or none")
		}
	}
}

// TestWhatIsGoneIsWrittenAgain checks that a process writes its entry again if a snapshot
// without it was restored.
func TestWhatIsGoneIsWrittenAgain(t *testing.T) {
	t.Parallel()
	n, c := &names{}, clock.NewManual(time.Time{})
	start(t, n, c, "before")
	a := start(t, n, c, "a")
	n.set(func() { n.all = []string{"0000000001-before"} }) // a snapshot of the storage was restored
	a.goesOn(c, "a process stands down because its entry is gone")
	n.has(t, "0000000001-before", "0000000002-a")
	a.Tidy(t.Context())
	n.has(t, "0000000002-a")
}

func TestAStorageThatFailsChangesNothing(t *testing.T) {
	t.Parallel()
	n, c := &names{noList: errStorage}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a") // the list has failed, so nothing is known
	n.set(func() { n.noList, n.noWrite = nil, errStorage })
	if a.settled(c) || n.puts != 1 {
		t.Errorf("over: %v after %d writes that failed", a.KnownSuperseded(), n.puts)
	}
	n.set(func() { n.noWrite = nil })
	a.goesOn(c, "superseded by nobody")
	n.has(t, "0000000001-a")
	n.set(func() { n.panics = true })
	a.goesOn(c, "a panic of storage ends the process")
	n.set(func() { n.panics, n.noList = false, errStorage })
	start(t, &names{}, c, "elsewhere")
	n.set(func() { n.all = append(n.all, "0000000002-b") })
	a.goesOn(c, "a failing storage ends the process")
	n.set(func() { n.noList = nil })
	if !a.settled(c) {
		t.Error("not superseded when storage answers again")
	}
	a.ended()
	if said := a.log.String(); strings.Contains(said, "WARN") || strings.Contains(said, "a secret") {
		t.Errorf("it is not quiet about it: %s", said)
	}
}

// TestAStorageThatHangsHoldsRequestsUpOnce checks that requests wait for a hanging storage
// only once, and only for a limited time.
func TestAStorageThatHangsHoldsRequestsUpOnce(t *testing.T) {
	t.Parallel()
	n, c := &names{listed: make(chan struct{}, 9)}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	hang := make(chan struct{})
	n.set(func() { n.hang = hang })
	c.Advance(Fresh)
	answered := make(chan bool)
	go func() { answered <- a.Superseded(t.Context()) }()
	<-n.listed
	gone, leave := context.WithCancel(t.Context())
	leave()
	if a.Superseded(gone) {
		t.Error("superseded for who does not wait")
	}
	for waiting := true; waiting; {
		select {
		case superseded := <-answered:
			waiting = false
			if superseded {
				t.Error("superseded by a storage that hangs")
			}
		case <-clock.System().After(time.Millisecond): // repeated until the request waits for the clock
			c.Advance(Patience / 4)
		}
	}
	for range 100 {
		c.Advance(time.Minute)
		if a.Superseded(t.Context()) { // it does not wait, because nobody moves the clock
			t.Fatal("superseded by a storage that hangs")
		}
	}
	n.set(func() { n.hang, n.noList = nil, errStorage })
	close(hang)
	a.ended()
	// That check has failed, so nobody waits for the next one.
	hang = make(chan struct{})
	n.set(func() { n.hang = hang })
	c.Advance(time.Minute)
	if a.Superseded(t.Context()) {
		t.Error("superseded by a storage that fails")
	}
	close(hang)
}

func TestAskingBetweenLooksAllocatesNothing(t *testing.T) {
	n, c := &names{}, clock.System()
	a := start(t, n, c, "a")
	a.last.Store(&look{began: c.Elapsed() + time.Hour})
	if got := testing.AllocsPerRun(1000, func() { a.Superseded(t.Context()) }); got > 0 {
		t.Errorf("%v allocations", got)
	}
}

func TestAProcessThatStopsWritesNothing(t *testing.T) {
	t.Parallel()
	n, c := &names{noWrite: errStorage}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	n.set(func() { n.noWrite = nil })
	a.Close()
	a.goesOn(c, "superseded by nobody")
	n.has(t)
}

// TestWhoIsRefusedAWriteForWantOfTheLeadIsInDoubt checks that a process stops answering
// once a write has shown that it does not lead. It answers again when a write of its own
// succeeds, which it tries at most once a second.
func TestWhoIsRefusedAWriteForWantOfTheLeadIsInDoubt(t *testing.T) {
	t.Parallel()
	n, c := &names{}, clock.NewManual(time.Time{})
	a := start(t, n, c, "a")
	n.set(func() { n.noWrite = errStorage })
	a.RecordRefusal()
	a.RecordRefusal()
	if !a.Superseded(t.Context()) || a.KnownSuperseded() {
		t.Error("not in doubt at once, or over for good")
	}
	for range 20 {
		c.Advance(Every / 10)
		if !a.Superseded(t.Context()) {
			t.Fatal("no doubt while no write is taken")
		}
		a.ended()
	}
	if n.puts != 3 {
		t.Errorf("%d writes, want the first and one in each of 2 seconds", n.puts)
	}
	n.set(func() { n.noWrite = nil })
	c.Advance(Every)
	a.Superseded(t.Context())
	a.ended()
	if a.Superseded(t.Context()) {
		t.Error("in doubt after a write")
	}
	n.has(t, "0000000001-a", "0000000001-a")
	if said := strings.Count(a.log.String(), "does not lead"); said != 1 {
		t.Errorf("it is said %d times", said)
	}
	a.RecordRefusal()
	if !a.Superseded(t.Context()) {
		t.Error("not in doubt a second time")
	}
}
