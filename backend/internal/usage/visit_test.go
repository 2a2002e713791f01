// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// unreadable returns a Store with empty pages, of which those below a name cannot be read.
func unreadable(c clock.Clock, below string) (*storetest.Counting, *Store) {
	faulty := storetest.NewFaulty(storetest.NewMemory())
	faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return op.Path != "" && op.Path < below }})
	s := storetest.NewCounting(faulty)
	return s, NewStore(New(c.Now()), store.NewFolder(s, ""), drawer{}.folder(), c, hclog.NewNullLogger())
}

// TestFlushesAndReadsOfManyPagesAreBounded checks that a flush leaves room for a split within its
// 64 writes, that ReadEach reads each page once, and that both give up after three failures.
func TestFlushesAndReadsOfManyPagesAreBounded(t *testing.T) {
	t.Parallel()
	for below, want := range map[string][2]int{"": {128, 63}, "2": {3, 3}} {
		s, b := unreadable(clock.NewManual(noon), below)
		dir, ids := page.Directory{}, []string{}
		for i := 0; len(dir) < 128; i++ {
			ids = append(ids, fmt.Sprint("key", i))
			dir[page.Bits(ids[i])[:7]] = struct{}{}
			b.tracker.Record(noon, ids[i], 1, "c|eu", true)
		}
		b.index.setDirectory(dir)
		b.ReadEach(t.Context(), ids, noon, func(string, map[int]Version, error) {})
		reads := s.Total().Get
		err := b.Flush(t.Context(), noon, time.Hour)
		if got := [2]int{reads, s.Total().Get - reads}; got != want {
			t.Errorf("%v pages are read and flushed, want %v: %v", got, want, err)
		}
	}
}

// TestManyPagesAreLookedAtByAndBy checks that one flush reads at most 64 idle pages, that
// it gives up after three that storage cannot read, and that no page is tried twice in an
// hour.
func TestManyPagesAreLookedAtByAndBy(t *testing.T) {
	t.Parallel()
	const pages = 300
	for failing, want := range map[int]int{0: 5, 2: 5, 90: 30 + 4} {
		c := clock.NewManual(time.Unix(1000*3600, 0))
		s, b := unreadable(c, fmt.Sprintf("%03d", failing))
		b.Search = anomaly.NewSearch(anomaly.New(c.Now()))
		for i := range pages {
			b.markUsed(fmt.Sprintf("%03d", i), c.Now())
		}
		c.Advance(time.Hour)
		flushes := 0
		for ; !b.Idle() && flushes < 2*pages; flushes++ {
			before := s.Total().Get
			if err := b.Flush(t.Context(), c.Now(), time.Hour); err != nil && !errors.Is(err, storetest.ErrInjected) {
				t.Fatal(err)
			}
			if n := s.Total().Get - before; n > maxIdlePages {
				t.Errorf("a flush reads %d pages", n)
			}
			c.Advance(time.Minute)
		}
		reads := map[string]bool{}
		for _, op := range s.Ops() {
			reads[op.String()] = true
		}
		if flushes != want || len(reads) != pages || s.Total().All() != pages {
			t.Errorf("with %d that fail it took %d flushes and %s to look at %d pages, want %d and %d", failing, flushes, s.Total(), len(reads), want, pages)
		}
	}
}
