// SPDX-License-Identifier: MPL-2.0

package page

import (
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// Key is the stored use of one key, by version and source.
type Key struct {
	Versions map[int]map[string]*Source `json:"v"`
	// Totals are the accepted uses in each hour over all versions and sources.
	Totals Series `json:"t,omitempty"`
	// Since is the hour from which on Totals has all uses, but for hours that are too old to be
	// kept.
	Since int64 `json:"s,omitempty"`
	// Dropped is the highest version that was dropped because the record had become too large.
	Dropped int `json:"x,omitempty"`
	// Overlap is the hour until which a previous version is accepted beside the current one. Its
	// networks are kept until then.
	Overlap int64 `json:"o,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Source is the stored use of one version from one source. The JSON names are short because
// there are many.
type Source struct {
	Count    uint64 `json:"c,omitempty"`
	Refused  uint64 `json:"r,omitempty"`
	Stale    uint64 `json:"e,omitempty"`
	LastUsed int64  `json:"l,omitempty"`
	Hours    Series `json:"h,omitempty"`
	// Codes has the uses of Refused by code. Those that an older plugin counted are missing.
	Codes Refusals `json:"o,omitempty"`
	// Networks are those of the accepted uses. See AllNetworks.
	Networks Networks `json:"n,omitempty"`
	// RefusedFrom are those of the refused uses. See AllRefusedFrom.
	RefusedFrom Networks `json:"w,omitempty"`
	// FirstAccepted and LastAccepted are in milliseconds, as LastUsed is. Older plugins drop them. See Accepted.
	FirstAccepted int64 `json:"f,omitempty"`
	LastAccepted  int64 `json:"a,omitempty"`
}

// LastTime returns when the source was last seen, whether accepted or refused. It is zero if it
// never was.
func (s *Source) LastTime() time.Time {
	if s.LastUsed == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.LastUsed).UTC()
}

// Covers reports whether the first use of a version from a source needs no journal entry: the record has
// it, or misses so much of the version that it does not count as drained in any case.
func (k *Key) Covers(number int, source string) bool {
	if k == nil {
		return false
	}
	used := func(name string) bool {
		s := k.Versions[number][name]
		return s != nil && s.Count > 0
	}
	return number <= k.Dropped || used(source) || used(Other)
}

// setSince sets Since to the first hour of Totals if it is unknown or later than that.
func (k *Key) setSince() {
	if len(k.Totals) > 0 && (k.Since == 0 || k.Totals[0].slot < k.Since) {
		k.Since = max(1, k.Totals[0].slot)
	}
}

// trim drops the hours before o. If the record is still larger than maxRecord, it also drops
// the oldest hours of sources, a day at a time, and then the lowest versions. Totals are not
// cut for that.
func (k *Key) trim(o Oldest) {
	k.dropBefore(o)
	if first, last, some := k.span(); some && k.size() > maxRecord {
		days := sort.Search(int(last-first)/24+1, func(days int) bool { return k.sizeFrom(first+24*int64(days)) <= maxRecord })
		k.dropBefore(Oldest{Hours: first + 24*int64(days)})
	}
	for len(k.Versions) > 1 && k.size() > maxRecord {
		lowest := slices.Min(slices.Collect(maps.Keys(k.Versions)))
		delete(k.Versions, lowest)
		k.Dropped = max(k.Dropped, lowest)
	}
}

// dropBefore drops the hours and networks before o, and reports whether there were any.
func (k *Key) dropBefore(o Oldest) (dropped bool) {
	cut := func(s *Series, from int64) {
		if len(*s) > 0 && (*s)[0].slot < from {
			*s, dropped = s.From(from), true
		}
	}
	cut(&k.Totals, o.totals)
	for _, sources := range k.Versions {
		for _, s := range sources {
			cut(&s.Hours, o.Hours)
		}
	}
	return k.dropNetworks(o) || dropped
}

// span returns the first and the last hour of any source. some is false if there is none.
func (k *Key) span() (first, last int64, some bool) {
	first = math.MaxInt64
	for _, sources := range k.Versions {
		for _, s := range sources {
			if len(s.Hours) > 0 {
				first, last, some = min(first, s.Hours[0].slot), max(last, s.Hours[len(s.Hours)-1].slot), true
			}
		}
	}
	return first, last, some
}

// sum returns the totals of the hours of all sources. An older plugin stored none.
func (k *Key) sum() Series {
	sums := map[int64]uint64{}
	for _, sources := range k.Versions {
		for _, s := range sources {
			for _, h := range s.Hours {
				sums[h.slot] += h.count
			}
		}
	}
	return seriesOf(sums)
}
