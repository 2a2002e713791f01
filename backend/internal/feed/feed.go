// SPDX-License-Identifier: MPL-2.0

package feed

import (
	"encoding/hex"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"
)

const (
	// Size is how many changes are remembered. A verifier that asks every second gets a
	// reset only if more keys change in that second.
	Size = 65_536
	// maxUncertainWrites is how many failed writes are remembered one by one. Any more count as an
	// uncertain write of everything.
	maxUncertainWrites = 4096
	// firstRenewal is when a failed write is published for the second time.
	firstRenewal = time.Second
	// epochBytes is the length of the random part of an epoch.
	epochBytes = 16
)

// change names what has changed: a key by its id, or a role.
type change struct {
	name string
	role bool
}

// uncertainWrite is a failed write that may still take effect. since is when it failed, and next
// when it is published again, both on the elapsed clock.
type uncertainWrite struct {
	since, next time.Duration
}

// Position is a place in the feed.
type Position struct {
	Epoch string
	Seq   uint64
}

// Delta is what changed between two places in the feed.
type Delta struct {
	// Position is the place that the delta leads to.
	Position
	// Keys has ids and Roles has names, each of them once.
	Keys, Roles []string
	// Reset is set if the changes are not known: everything may have changed.
	Reset bool
}

// Feed is the feed of one mount. It is safe for concurrent use.
type Feed struct {
	elapsed       func() time.Duration
	maxWriteDelay time.Duration
	// start is the random part of every epoch of this feed.
	start string

	mu     sync.Mutex
	epochs uint64
	epoch  string
	// seq is the number of the last change, which is at (seq-1) % Size in ring.
	seq  uint64
	ring []change
	// uncertainWrites has the failed writes by what they change. all, unless it is nil, is a failed write
	// of every key and role. next is when the first of them is published again.
	uncertainWrites map[change]uncertainWrite
	all             *uncertainWrite
	next            time.Duration
}

// New returns a feed in an epoch of its own. elapsed returns the time since some fixed
// moment, and maxWriteDelay is the time after which a write that failed can no longer take effect.
// New fails if random does.
func New(random io.Reader, elapsed func() time.Duration, maxWriteDelay time.Duration) (*Feed, error) {
	raw := make([]byte, epochBytes)
	if _, err := io.ReadFull(random, raw); err != nil {
		return nil, fmt.Errorf("make an epoch of the feed: %w", err)
	}
	f := &Feed{elapsed: elapsed, maxWriteDelay: maxWriteDelay, start: hex.EncodeToString(raw), uncertainWrites: map[change]uncertainWrite{}}
	f.restart()
	return f, nil
}

// Restart begins a new epoch, so that every verifier gets a reset.
func (f *Feed) Restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.restart()
}

// restart needs the lock.
func (f *Feed) restart() {
	f.epochs++
	f.epoch = f.start + "." + strconv.FormatUint(f.epochs, 10)
	f.seq, f.ring = 0, nil
}

// Keys returns the channel that publishes changes of keys, by id.
func (f *Feed) Keys() Channel { return Channel{feed: f} }

// Roles returns the channel that publishes changes of roles, by name.
func (f *Feed) Roles() Channel { return Channel{feed: f, role: true} }

// Channel publishes the changes of one kind.
type Channel struct {
	feed *Feed
	role bool
}

// Changed publishes a change that is stored. It ends an uncertain write of the same key or role.
func (c Channel) Changed(name string) {
	f := c.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	what := change{name, c.role}
	delete(f.uncertainWrites, what)
	f.publish(what)
}

// Unchanged is called for a stored write that makes no difference to verifiers. It
// publishes the key or role only to end an uncertain write of it.
func (c Channel) Unchanged(name string) {
	f := c.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	what := change{name, c.role}
	if _, uncertain := f.uncertainWrites[what]; !uncertain {
		return
	}
	delete(f.uncertainWrites, what)
	f.publish(what)
}

// Forgotten publishes a key or role that another node has written.
func (c Channel) Forgotten(name string) {
	f := c.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	f.publish(change{name, c.role})
}

// Uncertain publishes a write that failed, now and again until it can no longer take effect.
func (c Channel) Uncertain(name string) {
	f := c.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	what := change{name, c.role}
	f.publish(what)
	now := f.elapsed()
	d := uncertainWrite{since: now, next: now + firstRenewal}
	if _, known := f.uncertainWrites[what]; !known && len(f.uncertainWrites) >= maxUncertainWrites {
		if f.all != nil {
			d.next = f.all.next // so that further failures do not put it off
		}
		f.all = &d
	} else {
		f.uncertainWrites[what] = d
	}
	if len(f.uncertainWrites) == 1 && f.all == nil || d.next < f.next {
		f.next = d.next
	}
}

// publish needs the lock.
func (f *Feed) publish(c change) {
	if len(f.ring) < Size {
		f.ring = append(f.ring, c)
	} else {
		f.ring[f.seq%Size] = c
	}
	f.seq++
}

// renew publishes the uncertain writes that are due. It needs the lock.
func (f *Feed) renew() {
	if len(f.uncertainWrites) == 0 && f.all == nil {
		return
	}
	now := f.elapsed()
	if now < f.next {
		return
	}
	f.next = now + f.maxWriteDelay
	for what, d := range f.uncertainWrites {
		if d.next <= now {
			f.publish(what)
			if now-d.since >= f.maxWriteDelay {
				delete(f.uncertainWrites, what)
				continue
			}
			d.next = f.after(d, now)
			f.uncertainWrites[what] = d
		}
		f.next = min(f.next, d.next)
	}
	if f.all == nil {
		return
	}
	if f.all.next <= now {
		f.restart()
		if now-f.all.since >= f.maxWriteDelay {
			f.all = nil
			return
		}
		f.all.next = f.after(*f.all, now)
	}
	f.next = min(f.next, f.all.next)
}

// after returns when an uncertain write that is published at now is published again: after as much
// time as has passed since the failure, and for the last time when maxWriteDelay is over.
func (f *Feed) after(d uncertainWrite, now time.Duration) time.Duration {
	return min(now+max(firstRenewal, now-d.since), d.since+f.maxWriteDelay)
}

// Position returns the present place in the feed. A key or role that is read after this
// call is at least as new.
func (f *Feed) Position() Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return Position{f.epoch, f.seq}
}

// Since returns what changed after p. It touches no storage.
func (f *Feed) Since(p Position) Delta {
	changes, d := f.since(p)
	// Duplicates are dropped outside of the lock, because every write waits for it.
	seen := make(map[change]struct{}, len(changes))
	for _, c := range changes {
		if _, twice := seen[c]; twice {
			continue
		}
		seen[c] = struct{}{}
		if c.role {
			d.Roles = append(d.Roles, c.name)
		} else {
			d.Keys = append(d.Keys, c.name)
		}
	}
	return d
}

func (f *Feed) since(p Position) ([]change, Delta) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.renew()
	d := Delta{Position: Position{f.epoch, f.seq}}
	if p.Epoch != f.epoch || p.Seq > f.seq || f.seq-p.Seq > uint64(len(f.ring)) {
		d.Reset = true
		return nil, d
	}
	changes := make([]change, 0, f.seq-p.Seq)
	for seq := p.Seq; seq < f.seq; seq++ {
		changes = append(changes, f.ring[seq%Size])
	}
	return changes, d
}

// LastOf returns the place of the last change of a key. If the feed remembers none, it
// returns the oldest place that it knows.
func (f *Feed) LastOf(keyID string) Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	seq := f.seq
	for oldest := f.seq - uint64(len(f.ring)); seq > oldest; seq-- {
		if c := &f.ring[(seq-1)%Size]; !c.role && c.name == keyID {
			break
		}
	}
	return Position{f.epoch, seq}
}
