// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	// batchItems bounds the ids and digests of one lookup. The engine takes 1000, but
	// requests wait less for smaller lookups.
	batchItems = 500
)

// The reasons for ErrUnavailable.
var (
	errLimited     = fmt.Errorf("%w: too many keys that are not cached", ErrUnavailable)
	errNoAnswer    = fmt.Errorf("%w: the engine does not answer", ErrUnavailable)
	errNotLookedUp = fmt.Errorf("%w: the engine could not look the key up", ErrUnavailable)
	errClosed      = fmt.Errorf("%w: the verifier is closed", ErrUnavailable)
)

// send sends lookups until there is no question left.
func (l *lookupQueue) send() {
	defer l.v.background.Done()
	for first := true; ; first = false {
		if !first && !l.comeAgain() {
			return
		}
		l.hold()
		batch := l.take()
		if batch == nil {
			return
		}
		l.v.lookUp(batch)
	}
}

// comeAgain reports whether a sender that has sent a lookup should take the next one.
// It should not if another sender is about to.
func (l *lookupQueue) comeAgain() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.coming {
		l.sending--
		return false
	}
	l.coming = true
	return true
}

// hold waits until the next lookup may be sent.
func (l *lookupQueue) hold() {
	l.mu.Lock()
	wait := time.Duration(l.next - l.v.now())
	l.mu.Unlock()
	if wait > 0 {
		l.v.pause(l.v.life, wait)
	}
}

// take removes the questions of the next lookup from the queues, those that requests wait
// for first, and leaves the rest to another sender. It returns nil if there are none.
func (l *lookupQueue) take() []*pendingLookup {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.coming = false
	var batch []*pendingLookup
	for _, queue := range []*[]*pendingLookup{&l.urgent, &l.quiet} {
		n := 0
		for _, f := range *queue {
			if l.pending[f.subject] == f { // else it was sent from the other queue
				if len(batch) == batchItems {
					break
				}
				delete(l.pending, f.subject)
				batch = append(batch, f)
			}
			n++
		}
		*queue = slices.Delete(*queue, 0, n)
	}
	if len(batch) == 0 {
		l.sending--
	} else if len(batch) > 1 || batch[0].waiting > 1 {
		l.next = l.v.now() + mono(l.pause)
	}
	l.start()
	return batch
}

// lookUp asks the engine about a batch and wakes the requests that wait for the
// answers. If a lookup is refused, perhaps for its size, it is divided, and later ones
// are not larger than its halves.
func (v *Verifier) lookUp(batch []*pendingLookup) {
	for len(batch) > 0 {
		part := batch[:min(len(batch), int(v.lookupItems.Load()))]
		err := v.askFor(part)
		switch {
		case !judged(err):
		case len(part) > 1:
			v.lookupItems.Store(int32(len(part) / 2)) //nolint:gosec // at most batchItems
			continue
		default: // a single item is not too large, so the others would be refused too
			v.lookupItems.Store(batchItems)
			part = batch
		}
		v.lookupDone(err)
		for _, f := range part {
			if err != nil {
				f.err = errNoAnswer
			}
			close(f.done)
		}
		batch = batch[len(part):]
	}
}

// askFor asks the engine about these questions in one lookup, and stores in each what was
// answered about it.
func (v *Verifier) askFor(part []*pendingLookup) error {
	request := requestFor(part)
	if v.noMemory.Load() {
		request.InMemory = nil
	}
	if len(request.KeyIDs)+len(request.Digests)+len(request.InMemory) == 0 {
		return nil // every question stays unanswered
	}
	ctx, cancel := context.WithTimeout(v.life, v.config.RequestTimeout)
	defer cancel()
	v.stats.lookups.Add(1)
	sent := v.now()
	answer, err := v.engine.Lookup(ctx, request)
	if len(request.InMemory) > 0 && refused(err) {
		// A policy may list the allowed fields without this one, or the engine is
		// older.
		v.noMemory.Store(true)
		return v.askFor(part)
	}
	received := v.now()
	if err != nil {
		return err //nolint:wrapcheck // it is only logged
	}
	if facts := (mountFacts{noImports: answer.NoImports, fromMemory: answer.FromMemory && !v.noMemory.Load()}); *v.mount.Load() != facts {
		v.mount.Store(&facts)
	}
	got, err := v.takeIn(&answer, sent)
	if err != nil {
		return err
	}
	for _, f := range part {
		f.clock = vaultClock{read: answer.Now.UnixNano(), sent: sent, received: received}
		f.seq, f.generation, f.noImports = answer.Seq, got.generation, answer.NoImports
		got.fill(f)
	}
	return nil
}

// refused reports whether Vault, or a proxy before it, answered that it does not accept
// the request. Errors after which a retry can help do not count.
func refused(err error) bool {
	status := (*vaultclient.StatusError)(nil)
	return errors.As(err, &status) && !vaultclient.IsUnavailable(err)
}

// mountFacts is what the last lookup told about the mount. It decides only which
// questions are worth asking, never whether a key is refused.
type mountFacts struct{ noImports, fromMemory bool }

func requestFor(batch []*pendingLookup) LookupRequest {
	var r LookupRequest
	for _, f := range batch {
		switch {
		case f.fromMemory && f.id != (keyID{}):
			r.InMemory = append(r.InMemory, f.id.String())
		case f.fromMemory:
			r.InMemory = append(r.InMemory, f.digest.Hex())
		case f.id != (keyID{}):
			r.KeyIDs = append(r.KeyIDs, f.id.String())
		default:
			r.Digests = append(r.Digests, f.digest)
		}
	}
	return r
}

// lookupDone counts a lookup that failed, and logs the first of several in a row.
func (v *Verifier) lookupDone(err error) {
	if err == nil {
		v.lookupsFail.Store(false)
		return
	}
	v.stats.lookupFailures.Add(1)
	if v.life.Err() == nil && !v.lookupsFail.Swap(true) {
		v.log.Warn("keys cannot be looked up", "error", redacted(err))
	}
}

// redacted returns err as it may be logged. An error about a record that makes no sense
// is logged without the details, which could hold anything.
func redacted(err error) error {
	if errors.Is(err, errBadRecord) {
		return errBadRecord
	}
	return err
}
