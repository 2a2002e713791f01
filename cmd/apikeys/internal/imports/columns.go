// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"maps"
	"slices"
	"strings"
	"unicode"
)

// The fields that a row can have.
const (
	FieldName     = "name"
	FieldKey      = "key"
	FieldDigest   = "sha256"
	FieldSecond   = "second_key"
	FieldRole     = "role"
	FieldCreated  = "created"
	FieldExpires  = "expires"
	FieldEnabled  = "enabled"
	FieldDisabled = "disabled"
	FieldContact  = "contact"
	FieldScopes   = "scopes"
)

// Cells of a record that are no fields.
const (
	// cellNumber has the number of the customer. It names the key if the customer's name cannot.
	cellNumber = "number"
	// cellSecondEnds has the end of each key in FieldSecond, on a line each.
	cellSecondEnds = "second_ends"
)

// Fields returns the fields that a row can have, in order.
func Fields() []string { return slices.Sorted(maps.Keys(usual)) }

// finder finds columns by their names. It remembers folded names, because each entry of a
// JSON file repeats them.
type finder struct {
	o     Options
	folds map[string]string
}

// maxFolds bounds the names that a finder remembers.
const maxFolds = 10_000

// folded returns the name of a column without what differs from file to file: capitals,
// accents, spaces and punctuation.
func (f *finder) folded(column string) string {
	plain, known := f.folds[column]
	if !known {
		plain = strings.Map(func(r rune) rune {
			if unicode.IsLetter(r) || unicode.IsDigit(r) {
				return r
			}
			return -1
		}, plainLetters(column))
		if len(f.folds) >= maxFolds {
			clear(f.folds)
		}
		f.folds[column] = plain
	}
	return plain
}

// find returns the index of the column for each field. If two columns have the same name,
// it is the first.
func (f *finder) find(header []string) map[string]int { return f.findWith(f.o.Columns, header) }

// findWith is find with other columns than those of the options.
func (f *finder) findWith(given map[string]string, header []string) map[string]int {
	at := make(map[string]int, len(header))
	for i := len(header) - 1; i >= 0; i-- {
		at[f.folded(header[i])] = i
	}
	delete(at, "")
	places, taken := map[string]int{}, map[int]bool{}
	for field, columns := range given {
		for column := range strings.SplitSeq(columns, ",") {
			i, found := at[f.folded(column)]
			if !found { // within an object, a name comes without that of the object
				i, found = at[f.folded(column[strings.LastIndex(column, ".")+1:])]
			}
			if found {
				places[cellName(field, f.folded(column))], taken[i] = i, true
			}
		}
	}
	for _, field := range Fields() {
		if _, named := given[field]; named {
			continue
		}
		for _, column := range usual[field] {
			i, found := at[column]
			if !found || taken[i] {
				continue
			}
			cell := cellName(field, column)
			places[cell], taken[i] = i, true
			if cell == field { // the other fields have one column
				break
			}
		}
	}
	if _, named := given[FieldName]; !named && !has(places, FieldName) && has(places, FieldContact) {
		places[FieldName] = places[FieldContact] // an address can serve as the name of a customer
	}
	if n := slices.IndexFunc(numberColumns, func(column string) bool { return has(at, column) }); n >= 0 {
		places[cellNumber] = at[numberColumns[n]]
	}
	for _, column := range f.o.Metadata {
		if i, found := at[f.folded(column)]; found {
			places[metadataField(column)] = i
		}
	}
	return places
}

// metadataField returns the name that a record uses for a column with metadata.
func metadataField(column string) string { return "metadata " + column }

func has(places map[string]int, field string) bool {
	_, found := places[field]
	return found
}

// isHeader reports whether a row with these columns can be the header: it has a name and a
// key or its digest, and those of the three that the options name.
func (f *finder) isHeader(places map[string]int) bool {
	for _, field := range []string{FieldName, FieldKey, FieldDigest} {
		if f.o.Columns[field] != "" && !has(places, field) {
			return false
		}
	}
	return has(places, FieldName) && (has(places, FieldKey) || has(places, FieldDigest))
}
