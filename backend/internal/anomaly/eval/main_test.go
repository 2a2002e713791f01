// SPDX-License-Identifier: MPL-2.0

package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

var rewrite = flag.Bool("rewrite", false, "write the report into the page")

// TestThePageHasTheReportOfTheCommand checks that README.md has the
// report that the command prints now. "go test ./backend/internal/anomaly/eval -rewrite"
// updates it. Read the diff before you commit it.
func TestThePageHasTheReportOfTheCommand(t *testing.T) {
	t.Parallel()
	const begin, end = "<!-- report: begin -->\n", "<!-- report: end -->"
	const page = "README.md"
	b, err := os.ReadFile(page)
	must(t, err)
	before, rest, ok := strings.Cut(string(b), begin)
	stated, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no %q and %q", page, begin, end)
	}
	var printed strings.Builder
	must(t, report(&printed, defaults))
	want := "\n" + printed.String() + "\n"
	if stated == want {
		return
	}
	if !*rewrite {
		t.Fatalf("%s states\n%s\nbut the command prints\n%s", page, stated, want)
	}
	must(t, os.WriteFile(page, []byte(before+begin+want+end+after), 0o600))
}

// TestTheSameSeedIsTheSameReport checks that the report depends on the seed alone.
func TestTheSameSeedIsTheSameReport(t *testing.T) {
	t.Parallel()
	var reports [3]strings.Builder
	for i, seed := range []uint64{7, 7, 8} {
		must(t, report(&reports[i], config{firstSeed: seed, seeds: 1, keys: 1}))
	}
	if reports[0].String() != reports[1].String() {
		t.Fatalf("one seed, two reports:\n%s\n%s", reports[0].String(), reports[1].String())
	}
	if cut(reports[0].String()) == cut(reports[2].String()) {
		t.Fatal("two seeds, one report")
	}
}

// cut returns the report without its first line, which has the seeds.
func cut(report string) string {
	_, tables, _ := strings.Cut(report, "\n")
	return tables
}

// TestTheReportIsOfWhatTheEngineHandsOver checks that the report is made of the same hours
// that the engine judges: those of a Store with pages in storage and the default
// usage_retention.
func TestTheReportIsOfWhatTheEngineHandsOver(t *testing.T) {
	t.Parallel()
	judged := 0
	for i, c := range classes {
		if !slices.Contains([]string{"normal", "outage", "runaway", "stop", "Vault down"}, c.name) {
			continue
		}
		k := newKey(11, i, c)
		play(k, c, &both{t: t, Sheet: usage.NewSheet(monday), book: newBook(t, storetest.NewMemory(), monday), judged: &judged}, true)
	}
	if judged < 3000 {
		t.Errorf("only %d hours were judged", judged)
	}
}

// both passes the same uses to a Sheet and to a Store.
type both struct {
	*usage.Sheet
	t      *testing.T
	book   *book
	judged *int
	// last is the last use, and silent is true once there was none for usage_retention: the Store then
	// forgets all networks, and the Sheet only those that are not used again.
	last   time.Time
	silent bool
}

func (b *both) Restart(since time.Time) {
	b.Sheet.Restart(since)
	b.book = newBook(b.t, b.book.pages, since)
}

func (b *both) Add(keyID string, at time.Time, n uint64, networks []record.Network) {
	b.Sheet.Add(keyID, at, n, networks)
	b.book.tracker.Add(at, keyID, 1, "", usage.Counts{Accepted: n, Networks: networks})
	b.book.flush(at)
	b.silent = b.silent || !b.last.IsZero() && at.Sub(b.last) > 168*time.Hour
	b.last = at
	if seen, unknown := b.Sheet.Networks(keyID); !b.silent && sorted(seen, unknown) != b.book.seen {
		b.t.Fatalf("at %s the sheet has the networks\n%s\nand the book\n%s", at, sorted(seen, unknown), b.book.seen)
	}
}

// sorted returns networks as text, in the order of their addresses.
func sorted(seen []anomaly.Seen, unknown time.Time) string {
	slices.SortFunc(seen, func(a, b anomaly.Seen) int { return cmp.Compare(a.Network, b.Network) })
	return fmt.Sprint(seen, unknown)
}

func (b *both) Hour(now time.Time, f func(keyID string, before []uint64, end time.Time, count uint64)) {
	b.book.judged = ""
	b.book.flush(now)
	sheet := ""
	b.Sheet.Hour(now, func(keyID string, before []uint64, end time.Time, count uint64) {
		*b.judged++
		sheet = fmt.Sprint(keyID, before, end, count)
		f(keyID, before, end, count)
	})
	if sheet != b.book.judged {
		b.t.Fatalf("at %s the sheet says\n%s\nand the book\n%s", now, sheet, b.book.judged)
	}
}

// book is a process that counts the uses of a key.
type book struct {
	t       *testing.T
	pages   *storetest.Memory
	clock   *clock.Manual
	tracker *usage.Tracker
	book    *usage.Store
	// judged has the hours that were passed to the search since the last look, and seen the networks.
	judged, seen string
}

func newBook(t *testing.T, pages *storetest.Memory, since time.Time) *book {
	t.Helper()
	b := &book{t: t, pages: pages, clock: clock.NewManual(since), tracker: usage.New(since)}
	b.book = usage.NewStore(b.tracker, store.NewFolder(pages, ""), store.NewFolder(storetest.NewMemory(), ""), b.clock, hclog.NewNullLogger())
	b.book.Search = b
	return b
}

// Hour and Networks make b the search for anomalies of its own book.
func (b *book) Hour(keyID string, before []uint64, end time.Time, count uint64) {
	b.judged += fmt.Sprint(keyID, before, end, count)
}

// Networks keeps what it is passed.
func (b *book) Networks(_ time.Time, _ string, seen []anomaly.Seen, unknown time.Time) {
	b.seen = sorted(seen, unknown)
}

// flush does what the engine does each minute.
func (b *book) flush(now time.Time) {
	b.t.Helper()
	b.clock.Advance(now.Sub(b.clock.Now()))
	if b.book.Idle() {
		return
	}
	must(b.t, b.book.Flush(b.t.Context(), now, 168*time.Hour))
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
