// SPDX-License-Identifier: MPL-2.0

package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// pageSchema is the major version of the stored form. Pages of schema 1, in which hours are
	// objects and there are no totals, can be read. They are stored as schema 2 once they
	// change. A plugin that knows only schema 1 takes those for damaged.
	pageSchema = 2
	// Other is the name under which all sources of a version beyond the first MaxSources are
	// counted.
	Other = "other"
	// MaxSources bounds the sources of one version that are counted apart.
	MaxSources = 32
)

// ErrDamaged is returned for a page, or a key on a page, that cannot be decoded. Other pages
// and keys are not affected.
var ErrDamaged = errors.New("a page of usage is damaged")

// Page is the stored use of some keys. A key is decoded when it is asked for, and one that does
// not change is stored as it was read.
type Page struct {
	// schema is the one with which the page was stored.
	schema int
	// At is when the page was written last, in seconds since 1970, 0 if that is unknown. gaps
	// are the hours of the last four weeks that were not counted in full.
	At   int64
	gaps gaps
	keys map[string]*entry
	// extra are the fields that this code does not know.
	extra jsonkeep.Extra
}

// entry is a key on a page.
type entry struct {
	// stored is its JSON, nil once the key has changed. key is what was decoded from that, nil
	// until the key is asked for.
	stored []byte
	key    *Key
}

// New returns an empty page.
func New() *Page { return &Page{schema: pageSchema, keys: map[string]*entry{}} }

// Decode reads a page; no data is an empty one. It leaves the keys undecoded, so that a damaged
// one harms no other. The page refers to data, which must not change.
func Decode(data []byte) (*Page, error) {
	p := New()
	if data == nil {
		return p, nil
	}
	p.schema = 0
	err := members(data, func(name string, value []byte) error {
		switch {
		case name == "schema":
			return json.Unmarshal(value, &p.schema)
		case name == "at":
			return json.Unmarshal(value, &p.At)
		case name == "gaps":
			return json.Unmarshal(value, &p.gaps)
		case name == "keys" && string(value) == "null":
			return nil
		case name == "keys":
			return members(value, func(id string, value []byte) error {
				if string(value) != "null" {
					p.keys[id] = &entry{stored: value}
				}
				return nil
			})
		}
		return keepField(&p.extra, name, value)
	})
	if err != nil || p.schema < 1 || p.schema > pageSchema {
		if newer := jsonkeep.CheckSchema(data, pageSchema); newer != nil && json.Valid(data) {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, newer)
		}
		return nil, ErrDamaged
	}
	return p, nil
}

// Encode returns the stored form of a page, which Decode reads.
func Encode(p *Page) ([]byte, error) {
	data := make([]byte, 0, p.Size()+256)
	data = fmt.Appendf(data, `{"schema":%d,"at":%d,`, pageSchema, p.At)
	if len(p.gaps) > 0 {
		stored, err := json.Marshal(p.gaps)
		if err != nil {
			return nil, err
		}
		data = append(append(appendName(data, "gaps"), stored...), ',')
	}
	data = append(data, `"keys":{`...)
	for i, id := range slices.Sorted(maps.Keys(p.keys)) {
		stored := p.keys[id].stored
		if stored == nil {
			var err error
			if stored, err = p.keys[id].key.encode(); err != nil {
				return nil, err
			}
		}
		if i > 0 {
			data = append(data, ',')
		}
		data = append(appendName(data, id), stored...)
	}
	data = append(data, '}')
	for _, name := range slices.Sorted(maps.Keys(p.extra)) {
		data = append(appendName(append(data, ','), name), p.extra[name]...)
	}
	return append(data, '}'), nil
}

func appendName(data []byte, name string) []byte {
	quoted, _ := json.Marshal(name) // a string has no error
	return append(append(data, quoted...), ':')
}

// Key returns what is stored of a key, nil if there is nothing, or ErrDamaged if it cannot be
// decoded. The caller must not change it.
func (p *Page) Key(id string) (*Key, error) {
	on := p.keys[id]
	if on == nil {
		return nil, nil
	}
	if on.key == nil {
		k, err := decodeKey(on.stored)
		if err != nil {
			return nil, ErrDamaged
		}
		on.key = k
	}
	return on.key, nil
}

// each calls f with every key that can be decoded. If f returns true, the key has changed and
// is encoded anew.
func (p *Page) each(f func(id string, k *Key) (changed bool)) {
	for id, on := range p.keys {
		if k, err := p.Key(id); err == nil && f(id, k) {
			on.stored = nil
		}
	}
}

// Oldest has the first hour that is kept of each source, and of the totals of a key. now is the
// present hour.
type Oldest struct{ Hours, totals, now int64 }

// OldestAt returns the first hours that are kept at now. Hours of sources are kept for
// retention, totals always for KeepTotals.
func OldestAt(now time.Time, retention time.Duration) Oldest {
	return Oldest{Hours: HourOf(now.Add(-retention)), totals: HourOf(now) - 1 - KeepTotals, now: HourOf(now)}
}

// Trim drops the hours before o of all keys.
func (p *Page) Trim(o Oldest) {
	p.each(func(_ string, k *Key) bool { return k.dropBefore(o) || p.schema < pageSchema })
}

// Has reports whether the page has a key, also one that is damaged.
func (p *Page) Has(id string) bool { return p.keys[id] != nil }

// Remove removes a key from the page.
func (p *Page) Remove(id string) { delete(p.keys, id) }

// Uses yields each key with the count of each source by version. Other fields of the record may
// be empty, because decoding them takes long. A damaged key comes with nil.
func (p *Page) Uses() iter.Seq2[string, *Key] {
	return func(yield func(string, *Key) bool) {
		for id, on := range p.keys {
			k := on.key
			if k == nil {
				k, _ = decodeUses(on.stored)
			}
			if !yield(id, k) {
				return
			}
		}
	}
}

// Add adds counts to a key, which must not be damaged. It drops the hours of the key before o,
// and more if its record becomes too large.
func (p *Page) Add(keyID string, d Delta, o Oldest) {
	k, _ := p.Key(keyID)
	if k == nil {
		k = &Key{}
	}
	if k.Versions == nil {
		k.Versions = map[int]map[string]*Source{}
	}
	p.keys[keyID] = &entry{key: k}
	for number, sources := range d {
		stored := k.Versions[number]
		if stored == nil {
			stored = map[string]*Source{}
			k.Versions[number] = stored
		}
		for name, add := range sources {
			if _, known := stored[name]; !known && len(stored) > MaxSources {
				name = Other
			}
			s := stored[name]
			if s == nil {
				s = &Source{}
				stored[name] = s
			}
			s.Networks = s.AllNetworks().Plus(add.Networks)
			s.RefusedFrom = s.AllRefusedFrom().Plus(add.RefusedFrom)
			accepted := s.Accepted()
			accepted.Add(add.Accepted)
			s.Count += add.Count
			s.Refused += add.Refused
			s.Stale += add.Stale
			s.Codes.addAll(add.Codes)
			s.setAccepted(number, accepted)
			if !add.LastUsed.IsZero() {
				s.LastUsed = max(s.LastUsed, add.LastUsed.UnixMilli())
			}
			for _, h := range add.Hours {
				if h.slot >= 0 {
					s.Hours.Add(h.slot, h.count, lastSlot) // keep all hours, even if the newest one is in the future because a clock ran ahead
					k.Totals.Add(h.slot, h.count, lastSlot)
				}
			}
		}
	}
	k.setSince()
	k.trim(o)
}

// Split returns the halves of the page, which has this name. The next bit of their hashes
// decides to which half its keys go.
func (p *Page) Split(name string) map[string]*Page {
	halves := map[string]*Page{}
	length := 0
	for _, half := range HalvesOf(name) {
		halves[half] = &Page{schema: p.schema, At: p.At, gaps: p.gaps, keys: map[string]*entry{}, extra: p.extra}
		length = len(half)
	}
	for id, on := range p.keys {
		halves[Bits(id)[:length]].keys[id] = on
	}
	return halves
}
