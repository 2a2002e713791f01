// SPDX-License-Identifier: MPL-2.0

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

const tiny = `package tiny
const limit = 2 * 5
func Sum(n int) (sum int) {
	for i := 0; i != n; i++ {
		sum += 2 * 3
	}
	return sum
}
func Cap(n int) int {
	if n > limit {
		return limit
	}
	return n
}
func Far(n int) bool { return n < -n }
func Text(s string) string { return s + "!" }
`

func TestEachKindOfMutantGetsItsVerdict(t *testing.T) {
	root := t.TempDir()
	o := options{root: root, packages: []string{"tiny"}, shared: "tiny", jobs: 2,
		results: filepath.Join(root, "results"), equivalent: filepath.Join(root, "equivalent")}
	o.choose = func(string, map[string][]byte) ([]place, error) {
		const file, arithmetic, boundary = "tiny/tiny.go", "ARITHMETIC_BASE", "CONDITIONALS_BOUNDARY"
		return []place{
			{file, arithmetic, 2, 17}, {file, "INCREMENT_DECREMENT", 4, 23}, {file, arithmetic, 5, 12}, {file, boundary, 10, 7},
			{file, "CONDITIONALS_NEGATION", 10, 7}, {file, boundary, 15, 33}, {file, arithmetic, 15, 35}, {file, arithmetic, 16, 39},
		}, nil
	}
	expect := func(test, listed string, want ...string) {
		t.Helper()
		var out strings.Builder
		if err := writeFiles(root, map[string][]byte{
			"go.mod": []byte("module m\ngo 1.26\n"), "tiny/tiny.go": []byte(tiny), "equivalent": []byte(listed),
			"tiny/tiny_test.go": []byte(`package tiny; import "testing"
				func TestBroken(t *testing.T) { Far(0); t.Fail() }
				func TestIt(t *testing.T) { if ` + test + ` { t.Fail() } }`),
		}); err != nil {
			t.Fatal(err)
		}
		if err := run(t.Context(), o, &out); err != nil {
			t.Fatal(err)
		}
		for _, line := range want {
			if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), line) {
				t.Errorf("%q is not in\n%s", line, &out)
			}
		}
	}
	const same = "unnoticed tiny/tiny.go:10:7 Cap: if n «> to >=» limit {"
	expect("Sum(2) != 12 || Cap(10) != 10 || Far(1)", "", same,
		"constant tiny/tiny.go:2:17", "unreached tiny/tiny.go:15:33", "unnoticed tiny/tiny.go:10:7 Cap: if n «> to <=»",
		"unnoticed tiny/tiny.go:15:35", "tiny 7 2 3 1 0 0 1 0 28.6 % 33.3 %")
	// What was noticed stays so, although this test does not reach it.
	o.again = true
	expect("Cap(11) != 10 || !Far(-1) || Far(0)", same+"\n\tThe limit is returned either way.\ntiny/tiny.go Gone: «+ to -»\n\tIt was.\n",
		"noticed or gone: tiny/tiny.go Gone", "tiny 7 5 0 0 0 0 1 1 71.4 % 100.0 %")
}
