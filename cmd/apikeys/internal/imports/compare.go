// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// comparison is what a comparison of all rows has found: which rows share a name or a key,
// and how dates are written.
type comparison struct {
	// shared has the rows with the same hash, for each hash that several rows have.
	shared map[hash][]int
	keys   keyCells
	// orders has the order of dates in each column with dates.
	orders map[string]DateOrder
	// states has the columns that say who is blocked, without those that are always empty.
	states map[string]bool
	// hashed is set if the key of some row looks like a digest, and plain if that of some row does not.
	hashed, plain bool
}

// hash is the beginning of the hash of a name or a key.
type hash uint64

const (
	// maxSieve bounds the set of bits in which compare stores the hashes that it has seen,
	// in words. That is 32 MB, however long a file is.
	maxSieve = 4 << 20
	// maxTwins bounds the rows that are remembered for a hash. maxNamed bounds those that a
	// text names.
	maxTwins, maxNamed = 7, 5
)

// nameHash returns the hash of a key's name. As in the engine, names that differ only in case are
// two.
func nameHash(name string) hash { return hashOf("name " + name) }

// caseHash returns the hash that names share if they differ only in case.
func caseHash(name string) hash { return hashOf("case " + strings.ToLower(name)) }

// rowHash returns the hash of all cells of a row.
func rowHash(cells map[string]string) hash {
	var b strings.Builder
	for _, field := range slices.Sorted(maps.Keys(cells)) {
		if field != cellNumber { // it may count the rows
			_, _ = fmt.Fprintf(&b, "%q=%q ", field, strings.TrimSpace(cells[field]))
		}
	}
	return hashOf("row " + b.String())
}

func hashOf(text string) hash {
	sum := sha256.Sum256([]byte(text))
	return hash(binary.BigEndian.Uint64(sum[:]))
}

// keyHashes returns the hashes of all keys in a row, which may have digests instead of keys.
func keyHashes(cells map[string]string) (hashes []hash) {
	digest := func(text string) {
		if d, err := token.ParseDigest(text); err == nil {
			hashes = append(hashes, hash(binary.BigEndian.Uint64(d[:])))
		}
	}
	plain := func(text string) {
		if text = token.Unwrap(text); NotKey(text) == "" { // many rows may share a text that is no key, such as n/a
			d := token.Sum(text)
			hashes = append(hashes, hash(binary.BigEndian.Uint64(d[:])))
		}
	}
	each := plain
	if token.Unwrap(cells[FieldKey]) == "" {
		each = digest
		digest(cells[FieldDigest])
	} else {
		plain(cells[FieldKey])
	}
	for _, text := range secondKeys(cells[FieldSecond]) {
		each(text)
	}
	return hashes
}

// compare reads all rows once to find hashes that may occur twice. If there are any, it
// reads the rows again to find out where. So its memory does not grow with the file.
func (f *File) compare() error {
	c := &comparison{shared: map[hash][]int{}, orders: map[string]DateOrder{}, states: map[string]bool{}}
	size, err := f.in.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	seen := make(hashSet, min(size/64+1, maxSieve)) // one bit for each byte of the file, and so many bits for each row
	err = f.each(func(r rawRow) {
		for _, m := range hashesOf(r) {
			if !seen.add(m) {
				c.shared[m] = nil // perhaps in several rows
			}
		}
		c.describe(f, r)
	})
	if err == nil && len(c.shared) > 0 {
		err = f.each(func(r rawRow) {
			for _, m := range hashesOf(r) {
				if rows, suspect := c.shared[m]; suspect && len(rows) < maxTwins && !slices.Contains(rows, r.line) {
					c.shared[m] = append(rows, r.line)
				}
			}
		})
	}
	f.known, f.Hashed, f.Unquoted = c, c.hashed && !c.plain, c.keys.unquoted()
	return err
}

// hashSet is a set of hashes. It may take a new hash for a known one, never the reverse.
type hashSet []uint64

// add adds m, and reports whether it is new.
func (s hashSet) add(m hash) bool {
	word, bit := &s[m/64%hash(len(s))], uint64(1)<<(m%64)
	known := *word&bit != 0
	*word |= bit
	return !known
}

// describe records in c and f what a row shows about the columns: dates, names, keys, roles and states.
func (c *comparison) describe(f *File, r rawRow) {
	for _, field := range []string{FieldCreated, FieldExpires} {
		c.orders[field] = c.orders[field].and(orderOf(r.cells[field]))
	}
	for cell, text := range r.cells {
		f.Local = f.Local || (cell == FieldExpires || cell == FieldCreated || stateField(cell) == FieldDisabled) && isLocal(text)
	}
	if name := nameIn(r); f.Sample == "" && f.Guessed && strings.ContainsFunc(name, isForeign) {
		f.Sample = name
	}
	c.keys.add(r.cells[FieldKey])
	for _, key := range secondKeys(r.cells[FieldSecond]) {
		c.keys.add(key)
	}
	if key := token.Unwrap(r.cells[FieldKey]); key != "" {
		_, err := token.ParseDigest(key)
		c.hashed, c.plain = c.hashed || err == nil, c.plain || err != nil
	}
	f.HasRole = f.HasRole || strings.TrimSpace(r.cells[FieldRole]) != ""
	for cell, text := range r.cells {
		if stateField(cell) == "" {
			continue
		}
		f.HasEnabled = true
		if !isNothing(strings.TrimSpace(text)) {
			c.states[cell], c.orders[cell] = true, c.orders[cell].and(orderOf(text))
		}
	}
}

// each calls look for each row, and Options.Each with their number so far, whose error it returns. An
// error of the file ends it without one: reading the rows later returns that again.
func (f *File) each(look func(rawRow)) error {
	n := 0
	for r, err := range f.rawRows() {
		if err != nil {
			return nil //nolint:nilerr // as described
		}
		look(r)
		if n++; f.o.Each != nil {
			if err := f.o.Each(n); err != nil {
				return err
			}
		}
	}
	return nil
}

func isForeign(r rune) bool { return r >= utf8.RuneSelf }

// hashesOf returns the hashes of a row.
func hashesOf(r rawRow) []hash {
	if r.fault != "" {
		return nil
	}
	hashes := append(keyHashes(r.cells), rowHash(r.cells))
	if name := keyNameOf(r); name != "" {
		hashes = append(hashes, nameHash(name), caseHash(name))
	}
	return hashes
}

// twins returns the other rows with the same hash.
func (c *comparison) twins(m hash, line int) (others []int) {
	for _, other := range c.shared[m] {
		if other != line {
			others = append(others, other)
		}
	}
	return others
}

// rowsText returns a text with the numbers of rows, such as "rows 4 and 9".
func rowsText(unit string, lines []int) string {
	texts := make([]string, len(lines))
	for i, line := range lines {
		texts[i] = strconv.Itoa(line)
	}
	last := len(texts) - 1
	switch {
	case last == 0:
		return unit + " " + texts[0]
	case last >= maxNamed:
		return fmt.Sprintf("%ss %s and others", unit, strings.Join(texts[:maxNamed], ", "))
	}
	return fmt.Sprintf("%ss %s and %s", unit, strings.Join(texts[:last], ", "), texts[last])
}
