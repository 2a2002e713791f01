// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// maxTitle is the greatest number of rows above the header.
const maxTitle = 20

// maxListed bounds the names in JSON that are listed for people.
const maxListed = 1000

var separators = map[rune]string{',': "commas", ';': "semicolons", '\t': "tabs", '|': "bars"}

// openTable finds the separator and the header of a table in head, the beginning of the
// file.
func (f *File) openTable(head string) error {
	var others [][]string
	var nameOnly func() // opens the widest table that has customers, but no keys
	widest := 0
	for _, separator := range ",;\t|" {
		lines := tableLines{in: bufio.NewReader(strings.NewReader(head)), separator: separator}
		var rows [][]string
		for above := range maxTitle {
			header, _, err := lines.row()
			if err != nil && !isFault(err) {
				break
			}
			places, p := f.find(header), f.profileOf(header)
			if p != nil && p.refusal != "" {
				return errors.New(p.refusal)
			}
			if p != nil {
				f.System, places = p.System, f.findBy(p, header)
			}
			open := func() {
				f.Kind, f.Unit, f.Separator = "a table with "+separators[separator], "Row", separator
				f.describe(header, places)
				f.read = func(text *bufio.Reader) rawRows { return tableRows(text, separator, above, header, places) }
			}
			if f.isHeader(places) {
				open()
				return nil
			}
			if has(places, FieldName) && filled(header) > widest {
				nameOnly, widest = open, filled(header)
			}
			rows = append(rows, header)
		}
		if width(rows) > width(others) {
			others = rows
		}
	}
	switch {
	case f.o.Create && nameOnly != nil && f.o.Columns[FieldKey]+f.o.Columns[FieldDigest] == "":
		nameOnly()
		return nil
	case width(others) < 2:
		return errors.New("the file is not a table with at least two columns, one for the customer and one for the key, and neither JSON nor YAML")
	}
	return f.noHeader(others)
}

// width returns the number of cells with a text in the row that has most of them.
func width(rows [][]string) (most int) {
	for _, row := range rows {
		most = max(most, filled(row))
	}
	return most
}

func filled(row []string) (n int) {
	for _, cell := range row {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// describe stores what is read from which column, and which columns are not used. It is called
// again for entries of JSON that have other names than those before. Names that may be keys are
// left out.
func (f *File) describe(header []string, places map[string]int) {
	if len(f.listed) > maxListed {
		return
	}
	used, kept := map[int]bool{}, map[int]bool{}
	for _, cell := range slices.Concat([]string{FieldName, FieldKey}, slices.Sorted(maps.Keys(places))) {
		i, found := places[cell]
		if !found || cell == cellNumber {
			continue
		}
		column := strings.Join(strings.Fields(header[i]), " ")
		if f.columns[cell] == "" {
			f.columns[cell] = column
		}
		if strings.HasPrefix(cell, metadataField("")) {
			kept[i] = true
			if says := fmt.Sprintf("%s from %q", metadataName(strings.TrimPrefix(cell, metadataField(""))), column); !slices.Contains(f.Kept, says) {
				f.Kept = append(f.Kept, says)
			}
			continue
		}
		used[i] = true
		field, _, _ := strings.Cut(cell, " ")
		if says := fmt.Sprintf("%s from %q", field, column); !slices.Contains(f.Taken, says) {
			f.Taken = append(f.Taken, says)
		}
	}
	for i, column := range header {
		name := f.folded(column)
		if name == "" || f.listed[name] || used[i] {
			continue
		}
		first := slices.IndexFunc(header, func(other string) bool { return f.folded(other) == name })
		column = strings.TrimSpace(column)
		field := f.mayBlock(name)
		isEnd := func(other string) bool { return f.mayBlock(f.folded(other)) == FieldExpires }
		if field == FieldExpires && (f.columns[field] != "" || slices.ContainsFunc(f.Status, isEnd)) {
			field = "" // only one column can be read
		}
		if f.Unit != "Row" && hasSecret(column) && (field == "" || digits(column) > 0) {
			continue // a key, and not the name of a field
		}
		switch {
		case kept[i]:
		case used[first], kept[first]:
			f.Twice = append(f.Twice, column)
		default:
			f.Unused = append(f.Unused, column)
		}
		if !used[first] && field != "" && !slices.Contains(f.Status, column) && len(f.Status) < maxShown {
			f.Status = append(f.Status, column)
		}
	}
	for _, column := range header {
		f.listed[f.folded(column)] = true
	}
	f.Missing = nil
	for _, columns := range slices.Concat(f.o.Metadata, slices.Sorted(maps.Values(f.o.Columns))) {
		for column := range strings.SplitSeq(columns, ",") {
			name := f.folded(column)
			within := func(other string) bool {
				return strings.Contains(other, ".") && strings.HasSuffix(f.folded(other), name)
			}
			if name != "" && !f.listed[name] && !slices.ContainsFunc(header, within) {
				f.Missing = append(f.Missing, column)
			}
		}
	}
}

// tableRows returns the rows below the header. above is the number of rows before the
// header.
func tableRows(text *bufio.Reader, separator rune, above int, header []string, places map[string]int) rawRows {
	return func(yield func(rawRow, error) bool) {
		lines := tableLines{in: text, separator: separator}
		for range above + 1 {
			if _, _, err := lines.row(); err != nil && !isFault(err) {
				return
			}
		}
		lines.places = places
		for {
			cells, line, err := lines.row()
			r := rawRow{line: lines.rows, cells: map[string]string{}}
			switch {
			case errors.Is(err, io.EOF):
				return
			case isFault(err):
				r.fault = err.Error()
				if line != lines.rows {
					r.fault = fmt.Sprintf("%s (line %d of the text)", r.fault, line)
				}
			case err != nil:
				yield(rawRow{}, err)
				return
			case filled(cells) == 0, slices.Equal(cells, header): // several tables in one file have several headers
				continue
			}
			for field, i := range places {
				if r.fault == "" && i < len(cells) {
					r.cells[field] = cells[i]
				}
				if len(r.cells[field]) > maxField {
					r = rawRow{line: r.line, fault: errQuote.Error()}
					break
				}
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}
