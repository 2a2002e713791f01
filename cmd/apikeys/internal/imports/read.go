// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// headBytes is how much of a file is read to find out what kind it is.
	headBytes = 64 << 10
	// maxField bounds one field, in bytes. Otherwise a quote that is never closed would
	// turn the rest of the file into one field.
	maxField = 64 << 10
)

// Options says how to read a file.
type Options struct {
	// Columns has the names of columns for some of Fields. The others are found by their
	// usual names. An empty name means that the file does not have the field. FieldEnabled and
	// FieldDisabled can have several names, with commas between them.
	Columns map[string]string
	// Metadata has the columns that are stored as metadata of the key.
	Metadata []string
	// Role is the role for rows that have none.
	Role string
	// Dates is the order of dates such as 03/04/2026, if no other date in their column
	// shows it.
	Dates DateOrder
	// Zone is that of times and days without one. Nil means UTC.
	Zone *time.Location
	// Create means that a row without a key is a new customer, and no mistake.
	Create bool
	// Now is the present time. A customer who is blocked from a later time is not blocked yet.
	Now time.Time
	// Encoding is the encoding of a text that is neither UTF-8 nor UTF-16. Nil means that
	// it is not known.
	Encoding encoding.Encoding
	// Each is called for each row that Open reads, with their number so far. If it returns
	// an error, the reading ends. It may be nil.
	Each func(rows int) error
}

// Row is a customer with a key.
type Row struct {
	// Line is the place in the file: the row of a table as spreadsheets count them, or else
	// the number of the entry.
	Line int
	// Name is the name of the key, and Original the name in the file.
	Name, Original string
	// Role is that of the row, or else that of the options.
	Role string
	// Item has the fields with which the engine imports the key.
	Item map[string]any
	// EndsBlocked means that the key ends at the time from which the file says that the customer
	// is blocked.
	EndsBlocked bool
	// Fault says what is wrong with the row. It is empty if nothing is. NeedsKey means that a new
	// key for the customer corrects it, too.
	Fault    string
	NeedsKey bool
	// New means that the row has no key, and that Options.Create is set.
	New bool
	// Weak means that the key can be guessed.
	Weak bool
	// Repeats is the place of an earlier row that is the same, 0 if there is none.
	Repeats int
}

// File is a file whose rows can be read as often as needed.
type File struct {
	// Kind is the kind of file that was recognised, as text for people. Unit is what it
	// consists of: a Row, a Line or an Entry.
	Kind, Unit string
	// Separator is the separator of a table. Marked means that the file begins with a
	// byte-order mark, as Excel writes it.
	Separator rune
	Marked    bool
	// System is the product that has written the file. It is zero if that is not known.
	System System
	// Taken says, for people, what is read from which column, and Kept the same of the metadata.
	Taken, Kept []string
	// Local means that there are dates without a time zone.
	Local bool
	// Unused are columns that are not imported. Twice are columns that are ignored because
	// an earlier one has the same name. Missing are columns of the options that the file
	// does not have.
	Unused, Twice, Missing []string
	// Status are columns that may say who is blocked, but are not read for that. If no column says
	// when keys end, one that may say so can be among them.
	Status []string
	// Guessed means that the text was not UTF-8, and was read as Windows-1252. Sample is
	// then a name with letters that show whether that is right, if there is one.
	Guessed bool
	Sample  string
	// Hashed means that each key looks like a SHA-256, so these may be digests of keys.
	Hashed bool
	// Unquoted is the number of keys with a single quote before them that is no part of them:
	// the program that wrote the file has protected them from spreadsheets.
	Unquoted int
	// HasRole means that at least one row has a role of its own.
	HasRole bool
	// HasEnabled means that a column says who is blocked.
	HasEnabled bool

	finder
	// columns has the names of the columns that are used, by the name of the cell. listed has
	// the folded names of all columns so far.
	columns map[string]string
	listed  map[string]bool

	in    io.ReadSeeker
	read  func(text *bufio.Reader) rawRows
	known *comparison
}

// rawRows are the rows of a file with their text unchanged. An error ends them.
type rawRows = iter.Seq2[rawRow, error]

// rawRow is a row. Its cells have the names of Fields and of metadata.
type rawRow struct {
	line  int
	cells map[string]string
	fault string
}

// ErrEmpty means that a file has no rows.
var ErrEmpty = errors.New("the file is empty")

// Open finds out what kind of file in is, and reads it once to compare its rows with each
// other.
func Open(in io.ReadSeeker, o Options) (*File, error) {
	marked, err := look(in)
	if err != nil {
		return nil, err
	}
	f := &File{finder: finder{o: o, folds: map[string]string{}}, columns: map[string]string{}, listed: map[string]bool{}, in: in, Unit: "Entry", Marked: marked}
	text, err := f.text()
	if err != nil {
		return nil, err
	}
	head, err := text.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, err
	}
	size, err := in.Seek(0, io.SeekEnd) // text seeks back to the beginning
	if err != nil {
		return nil, err
	}
	start := strings.TrimLeft(string(head), " \t\r\n")
	if start == "" {
		return nil, ErrEmpty
	}
	// A table may begin with # too, so a comment counts only before something else.
	if rest := strings.TrimLeft(start[len(preamble.FindString(start)):], " \t"); rest != "" && (rest[0] == '[' || rest[0] == '{' || yamlStart.MatchString(rest)) {
		start = rest
	}
	switch {
	case isKong(start):
		f.Kind, f.System, f.read = "a declarative configuration", systemKong, f.kongRows
	case start[0] == '{' && isJSONLines(start):
		f.Kind, f.Unit, f.read = "JSON lines", "Line", f.jsonLines
	case start[0] == '{' && size > maxDocument:
		return nil, fmt.Errorf("an object in JSON may have %d MB: write its customers one by one, such as by `jq -c '.items[]'`", maxDocument>>20)
	case start[0] == '[' || start[0] == '{':
		f.Kind, f.read = "JSON", f.jsonRows
	default:
		err := f.openTable(string(head))
		if err != nil && !yamlStart.MatchString(start) {
			return nil, err
		}
		if err != nil {
			f.Kind, f.read = "YAML", f.yamlRows
		}
	}
	return f, f.compare()
}

// preamble matches empty lines, comments and the fence of a block in Markdown at the beginning of a text.
var preamble = regexp.MustCompile("^([ \t]*((#|//|```).*)?\r?\n)*")

// Column returns the name of the column from which a field is read.
func (f *File) Column(field string) string { return f.columns[field] }

// zone returns the zone of times that have none.
func (f *File) zone() *time.Location { return cmp.Or(f.o.Zone, time.UTC) }

// text returns the text of the file from its beginning.
func (f *File) text() (*bufio.Reader, error) {
	if _, err := f.in.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	text := bufio.NewReaderSize(f.decoded(), headBytes)
	if head, _ := text.Peek(headBytes); bytes.IndexByte(head, '\n') < 0 && bytes.IndexByte(head, '\r') >= 0 {
		text = bufio.NewReaderSize(transform.NewReader(text, macLines), headBytes)
	}
	return text, nil
}

// rawRows returns the rows of the file from its beginning.
func (f *File) rawRows() rawRows {
	return func(yield func(rawRow, error) bool) {
		text, err := f.text()
		if err != nil {
			yield(rawRow{}, err)
			return
		}
		f.read(text)(func(r rawRow, err error) bool {
			bare(r.cells)
			return yield(r, err)
		})
	}
}

// Rows returns the rows one by one. After an error, the rest of the file cannot be read.
func (f *File) Rows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		found := false
		for r, err := range f.rawRows() {
			if err != nil {
				yield(Row{}, err)
				return
			}
			found = true
			if !yield(f.row(r), nil) {
				return
			}
		}
		if !found {
			yield(Row{}, errors.New("the file has no customers, only the names of columns"))
		}
	}
}

// row returns a raw row as a Row.
func (f *File) row(r rawRow) Row {
	original := nameIn(r)
	row := Row{Line: r.line, Original: original, Name: keyNameOf(r), Role: cmp.Or(strings.TrimSpace(r.cells[FieldRole]), f.o.Role), Fault: r.fault}
	if row.Fault != "" {
		return row
	}
	switch {
	case original == "":
		row.Fault = "the name is empty: type one"
	case row.Name == "":
		row.Fault = "no part of the name can be the name of a key: write it in Latin letters or digits"
	default:
		row.Repeats, row.Fault = f.shared(r, row.Name)
	}
	if row.Fault == "" {
		row.Item, row.Fault = f.item(r.cells, &row)
		row.NeedsKey = strings.HasSuffix(row.Fault, newKey)
	}
	if key := r.cells[FieldKey]; row.Fault != "" && key != "" && NotKey(key) != "" && maybeKey(original) && digits(original) > 4 {
		row.Original, row.Name, row.NeedsKey = "", "", false
		if token.ImportableForm(token.Unwrap(key)) != nil { // otherwise the name may be a UUID, and the columns are right
			row.Fault = "the name looks like a key, and the key does not: say which column holds what by -map=name=...,key=..."
		}
	}
	return row
}

// nameIn returns the name of the customer on one line, without control characters.
func nameIn(r rawRow) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return -1
		}
		return c
	}, strings.Join(strings.Fields(r.cells[FieldName]), " "))
}

// shared returns the place of an earlier row that is the same, or else a fault that names the other
// rows with the same name or key.
func (f *File) shared(r rawRow, name string) (repeats int, fault string) {
	unit := strings.ToLower(f.Unit)
	same := f.known.twins(rowHash(r.cells), r.line)
	others := func(m hash) []int {
		return slices.DeleteFunc(f.known.twins(m, r.line), func(line int) bool { return slices.Contains(same, line) })
	}
	named := others(nameHash(name))
	for _, m := range keyHashes(r.cells) {
		keyed := others(m)
		if len(keyed) == 0 {
			continue
		}
		if len(named) > 0 && named[0] == keyed[0] {
			return 0, fmt.Sprintf("the name and the key are also in %s, which differs in another column: delete all but one", rowsText(unit, named))
		}
		return 0, fmt.Sprintf("the key is also in %s: keep it only for the customer to whom it belongs", rowsText(unit, keyed))
	}
	if len(named) > 0 {
		return 0, fmt.Sprintf("the name comes to %s, as in %s: change it, or put the second key of one customer in a column second_key", name, rowsText(unit, named))
	}
	if alike := others(caseHash(name)); len(alike) > 0 && alike[0] < r.line {
		return 0, fmt.Sprintf("the name comes to %s, which differs only in case from that in %s, so that commands would confuse them: change it",
			name, rowsText(unit, alike[:1]))
	}
	if len(same) > 0 && same[0] < r.line {
		return same[0], ""
	}
	return 0, ""
}
