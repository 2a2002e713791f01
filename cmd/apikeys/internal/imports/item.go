// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// item returns the fields with which the engine imports a row, or a fault that says what is
// wrong with it. It sets EndsBlocked.
func (f *File) item(cells map[string]string, row *Row) (item map[string]any, fault string) {
	get := func(field string) string { return strings.TrimSpace(cells[field]) }
	item = map[string]any{"name": row.Name, "role": row.Role}
	switch key, digest := f.known.keys.key(get(FieldKey)), get(FieldDigest); {
	case key != "":
		if fault := f.known.keys.fault(key); fault != "" {
			return nil, "the key " + fault
		}
		item["import_key"], row.Weak = key, isWeak(key)
	case digest != "":
		if _, err := token.ParseDigest(digest); err != nil {
			return nil, "the digest is not a SHA-256 in hex or base64: of other digests no key can be imported, " + newKey
		}
		item["import_sha256"] = digest
	case f.o.Create && get(FieldSecond) == "":
		row.New = true
	default:
		return nil, "the key is empty: fill it in, or " + newKey
	}
	if second := secondKeys(cells[FieldSecond]); len(second) > 0 {
		if len(second) >= maxKeys {
			return nil, fmt.Sprintf("there are %d keys, and one customer can have %d", len(second)+1, maxKeys)
		}
		for i, key := range second {
			second[i] = f.known.keys.key(key)
			row.Weak = row.Weak || item["import_key"] != nil && isWeak(second[i])
			if fault := f.known.keys.fault(second[i]); fault != "" && item["import_key"] != nil {
				return nil, "the second key " + fault
			}
		}
		item["import_previous"] = second
	}
	created, fault := f.time(FieldCreated, get(FieldCreated))
	if fault != "" {
		return nil, fault
	}
	if created != "" && !row.New {
		item["import_created_time"] = created
	}
	if fault := f.addEnds(item, cells); fault != "" {
		return nil, fault
	}
	state, fault := f.state(cells)
	if fault != "" {
		return nil, fault
	}
	if state.said {
		item["enabled"] = !state.blocked
	}
	if end, _ := item["expire_time"].(string); !state.ends.IsZero() {
		if blocked := state.ends.UTC().Format(time.RFC3339); end == "" || blocked < end {
			item["expire_time"], row.EndsBlocked = blocked, true
		}
	}
	if scopeObject.MatchString(get(FieldScopes)) {
		return nil, "scopes: they must be a list, and not names with values"
	}
	if scopes := scopesIn(get(FieldScopes)); len(scopes) > 0 {
		item["scopes"] = scopes
	}
	metadata := map[string]string{}
	if row.Original != row.Name {
		metadata["original_name"] = row.Original
	}
	if contact := get(FieldContact); contact != "" {
		metadata["contact"] = oneLine(contact)
	}
	for _, column := range f.o.Metadata {
		if text := get(metadataField(column)); text != "" {
			metadata[metadataName(column)] = oneLine(text)
		}
	}
	if len(metadata) > 0 {
		item["custom_metadata"] = metadata
	}
	return item, ""
}

// time returns the date in a cell of the field FieldCreated or FieldExpires as RFC 3339, or "" if there is none.
func (f *File) time(field, text string) (stamp, fault string) {
	if isNothing(text) || slices.Contains(endlessWords, plainLetters(text)) {
		return "", ""
	}
	if column := f.columns[field]; f.folded(column) == "ttl" && seconds.MatchString(text) {
		return "", fmt.Sprintf("the column %s has a number of seconds, and the file does not say since when they count: "+
			"export with `kong config db_export` of Kong 3.5 or newer, or write the day on which the key ends, such as 2026-12-31", column)
	}
	t, isDay, fault := parseTimeIn(text, f.order(field), f.zone())
	if fault == "" && field == FieldExpires && t.Year() < firstYear {
		fault = noDate + "write the day on which the key ends"
	}
	if fault != "" {
		return "", fmt.Sprintf("the date in the column %s %s", f.columns[field], fault)
	}
	if isDay && field == FieldExpires { // the key is valid until the end of its last day
		t = t.AddDate(0, 0, 1).Add(-time.Second)
	}
	return t.UTC().Format(time.RFC3339), ""
}

// addEnds adds to an item when its keys end. If that differs, the one that ends last becomes the current key.
func (f *File) addEnds(item map[string]any, cells map[string]string) (fault string) {
	ends := []string{cells[FieldExpires]}
	if more, several := cells[cellSecondEnds]; several {
		ends = append(ends, strings.Split(more, "\n")...)
	}
	last := 0
	for i := range ends {
		if ends[i], fault = f.time(FieldExpires, strings.TrimSpace(ends[i])); fault != "" {
			return fault
		}
		if ends[last] != "" && (ends[i] == "" || ends[i] > ends[last]) {
			last = i
		}
	}
	if ends[last] != "" {
		item["expire_time"] = ends[last]
	}
	second, _ := item["import_previous"].([]string)
	if len(second) != len(ends)-1 || !slices.ContainsFunc(ends, func(end string) bool { return end != ends[last] }) {
		return ""
	}
	if last > 0 {
		item["import_key"], second[last-1], ends[last] = second[last-1], fmt.Sprint(item["import_key"]), ends[0]
	}
	for i := range ends {
		ends[i] = cmp.Or(ends[i], "never")
	}
	item["import_previous_expire_time"] = ends[1:]
	return ""
}

// scopeObject matches an object of JSON or Python. Its names are no scopes: {"admin": false}.
var scopeObject = regexp.MustCompile(`\{\s*("[^"]*"|'[^']*')\s*:`)

// scopesIn returns the scopes in a cell: a plain list, or one of JSON, Python or PostgreSQL. There are none, so that
// the key has those of its role, if the cell says all or nothing.
func scopesIn(cell string) []string {
	if isNothing(cell) {
		return nil
	}
	scopes := strings.FieldsFunc(cell, func(r rune) bool { return strings.ContainsRune(`, ;[]{}"'`+"\r\n", r) })
	if len(scopes) == 1 && strings.EqualFold(scopes[0], "all") {
		return nil
	}
	return scopes
}

// seconds matches a number that is too small for the seconds since 1970.
var seconds = regexp.MustCompile(`^\d{1,9}$`)

// order returns the order of the dates in a column.
func (f *File) order(field string) DateOrder {
	if f.o.Dates != "" {
		return f.o.Dates
	}
	return f.known.orders[field]
}

// maxKeys is the greatest number of keys of one customer that can be imported together.
const maxKeys = 3

// secondKeys returns the keys in a cell, which are additional to the first key and have a
// line each.
func secondKeys(cell string) (keys []string) {
	for _, key := range strings.Split(cell, "\n") {
		if key = token.Unwrap(key); key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

var plainMetadata = regexp.MustCompile(`^[A-Za-z0-9_./-]{1,128}$`)

// metadataName returns the name under which the engine stores a column: as it was typed if that can be such a name.
// Otherwise Kunden Nr. becomes kunden-nr.
func metadataName(column string) string {
	if plainMetadata.MatchString(column) {
		return column
	}
	return keyNameOf(rawRow{cells: map[string]string{FieldName: column}})
}

// oneLine returns a list that has a line for each item in a single line.
func oneLine(text string) string { return strings.ReplaceAll(text, "\n", ", ") }
