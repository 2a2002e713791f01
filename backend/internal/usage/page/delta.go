// SPDX-License-Identifier: MPL-2.0

package page

import "time"

// Delta is what is to be added to one key on its page, by version and source.
type Delta map[int]map[string]Addition

// Addition is what was counted of one version from one source since the last flush.
type Addition struct {
	Tally
	LastUsed time.Time
	Accepted Accepted
}

// Tally counts uses.
type Tally struct {
	// Count has the accepted uses, Refused the others. Stale is how many of Refused were
	// refused because the version had retired or expired.
	Count, Refused, Stale uint64
	// Hours has the accepted uses by hour, Codes the refused ones by code.
	Hours Series
	Codes Refusals
	// Networks are those of the accepted uses, RefusedFrom those of the refused ones.
	Networks, RefusedFrom Networks
}

// Add adds what was counted of a version from a source.
func (d Delta) Add(number int, name string, a Addition) {
	sources := d[number]
	if sources == nil {
		sources = map[string]Addition{}
		d[number] = sources
	}
	sum := sources[name]
	sum.Count += a.Count
	sum.Refused += a.Refused
	sum.Stale += a.Stale
	sum.Accepted.Add(a.Accepted)
	sum.Codes.addAll(a.Codes)
	sum.Networks = sum.Networks.Plus(a.Networks)
	sum.RefusedFrom = sum.RefusedFrom.Plus(a.RefusedFrom)
	if a.LastUsed.After(sum.LastUsed) {
		sum.LastUsed = a.LastUsed
	}
	for _, h := range a.Hours {
		sum.Hours.Add(h.slot, h.count, KeepHours)
	}
	sources[name] = sum
}
