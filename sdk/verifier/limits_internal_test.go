// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// probe is a verifier that does not run, and its Vault, which is down. Its clock stands at limit+d.
type probe struct {
	*Verifier
	t     *testing.T
	d     int
	key   *entry // is cached, in generation 1
	lines bytes.Buffer
	query url.Values
}

const limit = mono(time.Hour)

// aroundLimits runs test just below, at and just above its limits: d is -1, 0 and 1.
func aroundLimits(t *testing.T, test func(p *probe, d int)) {
	for d := -1; d <= 1; d++ {
		synctest.Test(t, func(t *testing.T) {
			p := &probe{t: t, d: d}
			p.Verifier = newVerifier(t, Config{Vault: p, Name: "edge-1", CacheSize: 16, CacheFile: t.TempDir() + "/cache", Logger: slog.New(slog.NewTextHandler(&p.lines, nil))})
			defer p.file.disk.close()
			p.suspended.Store(int64(limit) + int64(d))
			p.key = newEntry(&record.Record{KeyID: "0123456789ab", Enabled: true, Versions: []record.Version{{Number: 1, Digest: token.Sum("key"), Life: record.Life{State: record.StateActive}}}}, p.role(""), nil)
			p.key.age, p.key.seq = newAge(1, 0), 5
			p.cache.put(p.key)
			test(p, d)
		})
	}
}

func (p *probe) Write(context.Context, string, any, any) error { return errNoAnswer }

func (p *probe) Read(_ context.Context, _ string, query url.Values, _ any) error {
	p.query = query
	return errNoAnswer
}

func (p *probe) is(what string, got, want any) {
	if !reflect.DeepEqual(got, want) {
		p.t.Errorf("%s, at the limit%+d: %v, want %v", what, p.d, got, want)
	}
}

func (p *probe) below(what string, holds bool) { p.is(what, holds, p.d < 0) }
func (p *probe) upTo(what string, holds bool)  { p.is(what, holds, p.d <= 0) }
func (p *probe) logged(text string) bool       { return strings.Contains(p.lines.String(), text) }

func TestTimesEndToTheNanosecond(t *testing.T) {
	aroundLimits(t, func(p *probe, d int) {
		now, ns := p.now(), time.Duration(d)
		p.poll(p.life)
		p.is("without an answer ever, keys are said to be accepted or to be no longer", p.logged("from the cache file") || p.logged("is over"), false)
		f, next := &feedState{generation: 1, good: limit}, &feedState{vaultClock: vaultClock{sent: now}}
		p.feed.Store(f)
		p.keepBeforeReset(f, next)
		p.below("a reset keeps former records", len(next.beforeReset) == 1)
		p.below("former records count", len((&feedState{beforeReset: []*feedState{f}}).beforeResetAt(now)) == 1)
		p.below("an old record counts after an outage", (&feedState{generation: 1, good: 2 * limit, oldest: 1, back: limit - mono(recordLife)}).acceptedOffline(p.key, now))
		p.is("the oldest tick", int(oldestAt(mono(recordLife+ns))), min(d+1, 1))
		p.is("the latest time of Vault", f.latest(2048), int64(answerGrain)+2049)
		p.is("the wait for an end", wait(&record.Record{ExpireTime: vaultTime(1024)}, &record.Version{}, 0), 1025+time.Microsecond)
		p.upTo("the clock may go back", checkSync(&feedState{generation: 1, vaultClock: vaultClock{read: int64(maxStepBack + answerGrain + ns)}}, SyncRequest{Epoch: "e"}, &SyncAnswer{Epoch: "e", Now: firstNano}, 0) == nil)
		p.feedFailed(errNoAnswer)
		p.below("max_stale is not said to be over", !p.logged("is over"))
		p.negatives.put(token.Digest{}, negative{generation: 1, until: 2 * limit})
		p.below("a negative counts within max_stale", p.isNegative(&presented{}, now))
		p.negatives.put(token.Digest{}, negative{generation: 1, until: 5})
		p.below("a negative lives", p.isNegative(&presented{}, mono(5+d)))
		for _, c := range []changes{{turned: limit - mono(changesKept), maximum: 1}, {turned: now, now: map[keyID]uint64{{}: 1}, maximum: 1 - d}} {
			c.turn(1, now)
			p.below("changes are remembered", c.next == 0)
		}
		p.storeSkew(maxSkew + ns)
		p.storeSkew(0)
		p.upTo("a skew is not logged", !p.logged("the wall clock"))
		p.upTo("a file is not from the future", p.savedState(&feedLine{Vault: firstNano, Left: 5, MaxStale: 5}, moment{Wall: time.Time{}.Add(-ns)}) != nil)
		p.below("a file counts for the rest of a shorter max_stale", p.savedState(&feedLine{Vault: firstNano, Sent: time.Hour, Left: time.Hour - time.Minute, MaxStale: time.Hour}, moment{Wall: time.Time{}.Add(9*time.Minute + ns)}) != nil)
		_, _ = p.engine.Sync(p.life, SyncRequest{MaxStale: time.Minute + ns, Replaces: "former", Unknown: uint64(max(d, 0))})
		p.upTo("max_stale is rounded up to 60", p.query.Get("max_stale") == "60")
		p.is("replaces, and unknown_keys if there are some", []any{p.query.Get("replaces"), p.query.Has("unknown_keys")}, []any{"former", d > 0})
		for _, c := range []Config{{Vault: p, Name: "a", PollInterval: 10*time.Millisecond + ns}, {Vault: p, Name: "a", ReportInterval: 10*time.Millisecond + ns}} {
			_, err := c.withDefaults()
			p.below("an interval is too short", err != nil)
		}
		p.suspended.Store(int64(p.revalidateAfter(p.key.id)) + int64(d))
		p.is("a record is due in the third quarter of its life", p.now()/mono(recordLife/4), mono(2))
		p.below("a record is not due", !p.isDue(p.key))
	})
}

func TestAnswersAreBoundedAndOnlyNewerOnesCount(t *testing.T) {
	aroundLimits(t, func(p *probe, d int) {
		long, id, r, seq := strings.Repeat("a", 128+d), p.key.id, p.key.record, uint64(5+d)
		p.upTo("the length of a prefix", CheckPrefix(long[:32+d]) == nil)
		p.upTo("the length of an epoch", checkSync(always, SyncRequest{}, &SyncAnswer{Epoch: long, Now: firstNano, Reset: true}, 0) == nil)
		p.upTo("the length of a role", checkSync(always, SyncRequest{}, &SyncAnswer{Epoch: "e", Roles: []string{long}, Now: firstNano, Reset: true}, 0) == nil)
		p.is("changes need a new seq", checkSync(always, SyncRequest{Epoch: "e"}, &SyncAnswer{Epoch: "e", Roles: []string{"r"}, Now: firstNano}, 0) != nil, true)
		_, err := p.takeIn(&LookupAnswer{Epoch: long, Now: firstNano}, 0)
		p.upTo("the length of the epoch of a lookup", err == nil)
		p.below("versions ascend", checkRecord(&record.Record{KeyID: r.KeyID, Versions: []record.Version{{Number: 2 + d, Life: r.Versions[0].Life}, {Number: 2, Life: r.Versions[0].Life}}}) == nil)
		p.is("ranges that can be parsed", len(rangesOf([]string{"10.0.0.0/8", "none", "::1/128"})), 2)
		p.apply(p.feed.Load(), &SyncAnswer{Now: firstNano, Reset: true}, 0, 0)
		p.is("marks end early by the drift", p.feed.Load().marked < mono(marksLife), true)
		<-p.resets
		p.apply(&feedState{generation: 1, vaultClock: vaultClock{sent: 5}}, &SyncAnswer{Now: firstNano}, mono(recordLife/4)+mono(5+d), limit)
		p.upTo("a gap in the feed needs no confirming", len(p.resets) == 0)
		p.is("an answer without changes forgets none", p.changes.turned, mono(0))
		f := p.feed.Load()
		p.keep(f, id, r, 1, seq, 0)
		p.below("a record with a later seq stays", p.cache.peek(id) == p.key)
		p.key.age = newAge(1, 5)
		p.cache.put(p.key)
		p.keep(f, id, r, 1, 5, tick(5+d).start())
		p.below("a record that was fetched later stays", p.cache.peek(id) == p.key)
		p.drop(id, &LookupAnswer{Seq: seq})
		p.below("a record that is newer than its absence stays", p.cache.peek(id) != nil)
		p.cache.put(p.key)
		p.known.stop()
		p.apply(f, &SyncAnswer{Now: firstNano, Seq: seq, Changed: []string{r.KeyID}, Roles: []string{"r"}}, 0, limit)
		p.upTo("a record that has the change stays", !p.key.stale.Load())
		p.is("an answer with changes forgets old ones", p.changes.turned, limit)
	})
}

func TestTheCacheFileKeepsItsLimits(t *testing.T) {
	aroundLimits(t, func(p *probe, d int) {
		c, f := p.file, &feedState{generation: 1, epoch: "e", seq: 5, good: 2 * limit, vaultClock: vaultClock{sent: p.now(), received: p.now()}}
		c.load()
		p.is("the log without a file", p.lines.String(), "")
		p.is("no file is held", c.hold("run"), false)
		p.feed.Store(f)
		c.discard()
		p.suspended.Add(int64(diskEvery) + int64(d))
		c.write()
		p.below("a disk that failed is left alone", !c.kept())
		c.rewrite()
		p.is("the length for the next rewrite", c.limit, 2*c.length+leastRewrite)
		c.limit = c.length - int64(d)
		c.write()
		p.upTo("a file is not written anew", c.limit < leastRewrite)
		_, _, durable, _ := c.encode([]change{{feed: f, roles: []string{"r"}}}, "")
		p.is("the change of a role is synced", durable, true)
		c.enqueue(change{feed: f})
		p.is("an answer waits since", c.since, p.now())
		c.since = 0
		p.is("nothing waits, so nothing is late", c.confirmed(&feedState{epoch: "e", seq: 6}).Seq, f.seq)
		c.since = p.now() - mono(diskPatience) - mono(d)
		p.upTo("the disk is waited for", c.confirmed(&feedState{epoch: "e", seq: 6}).Seq == f.seq)
		p.lines.Reset()
		c.open, c.written, c.queue = true, &feedPosition{}, make([]change, maxQueued+p.config.CacheSize+d-1)
		c.enqueue(change{})
		p.upTo("changes are queued without a new run", !p.logged("goes on without it"))
		_, err := c.disk.replace(func(io.Writer) error { return errDamaged })
		p.is("a snapshot that fails replaces nothing", err != nil, true)
		c.disk.close()
		p.is("a closed file takes no lines", c.disk.appendLines([]byte("\n"), false) != nil, true)
	})
}

func TestUsesAreDividedOrLostExactly(t *testing.T) {
	aroundLimits(t, func(p *probe, d int) {
		u, run := p.usage, p.usage.thisRun.Load().id
		p.is("codes that nobody got", len(p.Stats().Codes), 0)
		p.is("the strings of an entry", (&Use{Refused: 1, NetworksComplete: true}).texts(), 6)
		p.is("entries that fit", fitting(make([]Use, 300), 300), (maxStrings-reportStrings)/4)
		u.most, u.unsent = 2, []Report{{Boot: run, Sequence: 7, Entries: make([]Use, 2+d)}, {Boot: run, Sequence: 8, Entries: make([]Use, 4)}}
		u.next()
		p.is("the reports, and their last number", []any{len(u.unsent), u.sequence}, map[bool][]any{false: {2, uint64(0)}, true: {4, uint64(10)}}[d > 0])
		u.taken(&Report{Entries: []Use{{Count: 3, Refused: 2}}}, []EntryError{{}})
		p.is("refused entries are lost, and logged", []any{u.lost, p.logged("does not count")}, []any{uint64(5), true})
		p.AddUses("a", 1, "", 1)
		p.config.MaxUnreported = 1 - d
		p.AddUses("b", 1, "", 0)
		p.is("losing no use begins a new run", u.losing, false)
		u.add(useKey{key: "b", version: 1}, 0, 0, 1, 0)
		p.is("a refusal without room is lost", []any{u.losing, int(u.lost)}, []any{d >= 0, 5 + min(d+1, 1)})
		u.takeIn([]uses{{&record.Record{KeyID: "a"}, &record.Version{Number: 1}, 1, 9000}})
		p.is("a use counts at the end of its tick", u.pending[useKey{key: "a", version: 1}].last, tick(9001).start())
		u.ready(nil, always, limit)
		p.is("reported through, without Vault's time", u.through.IsZero(), true)
		p.is("the run that is left before any answer", u.leaveRun(), "")
		s := p.shortcuts
		p.is("the places for 16 keys and their networks", []int{len(s.all), len(s.networks.all)}, []int{32, 24})
		p.below("a place is in the first group", s.place(tag{0, 1 << 63}, uint64(group+d)) < group)
		s.learn("token", p.key, 1)
		slot := &s.all[p.key.shortcuts[0]]
		p.is("only the first use in a tick is the first", []bool{slot.useAt(2), slot.useAt(2), s.knows("token", 2)}, []bool{true, false, true})
		p.is("collecting uses", len(slices.Collect(s.collect())), 1)
		p.is("writing and collecting each count two", slot.state.Load(), uint64(4*writing))
		hash := s.networks.hash(1)
		s.networks.add(nil, 1)
		u.takePending()
		p.is("a network is new after a report", s.networks.hash(1) == hash || s.networks.has(nil, 1), false)
		paid := charges{&p.budgets.wrongSecrets}
		paid.change(paid[0], &p.budgets.knownKeys, 0)
		p.is("a charge moves", slices.Equal(paid, charges{&p.budgets.knownKeys}), true)
		result, _ := (&Router{rest: p.Verifier}).Verify(p.life, "an-imported-token-0123456789abcdefghij", Check{})
		p.is("a key without a route is asked about, and waits no longer", []any{result.Verdict, p.unknown.waiting}, []any{Unavailable, 0})
		p.is("a lookup that fails is logged", p.logged("cannot be looked up"), true)
	})
}
