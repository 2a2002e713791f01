// SPDX-License-Identifier: MPL-2.0

package console

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"runtime"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

type item struct {
	Name string            `json:"name"`
	More map[string]string `json:"more"`
}

// TestAListIsWrittenAsASlice compares what List writes item by item with what Data writes
// for the whole slice.
func TestAListIsWrittenAsASlice(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1, 3} {
		items := make([]item, n)
		for i := range items {
			items[i] = item{fmt.Sprintf("<%d>", i), map[string]string{"a": "x\ny"}}
		}
		for _, format := range []string{JSON, YAML, Table} {
			var one, all strings.Builder
			listed, err := (&Console{Out: &one, Format: format}).List(n, func(i int) any { return items[i] })
			if err != nil {
				t.Fatal(err)
			}
			written, err := (&Console{Out: &all, Format: format}).Data(items)
			if err != nil || listed != written || one.String() != all.String() {
				t.Errorf("%d items as %s: %v, %v\n%s\nwant\n%s", n, format, err, listed, &one, &all)
			}
		}
	}
}

// heapWatcher is an output that notes the most memory that was in use at a write.
type heapWatcher struct {
	hash.Hash
	writes int
	most   uint64
}

func (w *heapWatcher) Write(p []byte) (int, error) {
	if w.writes++; w.writes%100 == 1 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		w.most = max(w.most, stats.HeapAlloc)
	}
	return w.Hash.Write(p)
}

// TestALongListInYAMLIsNotParsedAsAWhole compares text and memory with those of a conversion in one piece.
func TestALongListInYAMLIsNotParsedAsAWhole(t *testing.T) {
	items := make([]item, 5000)
	for i := range items {
		items[i] = item{fmt.Sprintf("<%d>", i), map[string]string{"a": "x\n\ny\n", "b": "1"}}
	}
	report := map[string]any{"a": "b", "empty": []item{}, "keys": items, "none": nil}
	parts, whole := &heapWatcher{Hash: sha256.New()}, &heapWatcher{Hash: sha256.New()}
	if _, err := (&Console{Out: parts, Format: YAML}).Data(report); err != nil {
		t.Fatal(err)
	}
	encoder := yaml.NewEncoder(whole)
	encoder.SetIndent(2)
	var plain any
	data, err := json.Marshal(report)
	if err := errors.Join(err, json.Unmarshal(data, &plain), encoder.Encode(plain), encoder.Close()); err != nil {
		t.Fatal(err)
	}
	if same := bytes.Equal(parts.Sum(nil), whole.Sum(nil)); !same || parts.most > whole.most/3 {
		t.Errorf("the same text: %v; %d bytes of memory, and %d in one piece", same, parts.most, whole.most)
	}
}

// TestALongTableHasOneWidth checks that the columns are as wide in the first row as in the
// last one, which has the widest cell.
func TestALongTableHasOneWidth(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	const n = 2*partSize + 1
	(&Console{Out: &out, Format: Table}).Rows("Name", "Next").WriteAll(n, func(i int) []string {
		if i == n-1 {
			return []string{"the longest\x1b", "x"}
		}
		return []string{"a", "x"}
	})
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != n+1 || lines[0] != "Name          Next" || lines[1] != "a             x" || lines[n] != "the longest\uFFFD  x" {
		t.Errorf("%d lines: %q, %q, %q", len(lines), lines[0], lines[1], lines[len(lines)-1])
	}
}

// TestANarrowTerminalCutsNothing checks that cells without room in their row are written
// below it.
func TestANarrowTerminalCutsNothing(t *testing.T) {
	t.Parallel()
	for room, want := range map[int]string{
		0:  "Name          Role     Why\nacme-trading  partner  its role is disabled\nb             x\n",
		80: "Name          Role     Why\nacme-trading  partner  its role is disabled\nb             x\n",
		30: "Name          Role\nacme-trading  partner\n    Why: its role is disabled\nb             x\n",
		20: "Name\nacme-trading\n    Role: partner\n    Why: its role is\n    disabled\nb\n    Role: x\n",
		5:  "Name\nacme-trading\n    Role:\n    partner\n    Why:\n    its\n    role\n    is\n    disabled\nb\n    Role:\n    x\n",
	} {
		var out strings.Builder
		rows := (&Console{Out: &out, Format: Table}).Rows("Name", "Role", "Why")
		rows.room = room
		rows.Write([][]string{{"acme-trading", "partner", "its role is disabled"}, {"b", "x", ""}})
		if out.String() != want {
			t.Errorf("in %d columns:\n%s\nwant\n%s", room, &out, want)
		}
	}
}
