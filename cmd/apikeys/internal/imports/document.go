// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// maxDocument bounds a file that is read as a whole, in bytes.
	maxDocument = 64 << 20
	// maxLook is how many entries of a list are searched for a customer with a key.
	maxLook = 100
)

// jsonLines reads an object on each line. A broken line does not affect the others.
func (f *File) jsonLines(text *bufio.Reader) rawRows {
	return func(yield func(rawRow, error) bool) {
		lines := tableLines{in: text}
		for {
			line, err := lines.next()
			r := rawRow{line: lines.number}
			switch {
			case errors.Is(err, io.EOF):
				return
			case errors.Is(err, errLong):
				r.fault = "the line is longer than 1 MB"
			case err != nil:
				yield(rawRow{}, err)
				return
			case strings.TrimSpace(line) == "", preamble.FindString(line) != "":
				continue
			default:
				var entry any
				decoder := json.NewDecoder(strings.NewReader(withoutComma(line)))
				decoder.UseNumber()
				if decoder.Decode(&entry) != nil || decoder.More() {
					r.fault = "the line is not valid JSON: correct it"
				} else {
					r = f.entry(entry, lines.number)
				}
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

// isJSONLines reports whether a file has a whole object on its first line, and another one
// on the next.
func isJSONLines(start string) bool {
	first, rest, _ := strings.Cut(start, "\n")
	return json.Valid([]byte(withoutComma(first))) && strings.HasPrefix(strings.TrimSpace(rest), "{")
}

// withoutComma returns a line of a list without the comma after the object.
func withoutComma(line string) string { return strings.TrimSuffix(strings.TrimSpace(line), ",") }

// document finds the customers in JSON. It reads a list one by one, because it may have millions of
// entries.
type document struct {
	f       *File
	decoder *json.Decoder
	yield   func(rawRow, error) bool
	// entries is the number of rows so far. done means that no more are wanted.
	entries int
	done    bool
	// others has objects in which there is no customer.
	others []any
}

// jsonRows reads a list of objects, an object that has such a list, such as {"items": [...]}, or
// several of them in a row.
func (f *File) jsonRows(text *bufio.Reader) rawRows {
	return func(yield func(rawRow, error) bool) {
		head, _ := text.Peek(headBytes)
		_, _ = text.Discard(len(preamble.Find(head)))
		d := &document{f: f, decoder: json.NewDecoder(text), yield: yield}
		d.decoder.UseNumber()
		err := d.next()
		for ; err == nil && !d.done; err = d.next() {
		}
		switch {
		case d.done, errors.Is(err, io.EOF) && d.entries > 0:
		case errors.Is(err, io.EOF) && len(d.others) > 0:
			yield(rawRow{}, f.noEntries(d.others))
		case errors.Is(err, io.EOF):
			yield(rawRow{}, errors.New("the JSON has no list of customers"))
		default:
			yield(rawRow{}, d.broken(err))
		}
	}
}

// next reads a value from the file, and the customers in it. It returns io.EOF after the last one.
func (d *document) next() error {
	t, err := d.decoder.Token()
	if err != nil {
		if rest, _ := io.ReadAll(d.decoder.Buffered()); bytes.HasPrefix(bytes.TrimSpace(rest), []byte("`")) { // the end of a block in Markdown
			return io.EOF
		}
		return err
	}
	switch t {
	case json.Delim('['):
		d.list(func(yield func(any) bool) {
			for err == nil && d.decoder.More() {
				var entry any
				if err = d.decoder.Decode(&entry); err == nil && !yield(entry) {
					return
				}
			}
		})
	case json.Delim('{'):
		object := map[string]any{}
		for err == nil && d.decoder.More() {
			var name json.Token
			var value any
			if name, err = d.decoder.Token(); err == nil {
				err = d.decoder.Decode(&value)
			}
			object[fmt.Sprint(name)] = value
		}
		if err == nil {
			d.look(object)
		}
	default:
		return nil
	}
	if err == nil && !d.done {
		_, err = d.decoder.Token() // the closing bracket
	}
	if errors.Is(err, io.EOF) { // the file must not end within a value
		return io.ErrUnexpectedEOF
	}
	return err
}

// list reads a list. If an entry is a customer, all are rows. Otherwise the customers are in the
// entries, as in the pages of an answer.
func (d *document) list(entries iter.Seq[any]) {
	var held []any
	customers := false
	flush := func(read func(any)) {
		for _, entry := range held {
			read(entry)
		}
		held = nil
	}
	for entry := range entries {
		held = append(held, entry)
		object, _ := entry.(map[string]any)
		if customers = customers || d.f.isCustomer(object, true); customers {
			flush(func(entry any) { d.emit(entry, true) })
		} else if len(held) > maxLook {
			flush(d.look)
		}
		if d.done {
			return
		}
	}
	flush(d.look)
}

// value reads the customers in a value, which may be one itself.
func (d *document) value(value any) {
	switch v := value.(type) {
	case []any:
		d.list(slices.Values(v))
	case map[string]any:
		if d.f.isCustomer(v, false) {
			d.emit(v, false)
			return
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if !d.done && !(isAttributes(v[name]) && (d.f.isNamed(v) || d.f.folded(name) == "attributes")) {
				d.value(v[name])
			}
		}
	}
}

// look reads the customers in an entry. It stores an object in which there is none.
func (d *document) look(entry any) {
	rows, others := d.entries, len(d.others)
	d.value(entry)
	if object, ok := entry.(map[string]any); ok && len(object) > 0 && d.entries == rows && len(d.others) == others && others < maxLook {
		d.others = append(d.others, entry)
	}
}

// emit calls yield with the rows of an entry. listed means that it is one of a list.
func (d *document) emit(entry any, listed bool) {
	var rows []rawRow
	if object, _ := entry.(map[string]any); isKubernetesSecret(object) {
		rows = d.f.secretRows(object, listed)
	} else {
		rows = []rawRow{d.f.entry(entry, 0)}
	}
	for _, r := range rows {
		d.entries++
		r.line = d.entries
		d.done = d.done || !d.yield(r, nil)
	}
}

// broken returns an error that does not show what was read, because it may be a key.
func (d *document) broken(err error) error {
	where := ""
	if d.entries > 0 {
		where = fmt.Sprintf(" behind entry %d", d.entries)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the JSON is cut off%s: export it again", where)
	}
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		return fmt.Errorf("the JSON is invalid%s: `jq . FILE` says in which line. Correct it there, or export it again", where)
	}
	return err
}

// flat returns the names in an object and their values. Those of objects in it are written
// like consumer.username. Lists of objects are left out.
func flat(object map[string]any) (header, cells []string) {
	add := func(name string, value any) {
		list, _ := value.([]any)
		if !slices.ContainsFunc(list, func(entry any) bool { _, is := entry.(map[string]any); return is }) {
			header, cells = append(header, name), append(cells, textOf(value))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(object)) {
		inner, ok := object[name].(map[string]any)
		if !ok {
			add(name, object[name])
			continue
		}
		for _, below := range slices.Sorted(maps.Keys(inner)) {
			add(name+"."+below, inner[below])
		}
	}
	return header, cells
}

// entry returns the row for an object.
func (f *File) entry(entry any, n int) rawRow {
	object, ok := entry.(map[string]any)
	if !ok {
		return rawRow{line: n, fault: "this entry is not an object with names and values"}
	}
	if p := f.profileOf(shapeOf(object)); p != nil {
		return f.profiled(p, object, n)
	}
	header, cells := flat(object)
	if places := f.find(header); f.isHeader(places) {
		return rawRow{line: n, cells: f.cells(header, cells, places)}
	}
	var keys []map[string]string
	for _, k := range f.keysIn(object, "") {
		var names, texts []string
		for i, name := range header {
			if !strings.HasPrefix(name, k.path) {
				names, texts = append(names, name), append(texts, cells[i])
			}
		}
		own := len(names)
		inner, values := flat(k.object)
		for i := range inner {
			names, texts = append(names, k.path+inner[i]), append(texts, values[i])
		}
		keys = append(keys, f.cells(names, texts, f.placesBelow(names, own, k.path)))
	}
	if len(keys) == 0 {
		return rawRow{line: n, cells: f.cells(header, cells, f.find(header))}
	}
	return f.joined(n, keys)
}

// cells returns the cells that are used, and describes their columns.
func (f *File) cells(header, texts []string, places map[string]int) map[string]string {
	cells := map[string]string{}
	for field, i := range places {
		cells[field] = texts[i]
	}
	if (f.isHeader(places) || f.o.Create) && slices.ContainsFunc(header, func(name string) bool { return !f.listed[f.folded(name)] }) {
		f.describe(header, places)
	}
	return cells
}

// noEntries returns an error that says which names the entries have instead of a customer
// and a key.
func (f *File) noEntries(entries []any) error {
	var header []string
	var rows [][]string
	for _, entry := range entries {
		if object, ok := entry.(map[string]any); ok {
			names, _ := flat(object)
			for _, name := range names {
				if !slices.Contains(header, name) {
					header = append(header, name)
				}
			}
		}
	}
	for _, entry := range entries {
		if object, ok := entry.(map[string]any); ok {
			names, cells := flat(object)
			row := make([]string, len(header))
			for i, name := range names {
				row[slices.Index(header, name)] = cells[i]
			}
			rows = append(rows, row)
		}
	}
	return f.noColumns(header, rows, "its entries have")
}

// textOf returns a value as the text of a cell. A list has a line for each item.
func textOf(value any) string {
	switch v := value.(type) {
	case nil, map[string]any:
		return ""
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case []any:
		texts := make([]string, len(v))
		for i := range v {
			texts[i] = textOf(v[i])
		}
		return strings.Join(texts, "\n")
	}
	return fmt.Sprint(value)
}
