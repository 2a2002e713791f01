// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// unknownKeyPause is the pause between two lookups for unknown keys, if several come at
// once. A lookup costs Vault as much as dozens of decisions cost here, so those who
// come during the pause share one.
const unknownKeyPause = 20 * time.Millisecond

// subject is what a question is about: the id of a key, or the digest of a token that
// may be imported. The other one is zero.
type subject struct {
	id     keyID
	digest token.Digest
}

// anyImport asks whether the mount has imported tokens by now. It is shared by all
// requests whose token only an import could have. It is the digest of the empty text,
// which no token has.
var anyImport = subject{digest: token.Sum("")}

// pendingLookup is one of the questions that the next lookup asks. Requests that arrive before it is sent
// share it, because the answer is then newer than each of them. Nothing in it changes
// once done is closed.
type pendingLookup struct {
	subject
	waiting int
	// fromMemory means that no budget has paid for the question. The engine then
	// answers only if it has to read nothing from storage.
	fromMemory bool
	done       chan struct{}

	outcome outcome
	record  *record.Record // if it was found
	clock   vaultClock
	// generation and seq are the position in the feed that the answer belongs to.
	generation uint32
	seq        uint64
	// noImports means that the mount has no imported tokens.
	noImports bool
	err       error
}

// outcome is what the engine answered about a subject.
type outcome uint8

const (
	unanswered outcome = iota
	found
	missing
)

// lookupQueue sends lookups, a few at a time. There is one for keys that are cached or were
// named by the feed lately, and one for unknown keys, so that a flood of them does not delay known ones.
type lookupQueue struct {
	v       *Verifier
	senders int           // the greatest number of lookups at a time
	queue   int           // the greatest number of questions that wait
	patient int           // the greatest number of requests that wait
	pause   time.Duration // the pause after a lookup for several requests

	mu       sync.Mutex
	next     mono                       // when the next lookup may be sent
	pending  map[subject]*pendingLookup // not sent yet
	urgent   []*pendingLookup
	quiet    []*pendingLookup
	sending  int  // the number of senders that run
	coming   bool // one of them is about to take a lookup
	waiting  int
	stopping bool
}

func newLookupQueue(v *Verifier, senders, queue int, pause time.Duration) *lookupQueue {
	return &lookupQueue{v: v, senders: senders, queue: queue, pause: pause, patient: min(queue, maxWaiting), pending: map[subject]*pendingLookup{}}
}

// ask asks the engine about s and waits for the answer. The question is sent after the
// call, so the answer is newer than the request. It is charged to the budget from, unless
// paid shows that the request has paid it already. If the budget of unknown keys is empty, the
// engine is still asked, but answers only what it has in memory. ask returns errLimited if
// it gets no answer because a budget is empty or too many requests wait, and an
// ErrUnavailable if ctx ends first.
func (l *lookupQueue) ask(ctx context.Context, s subject, paid *charges, from *budget) (*pendingLookup, error) {
	f, err := l.join(s, paid, from)
	if err != nil {
		return nil, err
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	}
	l.mu.Lock()
	l.waiting--
	l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if f.err == nil && f.fromMemory && f.outcome == unanswered {
		l.v.stats.limited.Add(1)
		l.v.fillInFlood()
		return nil, errLimited
	}
	return f, f.err
}

func (l *lookupQueue) join(s subject, by *charges, from *budget) (*pendingLookup, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopping {
		return nil, errClosed
	}
	if l.waiting >= l.patient {
		l.v.stats.limited.Add(1)
		return nil, errLimited
	}
	f := l.pending[s]
	if f == nil {
		paid := s == anyImport || by.pay(from, l.v.now())
		if len(l.pending) >= l.queue || !paid && (from != &l.v.budgets.unknownKeys || !l.v.mount.Load().fromMemory) {
			l.v.stats.limited.Add(1)
			return nil, errLimited
		}
		f = &pendingLookup{subject: s, fromMemory: !paid, done: make(chan struct{})}
		l.pending[s] = f
	} else if f.fromMemory && by.pay(from, l.v.now()) {
		f.fromMemory = false
	}
	if f.waiting == 0 {
		l.urgent = append(l.urgent, f)
	}
	f.waiting++
	l.waiting++
	l.start()
	return f, nil
}

// budgets bound how often requests that are refused may ask Vault. knownKeys is for
// requests with a cached secret, wrongSecrets for those with the id of a known key and
// another secret, and unknownKeys for the rest. An id is public, so without separate
// budgets somebody without a key could use up that of the clients.
type budgets struct{ knownKeys, wrongSecrets, unknownKeys budget }

// budget bounds how many requests a second may ask and then be refused. It holds at
// most the amount of two seconds.
type budget struct {
	mu              sync.Mutex
	perSecond, left float64
	at              mono
}

// charges lists the budgets that a request was charged to, each once, however many
// questions it has.
type charges []*budget

func (f *charges) pay(b *budget, now mono) bool {
	if slices.Contains(*f, b) {
		return true
	}
	if !b.take(now) {
		return false
	}
	*f = append(*f, b)
	return true
}

// change moves the charge from one budget to another, if the other one has enough left.
func (f *charges) change(from, to *budget, now mono) {
	if slices.Contains(*f, from) && f.pay(to, now) {
		from.give()
		*f = slices.DeleteFunc(*f, func(b *budget) bool { return b == from })
	}
}

// refund gives back what a request has paid, once it is accepted. So a start with an
// empty cache is not slowed down.
func (f *charges) refund() {
	for _, b := range *f {
		b.give()
	}
	*f = nil
}

func (b *budget) open(perSecond float64) {
	b.perSecond, b.left = perSecond, max(1, 2*perSecond)
}

func (b *budget) take(now mono) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left = min(b.left+b.perSecond*time.Duration(now-b.at).Seconds(), max(1, 2*b.perSecond))
	b.at = now
	if b.left < 1 {
		return false
	}
	b.left--
	return true
}

func (b *budget) give() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left = min(b.left+1, max(1, 2*b.perSecond))
}

// refetch fetches the records of these keys in the background. If the queue is full, it
// leaves the rest out: their next use fetches them.
func (l *lookupQueue) refetch(ids []keyID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		s := subject{id: id}
		if l.stopping || len(l.pending) >= l.queue {
			break
		}
		if l.pending[s] == nil {
			f := &pendingLookup{subject: s, done: make(chan struct{})}
			l.pending[s] = f
			l.quiet = append(l.quiet, f)
		}
	}
	l.start()
}

// start starts another sender if there is a question and no sender is about to take it.
// Those whose lookup is under way may take long. The caller holds l.mu.
func (l *lookupQueue) start() {
	if l.sending < l.senders && !l.coming && len(l.urgent)+len(l.quiet) > 0 && !l.stopping {
		l.sending++
		l.coming = true
		l.v.background.Add(1)
		go l.send()
	}
}

// stop lets no more questions begin, and fails those that wait.
func (l *lookupQueue) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopping = true
	for s, f := range l.pending {
		delete(l.pending, s)
		f.err = errClosed
		close(f.done)
	}
	l.urgent, l.quiet = nil, nil
}
