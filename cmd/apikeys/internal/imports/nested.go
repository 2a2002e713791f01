// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"maps"
	"slices"
	"strings"
)

// A file may have a list of keys within each customer. These keys may have labels and states of their own.

// nestedKey is an object with a key, within that of its customer. path is before the names of its
// columns, such as "credentials.".
type nestedKey struct {
	path   string
	object map[string]any
}

// keysIn returns the keys within an object.
func (f *File) keysIn(value any, path string) (keys []nestedKey) {
	switch v := value.(type) {
	case []any:
		for _, entry := range v {
			keys = append(keys, f.keysIn(entry, path)...)
		}
	case map[string]any:
		header, _ := flat(v)
		if i, found := f.find(header)[FieldKey]; found && path != "" && (f.o.Columns[FieldKey] != "" || !slices.Contains(ambiguousColumns, f.folded(header[i]))) {
			return []nestedKey{{path, v}}
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			keys = append(keys, f.keysIn(v[name], path+name+".")...)
		}
	}
	return keys
}

// placesBelow returns the index of the column for each field. The columns from the index own on are
// those of a key within the customer: only the key and what is said of it are taken from there.
func (f *File) placesBelow(header []string, own int, path string) map[string]int {
	places := f.find(header[:own])
	names := make([]string, len(header)-own)
	for i := range names {
		names[i] = strings.TrimPrefix(header[own+i], path)
	}
	for cell, i := range f.find(names) {
		if field := stateField(cell); field != "" {
			places[cellName(field, f.folded(header[own+i]))] = own + i
		} else if slices.Contains([]string{FieldKey, FieldSecond, FieldCreated, FieldExpires}, cell) {
			places[cell] = own + i
		}
	}
	if _, given := f.o.Columns[FieldEnabled]; !given {
		for i, name := range names { // the status of a key says whether it is valid
			if slices.Contains(statusColumns, f.folded(name)) {
				places[cellName(FieldEnabled, f.folded(header[own+i]))] = own + i
			}
		}
	}
	f.hide(header, own, places)
	return places
}

// hide keeps the columns from the index own on that are not used from being offered as metadata: they may be secrets.
func (f *File) hide(header []string, own int, places map[string]int) {
	used := slices.Collect(maps.Values(places))
	for i, column := range header[own:] {
		if !slices.Contains(used, own+i) {
			f.listed[f.folded(column)] = true
		}
	}
}

// isCustomer reports whether an object is a customer with a key, or with keys in it. Objects in it
// that have a name and a key can be customers themselves, unless the object is listed beside others.
func (f *File) isCustomer(object map[string]any, listed bool) bool {
	header, _ := flat(object)
	places := f.find(header)
	if f.isHeader(places) || f.profileOf(shapeOf(object)) != nil || isKubernetesSecret(object) || f.o.Create && listed && f.isNamed(object) {
		return true
	}
	return (f.isNamed(object) || listed && has(places, FieldName)) && slices.ContainsFunc(f.keysIn(object, ""), func(k nestedKey) bool { return listed || !f.isNamed(k.object) })
}

// isNamed reports whether an object has the name of a customer, and not only an id.
func (f *File) isNamed(object map[string]any) bool {
	header, _ := flat(object)
	i, found := f.find(header)[FieldName]
	return found && (f.o.Columns[FieldName] != "" || !strings.HasSuffix(f.folded(header[i]), "id"))
}

// isAttributes reports whether a value is a list of names with values. Such a list describes the
// object that it is in.
func isAttributes(value any) bool {
	list, _ := value.([]any)
	return len(list) > 0 && !slices.ContainsFunc(list, func(entry any) bool {
		object, _ := entry.(map[string]any)
		_, name := object["name"]
		_, value := object["value"]
		return len(object) != 2 || !name || !value
	})
}

// joined returns the keys of one customer as a row. It leaves out those that are blocked or over, as
// long as another one is left.
func (f *File) joined(n int, keys []map[string]string) rawRow {
	if valid := slices.DeleteFunc(slices.Clone(keys), f.isOver); len(valid) > 0 {
		keys = valid
	}
	r := rawRow{line: n, cells: keys[0]}
	var second, ends []string
	for _, k := range keys {
		for _, key := range secondKeys(k[FieldKey] + "\n" + k[FieldSecond]) {
			second, ends = append(second, key), append(ends, k[FieldExpires])
		}
	}
	if len(second) > 1 {
		r.cells[FieldKey], r.cells[FieldExpires] = second[0], ends[0]
		r.cells[FieldSecond], r.cells[cellSecondEnds] = strings.Join(second[1:], "\n"), strings.Join(ends[1:], "\n")
	}
	return r
}

// isOver reports whether a key is blocked or has ended, according to its cells.
func (f *File) isOver(cells map[string]string) bool {
	for cell, text := range cells {
		if field := stateField(cell); field != "" {
			if enabled, ok := parseEnabled(text, field == FieldEnabled); ok && !enabled {
				return true
			}
		}
	}
	end, _, fault := parseTimeIn(cells[FieldExpires], DayFirst, f.zone())
	return fault == "" && end.Before(f.o.Now)
}
