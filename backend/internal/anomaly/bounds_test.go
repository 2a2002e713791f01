// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"fmt"
	"runtime"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// fill sends more of every event than a Detector may keep.
func fill(d *Detector, keys, sources int) {
	for i := range keys {
		id := fmt.Sprintf("%012d", i)
		d.WrongSecret(start, id)
		d.Hour(start, id, flatWeeks, 1000)
		for s := range sources {
			d.EndedUse(start, id, 1, "compromised", strconv.Itoa(s), 0)
		}
		d.Networks(start, id, withThief(start), time.Time{})
	}
}

var flatWeeks = flat(10, 48)

// TestMemoryIsBounded is not parallel: it measures the heap.
func TestMemoryIsBounded(t *testing.T) {
	const keys = 4096
	before := heap()
	d := newDetector(start, keys/shardCount)
	fill(d, 2*keys, 12)
	used := int(heap()) - int(before)
	m := d.Memory()
	t.Logf("%+v takes %d bytes, %d for each key", m, used, used/keys)
	if m.WrongKeys > keys || m.EndedKeys > keys || m.ToldKeys > keys {
		t.Errorf("%+v is more than the limits", m)
	}
	if used > m.Bytes {
		t.Errorf("it takes %d bytes, but says at most %d", used, m.Bytes)
	}
	runtime.KeepAlive(d)
}

func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// TestTheCountsOfMemoryAreRight checks that each shard's counts match what it holds, after
// any sequence of events.
func TestTheCountsOfMemoryAreRight(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		d := newDetector(start, 2)
		now := start
		for range rapid.IntRange(0, 300).Draw(t, "events") {
			now = now.Add(time.Duration(rapid.IntRange(-60, 3600*48).Draw(t, "seconds")) * time.Second)
			key, source := strconv.Itoa(rapid.IntRange(0, 150).Draw(t, "key")), strconv.Itoa(rapid.IntRange(0, 20).Draw(t, "source"))
			switch rapid.IntRange(0, 4).Draw(t, "event") {
			case 0:
				d.EndedUse(now, key, 1, "compromised", source, 0)
			case 1:
				d.Forget(key)
			default:
				d.EndedUse(now, key, 2, "retired", source, time.Hour)
			}
		}
		for i := range d.shards {
			s := &d.shards[i]
			slots := 0
			for _, e := range s.ended.Values() {
				slots += len(e.slots)
			}
			if slots != s.slots || s.ended.Len() > 2 {
				t.Fatalf("shard %d counts %d slots of %d keys, but has %d", i, s.slots, s.ended.Len(), slots)
			}
		}
	})
}

// TestAnOrdinaryEventAllocatesNothing is not parallel: it counts allocations.
func TestAnOrdinaryEventAllocatesNothing(t *testing.T) {
	d := New(start)
	now := start
	for name, event := range map[string]func(){
		"wrong secret": func() { d.WrongSecret(now, "k") },
		"ended use":    func() { d.EndedUse(now, "k", 1, "retired", "s", time.Hour) },
	} {
		event()
		now = now.Add(time.Hour)
		if n := testing.AllocsPerRun(100, event); n >= 1 {
			t.Errorf("%s: %g allocations", name, n)
		}
	}
}

func BenchmarkNetworks(b *testing.B) {
	d, seen := New(start), withThief(start)
	b.ReportAllocs()
	for b.Loop() {
		d.Networks(start, "k", seen[1:], time.Time{})
	}
}

func BenchmarkHour(b *testing.B) {
	d, hours := New(start), noisy(1, maxHours, office)
	for name, count := range map[string]uint64{"usual": hours[0], "unusual": 100_000} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				d.Hour(start, "k", hours, count)
			}
		})
	}
}
