// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// recordLife is how long a record is used before it must be fetched again, even if
	// the feed works.
	recordLife = 5 * time.Minute
	// maxChanged bounds the ids of one answer that are handled one by one. An answer
	// with more counts as a reset.
	maxChanged = 200_000
	// changesKept is how long changes are remembered, for records that were asked for
	// before the feed told the change. No lookup takes longer.
	changesKept = time.Minute
	// maxSkew is the skew of the wall clock above which it is logged.
	maxSkew = 2 * time.Second
	// maxStepBack is how far Vault's clock may go back without a reset. An answer with
	// an earlier time is taken for the answer to an earlier request. It is no longer
	// than counting, so that ReportedThrough is never in the future.
	maxStepBack = counting
	// maxEpoch bounds the length of an epoch.
	maxEpoch = 128
)

// feedState is the state after the last good answer of the feed. It is immutable.
type feedState struct {
	vaultClock
	// generation counts the resets, and is 0 before the first good answer. Records of
	// an earlier generation must be fetched again before they are used.
	generation uint32
	epoch      string
	seq        uint64
	// good is the time until which cached keys are accepted.
	good mono
	// oldest is the tick of the oldest records that may be used. It stays the same
	// while the feed does not answer, when records cannot be fetched either: MaxStale
	// bounds that.
	oldest tick
	// beforeReset has the states before resets after which not all records could be fetched again.
	beforeReset []*feedState
	// lost means that the feed has not answered since, so that requests need not wait for a lookup. back is when
	// it was last lost before that, and has answered again.
	lost bool
	back mono
	// marks show which ids cannot exist. They may be used until marked, and may be
	// empty.
	marks  token.Marks
	marked mono
	// clientNetworks is that of the last answer.
	clientNetworks string
}

// behind returns how far now, the time in an answer to a request that was sent at sent,
// is earlier than the last good answer allows.
func (f *feedState) behind(now time.Time, sent mono) time.Duration {
	if f.generation == 0 {
		return 0
	}
	return time.Duration(f.earliest(sent) - now.UnixNano() - int64(answerGrain))
}

// oldestAt returns the tick of the oldest records that may be used at now. Ticks are
// coarse, so it is rather one too late than one too early.
func oldestAt(now mono) tick {
	if now < mono(recordLife) {
		return 0
	}
	return (now - mono(recordLife)).tick() + 1
}

// changes remembers which ids the feed has named lately, for records that were asked
// for before that. The caller holds Verifier.records.
type changes struct {
	now, before map[keyID]uint64
	// floor is the seq from which on all changes are remembered. A record with a lower
	// one may be out of date.
	floor   uint64
	next    uint64 // the floor after the next turn
	turned  mono
	maximum int
}

func (c *changes) reset(seq uint64, now mono) {
	c.now, c.before = map[keyID]uint64{}, nil
	c.floor, c.next, c.turned = seq, seq, now
}

// turn forgets old changes, if it is time or there are too many. seq is that of the
// feed before the changes that are added next.
func (c *changes) turn(seq uint64, now mono) {
	if now-c.turned < mono(changesKept) && len(c.now) < c.maximum {
		return
	}
	c.before, c.now = c.now, map[keyID]uint64{}
	c.floor, c.next, c.turned = c.next, seq, now
}

func (c *changes) add(id keyID, seq uint64) { c.now[id] = seq }

// changedAfter reports whether a record of this id with this seq is out of date, or may
// be.
func (c *changes) changedAfter(id keyID, seq uint64) bool {
	return seq < c.floor || c.now[id] > seq || c.before[id] > seq
}

// names reports whether the feed has named an id lately.
func (c *changes) names(id keyID) bool { return c.now[id] > 0 || c.before[id] > 0 }

// follow polls the feed each PollInterval until ctx ends, and whenever pollNow is
// called.
func (v *Verifier) follow(ctx context.Context) {
	v.file.wait(ctx)
	ticker := time.NewTicker(v.config.PollInterval)
	defer ticker.Stop()
	for {
		v.poll(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-v.kick:
		}
	}
}

// poll asks the feed once and applies the answer. If it fails, the state stays as it
// is. The first poll goes on from the position in the cache file. If Vault does not answer it, what
// the file has is accepted.
func (v *Verifier) poll(ctx context.Context) {
	f := v.current()
	request := v.syncRequest(f)
	if v.distrust {
		request.Epoch, request.Seq = "", 0
	}
	bounded, cancel := context.WithTimeout(ctx, v.config.RequestTimeout)
	defer cancel()
	v.measureSuspension()
	sent := v.now()
	answer, err := v.engine.Sync(bounded, request)
	v.measureSuspension() // or the time of the answer would be too early by it
	received, wall := v.now(), v.wall()
	if err != nil && ctx.Err() == nil && f.generation > 0 {
		v.goOnWithout(f)
	}
	v.followed = v.followed || err != nil || !answer.Reset
	if err == nil {
		err = checkSync(f, request, &answer, sent)
		v.distrust = err != nil
	}
	if err != nil {
		if ctx.Err() == nil {
			v.feedFailed(err)
		}
		return
	}
	v.stats.syncs.Add(1)
	v.apply(f, &answer, sent, received)
	v.feedWorks()
	v.storeSkew(wall.Sub(answer.Now.Add((time.Duration(received - sent)) / 2)))
	if former := v.usage.takeEnded(); former != "" {
		v.signOff(ctx, former)
	}
	if len(v.feed.Load().beforeReset) == 0 {
		v.signOffAbandoned(ctx)
	}
}

func (v *Verifier) syncRequest(f *feedState) SyncRequest {
	position := v.file.confirmed(f) // this may change the run
	run := v.usage.thisRun.Load()
	return SyncRequest{
		Verifier: v.config.Name, Boot: run.id, Replaces: run.replaces, Epoch: position.Epoch, Seq: position.Seq,
		Skew: time.Duration(v.skew.Load()), MaxStale: v.config.MaxStale,
		Accepted: v.usage.counted.Load(), Unknown: v.stats.unknown(),
	}
}

// signOff tells the engine that the verifier with this run accepts nothing any more, and that all its uses
// are reported, so that nothing waits for it. If the engine does not hear of it, it waits for MaxStale.
func (v *Verifier) signOff(ctx context.Context, runID string) {
	f := v.feed.Load()
	if f.generation == 0 {
		return // the engine has never answered
	}
	last := v.syncRequest(f)
	last.Boot, last.Replaces, last.Stopped = runID, "", true
	ctx, cancel := context.WithTimeout(ctx, v.config.RequestTimeout)
	defer cancel()
	if _, err := v.engine.Sync(ctx, last); err != nil {
		v.log.Warn("the engine does not know that this verifier has ended; incidents may wait for it", "max_stale", v.config.MaxStale, "error", err)
	}
}

var errBadAnswer = errors.New("an answer that contradicts itself or the one before")

// checkSync returns an error for an answer that no working engine gives. The next
// request then asks for a reset.
func checkSync(f *feedState, r SyncRequest, a *SyncAnswer, sent mono) error {
	switch {
	case a.Epoch == "" || len(a.Epoch) > maxEpoch:
		return fmt.Errorf("%w: no epoch", errBadAnswer)
	case a.Now.Before(firstNano) || a.Now.After(lastNano):
		return fmt.Errorf("%w: now is %s", errBadAnswer, a.Now.Format(time.RFC3339))
	case !a.Reset && f.behind(a.Now, sent) > maxStepBack:
		return fmt.Errorf("%w: vault's clock went back, or the answer is old", errBadAnswer)
	case !a.Reset && a.Epoch != r.Epoch:
		return fmt.Errorf("%w: a new epoch without a reset", errBadAnswer)
	case !a.Reset && a.Seq < f.seq:
		return fmt.Errorf("%w: seq went back from %d to %d", errBadAnswer, f.seq, a.Seq)
	case !a.Reset && a.Seq == r.Seq && len(a.Changed)+len(a.Roles) > 0:
		return fmt.Errorf("%w: changes at the seq before them", errBadAnswer)
	}
	for _, id := range a.Changed {
		if !token.ValidID(id) {
			return fmt.Errorf("%w: changed holds what is no key_id", errBadAnswer)
		}
	}
	for _, role := range a.Roles {
		if role == "" || len(role) > 128 {
			return fmt.Errorf("%w: roles holds what is no role", errBadAnswer)
		}
	}
	return nil
}

// apply makes an answer that checkSync has accepted the state of the feed. Entries of
// keys that it names are not accepted any more, and are fetched again in the
// background.
func (v *Verifier) apply(f *feedState, a *SyncAnswer, sent, received mono) {
	next := &feedState{
		vaultClock: vaultClock{read: a.Now.UnixNano(), sent: sent, received: received},
		generation: f.generation, epoch: a.Epoch, seq: a.Seq,
		good:           sent + mono(v.config.MaxStale),
		oldest:         oldestAt(sent),
		marked:         sent + mono(marksLife-marksLife>>driftShift),
		clientNetworks: a.ClientNetworks,
	}
	if next.back = f.back; f.lost {
		next.back = sent
	}
	if v.confirmed.Load() != f.generation {
		next.beforeReset = f.beforeResetAt(sent)
	}
	back := f.behind(a.Now, sent) > 0
	if back && !a.Reset {
		// The clock is not set back: by many small steps, or by answers that repeat, it
		// could otherwise be held back for ever.
		next.vaultClock = f.vaultClock
	}
	reset := a.Reset || len(a.Changed) > maxChanged
	var again []keyID
	v.records.Lock()
	next.marks = v.marksOf(a)
	if reset {
		if a.Reset {
			v.keepBeforeReset(f, next)
		} else {
			next.beforeReset = nil // it has named too many of them
		}
		next.generation++
		v.changes.reset(a.Seq, received)
		for _, role := range v.roles {
			role.over.Store(true)
		}
		v.roles = map[string]*sharedRole{}
	} else {
		v.outdateBeforeReset(next, a.Roles)
		if len(a.Changed)+len(a.Roles) > 0 {
			v.changes.turn(f.seq, received)
		}
		for _, name := range a.Roles {
			former := v.role(name)
			former.over.Store(true)
			former.outdated.Store(true)
			v.roles[name] = &sharedRole{name: former.name, changed: a.Seq}
		}
		for _, text := range a.Changed {
			id, _ := parseID(text)
			v.changes.add(id, a.Seq)
			if e := v.cache.peek(id); e != nil && (e.age.generation() != next.generation || e.seq < a.Seq) {
				v.cache.outdate(e)
				again = append(again, id)
			}
		}
	}
	state := *next
	v.file.enqueue(change{feed: &state, runID: v.usage.thisRun.Load().id, reset: reset, changed: a.Changed, roles: a.Roles})
	if v.life.Err() != nil {
		next.good, next.beforeReset = -1, nil // the verifier was closed during the request
	}
	v.feed.Store(next)
	v.records.Unlock()
	if back && a.Reset {
		v.usage.wentBack(next)
	}
	if reset {
		v.stats.resets.Add(1)
		v.unconfirmed.Store(int64(v.cache.len()))
	}
	if reset || sent-f.sent > mono(recordLife/4) { // records that were due to be fetched again are too old
		loop.Wake(v.resets)
	}
	v.firstSync.Do(func() { close(v.synced) })
	if len(again) > 0 {
		v.known.refetch(again)
	}
}

// The feed sends marks, which show that an id was made up. Once a key is seen that does
// not have them, these marks are wrong, and refuse nothing from then on.
const (
	// marksLife is how long marks may be used after the request whose answer had them.
	// Whoever imports the first key of a mount waits for this time.
	marksLife = 3 * time.Second
	// checkedIDs is how many of the ids in an answer are compared with its marks at
	// most.
	checkedIDs = 100
)

// marksOf returns the marks of an answer of the feed, or nil if it has none or they are
// wrong. The caller holds v.records.
func (v *Verifier) marksOf(a *SyncAnswer) token.Marks {
	if len(a.IDMarks) == 0 || bytes.Equal(a.IDMarks, v.wrongMarks) {
		return nil
	}
	for _, id := range a.Changed[:min(len(a.Changed), checkedIDs)] {
		if !a.IDMarks.On(id) {
			v.wrongMarks = a.IDMarks
			return nil
		}
	}
	return a.IDMarks
}

func (v *Verifier) feedFailed(err error) {
	v.stats.syncFailures.Add(1)
	f := v.feed.Load()
	v.status.Lock()
	first := v.status.feedError == nil
	v.status.feedError = err
	over := f.generation > 0 && v.now() >= f.good && !v.status.stale
	v.status.stale = v.status.stale || over
	v.status.Unlock()
	if first {
		v.log.Warn("the feed of changes is lost; cached keys are accepted for a while", slog.Any("error", err), slog.Duration("max_stale", v.config.MaxStale))
	}
	if over {
		v.log.Error("max_stale is over: no key is accepted until Vault answers", slog.Any("error", err), slog.Duration("max_stale", v.config.MaxStale))
	}
}

func (v *Verifier) feedWorks() {
	v.status.Lock()
	former := v.status.feedError
	v.status.feedError, v.status.stale = nil, false
	v.status.Unlock()
	if former != nil {
		v.log.Info("the feed of changes is back")
	}
}

// storeSkew stores the skew of the wall clock. It logs once when the skew becomes too
// great, and once when it is small again.
func (v *Verifier) storeSkew(skew time.Duration) {
	former := time.Duration(v.skew.Swap(int64(skew)))
	switch was, is := former.Abs() > maxSkew, skew.Abs() > maxSkew; {
	case is && !was:
		v.log.Warn("the wall clock differs from vault's, which is the one that counts", slog.Duration("ahead", skew))
	case was && !is:
		v.log.Info("the wall clock agrees with vault's again", slog.Duration("ahead", skew))
	}
}
