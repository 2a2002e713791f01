// SPDX-License-Identifier: MPL-2.0

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// openResults gives the mutants their last verdicts from earlier runs. The file has a line for each.
func openResults(path string, mutants []*mutant) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	verdicts := map[string]string{}
	for lines := bufio.NewScanner(file); lines.Scan(); {
		var m mutant
		if json.Unmarshal(lines.Bytes(), &m) == nil { // else it is tried again
			verdicts[m.Name] = m.Verdict
		}
	}
	for _, m := range mutants {
		if verdict, ok := verdicts[m.Name]; ok && m.Verdict == untried {
			m.Verdict = verdict
		}
	}
	return file, nil
}

func writeResult(w io.Writer, m *mutant) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(m)
}

// printed matches what a line of the report has beyond the mutant's name.
var printed = regexp.MustCompile(`^(?:[a-z]+ +)?(\S+\.go):\d+:\d+`)

// readEquivalent returns the names in the list. Its head describes it.
func readEquivalent(path string) (map[string]bool, error) {
	text, err := os.ReadFile(path)
	names, lines := map[string]bool{}, strings.Split(string(text)+"\n", "\n")
	indented := func(line string) bool { return strings.TrimLeft(line, " \t") != line }
	for i, line := range lines {
		if line == "" || line[0] == '#' || indented(line) {
			continue
		}
		if !indented(lines[i+1]) || strings.TrimSpace(lines[i+1]) == "" {
			return nil, fmt.Errorf("%s:%d: the next line must be indented, and give the reason", path, i+1)
		}
		names[printed.ReplaceAllString(strings.TrimSpace(line), "$1")] = true
	}
	return names, err
}

// report prints what is not noticed, the stale entries of the list, and a table.
func report(w io.Writer, folders []string, mutants []*mutant, listed map[string]bool) error {
	const equivalent, all = "equivalent", "all"
	var out []byte
	counts, stale := map[[2]string]int{}, maps.Clone(listed)
	for _, m := range mutants {
		class := m.Verdict
		if class != noticed && listed[m.Name] {
			class = equivalent
			delete(stale, m.Name)
		}
		for _, row := range []string{m.folder(), all} {
			counts[[2]string{row, class}]++
			counts[[2]string{row, all}]++
		}
		if at := m.place; class != noticed && class != equivalent && class != untried {
			out = fmt.Appendf(out, "%-9s %s:%d:%d%s\n", class, at.File, at.Line, at.Column, strings.TrimPrefix(m.Name, at.File))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(stale)) {
		file, _, _ := strings.Cut(name, " ")
		if _, err := os.Stat(file); err != nil || slices.Contains(folders, filepath.Dir(file)) {
			out = fmt.Appendf(out, "STALE: listed as equivalent, but noticed or gone: %s\n", name)
		}
	}
	columns := []string{all, noticed, unnoticed, unreached, cut, untried, constant, equivalent}
	out = fmt.Appendf(out, "\n%-27s", "package")
	for _, column := range columns {
		out = fmt.Appendf(out, " %4s", column)
	}
	out = append(out, "  of all  of the rest\n"...)
	for _, row := range append(slices.Clone(folders), all) {
		n := func(column string) int { return counts[[2]string{row, column}] }
		out = fmt.Appendf(out, "%-27s", row)
		for _, column := range columns {
			out = fmt.Appendf(out, " %*d", max(4, len(column)), n(column))
		}
		share := func(of int) float64 { return 100 * float64(n(noticed)) / float64(max(of, 1)) }
		out = fmt.Appendf(out, " %5.1f %% %10.1f %%\n", share(n(all)), share(n(all)-n(constant)-n(equivalent)))
	}
	_, err := w.Write(append(out, `
unnoticed: tests get a different value, and pass. unreached: no test gets a different value.
cut: not noticed within -limit. constant: cannot be switched, and was not tried.
The rest is all but the constant and the equivalent ones.
`...))
	return err
}
