// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// maxShown bounds the columns that an error names.
const maxShown = 20

// noHeader returns an error that says which columns there are, because no row names a
// customer and a key. It also says what to type, if the rows show which column is which.
func (f *File) noHeader(rows [][]string) error {
	at := f.likelyHeader(rows)
	if at < 0 {
		return errors.New("there is no row with the names of the columns: write one above the customers, such as name,key")
	}
	return f.noColumns(rows[at], rows[at+1:], fmt.Sprintf("the columns in row %d are", at+1))
}

// likelyHeader returns the index of the row that most likely has the names of the columns,
// or -1: the first one with the most cells, unless it looks like those below it.
func (f *File) likelyHeader(rows [][]string) int {
	most := width(rows)
	at := slices.IndexFunc(rows, func(row []string) bool { return filled(row) == most })
	known := slices.IndexFunc(rows, func(row []string) bool { return len(f.find(row)) > 0 && filled(row) >= 2 })
	if known >= 0 {
		at = known
	}
	for i, cell := range rows[at] {
		alike := func(row []string) bool { return i < len(row) && len(row[i]) == len(cell) }
		if isSecret(cell) || maybeKey(cell) && slices.ContainsFunc(rows[at+1:], alike) {
			return -1
		}
	}
	return at
}

// spoken matches a name of several words, such as customer_reference or apiSecretValue.
var spoken = regexp.MustCompile(`^[A-Za-z]{1,14}([_.-][A-Za-z]{1,14}|[A-Z][a-z]{1,14})+$`)

// isSecret reports whether a text that should be the name of a column may be a key.
func isSecret(cell string) bool {
	return maybeKey(cell) && !spoken.MatchString(strings.TrimSpace(cell))
}

// hasSecret reports whether the name of a field may have a key in it. JSON can have keys as names,
// also within an object, as in tokens.abc.
func hasSecret(name string) bool {
	for _, word := range strings.FieldsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) { // no key has such characters
		if isSecret(word) || slices.ContainsFunc(strings.FieldsFunc(word, func(r rune) bool { return r == '.' || r == '@' }), isSecret) {
			return true
		}
	}
	return false
}

// noColumns returns an error that says which columns there are instead of those for a
// customer and a key.
func (f *File) noColumns(header []string, rows [][]string, are string) error {
	places := f.find(header)
	for _, field := range slices.Sorted(maps.Keys(f.o.Columns)) {
		for column := range strings.SplitSeq(f.o.Columns[field], ",") {
			if column != "" && !has(places, cellName(field, f.folded(column))) {
				return fmt.Errorf("there is no column %q for -map=%s: %s %s", column, field, are, list(header))
			}
		}
	}
	var missing, say []string
	if !has(places, FieldName) {
		missing, say = append(missing, "the customer"), append(say, "name=COLUMN")
	}
	noKey := !has(places, FieldKey) && !has(places, FieldDigest)
	if noKey {
		missing, say = append(missing, "the key"), append(say, "key=COLUMN")
	}
	text := fmt.Sprintf("no column is known to have %s: %s %s. Say which one has it, such as -map=%s",
		strings.Join(missing, " or "), are, list(header), strings.Join(say, ","))
	holdsKeys := func(row []string) bool {
		return slices.ContainsFunc(row, func(cell string) bool { return NotKey(cell) == "" })
	}
	if noKey && !slices.ContainsFunc(rows, holdsKeys) {
		text = fmt.Sprintf("the file has no keys: %s %s. Export the customers with their keys, or give them new ones with -create", are, list(header))
	}
	if slices.Contains(header, "stageKeys") {
		text += ". For AWS API Gateway, that is `aws apigateway get-api-keys --include-values`"
	}
	return errors.New(text)
}

// maybeKey reports whether a cell may be a key, or something as secret, such as a hash: one word
// that is neither an address nor a date.
func maybeKey(cell string) bool {
	cell = strings.TrimSpace(cell)
	_, _, fault := parseTime(cell, DayFirst)
	return token.ImportableForm(cell) == nil && !strings.Contains(cell, "@") && !strings.Contains(cell, "://") && fault != ""
}

func digits(text string) (n int) {
	for _, r := range text {
		if unicode.IsDigit(r) {
			n++
		}
	}
	return n
}

// list returns the names of columns for an error, without those that are long or may be a
// key.
func list(header []string) string {
	const longest = 40
	var names []string
	for _, column := range header {
		switch column = strings.Join(strings.Fields(column), " "); {
		case column == "":
		case len(column) > longest, hasSecret(column):
			names = append(names, "...")
		default:
			names = append(names, fmt.Sprintf("%q", column))
		}
	}
	return strings.Join(phrase.AtMost(names, maxShown), ", ")
}

// Typeable returns the name of a column as it can be typed after -map and -metadata: without
// characters that have a meaning there or in a shell. Columns are found without them.
func Typeable(column string) string {
	return strings.Join(strings.FieldsFunc(column, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-./#", r)
	}), " ")
}
