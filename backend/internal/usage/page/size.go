// SPDX-License-Identifier: MPL-2.0

package page

import (
	"math"
	mathbits "math/bits"
	"strings"
)

const (
	// SplitSize is the size in bytes from which on a page is split in two.
	SplitSize = 256 << 10
	// FullSize is the size from which on a flush adds no further key to a page, by an estimate
	// that is never too small. With a last record of maxRecord the page stays below 368 KiB,
	// which all of Vault's storage takes.
	FullSize = 336 << 10
	// maxRecord bounds one key on its page, in bytes of JSON. Beyond it the oldest hours are
	// dropped first, then the oldest versions.
	maxRecord = 32 << 10
)

// size returns how many bytes the record takes as JSON, or somewhat more; 0 for no record.
func (k *Key) size() int {
	if k == nil {
		return 0
	}
	return k.sizeFrom(math.MinInt64)
}

// sizeFrom is size without the hours of sources before the hour first.
func (k *Key) sizeFrom(first int64) int {
	size := 64 + digits(uint64(k.Since)) + digits(uint64(k.Overlap)) + k.Totals.size() //nolint:gosec // a slot is not negative
	for _, sources := range k.Versions {
		size += 12
		for name, s := range sources {
			size += nameSize(name) + s.sizeFrom(first)
		}
	}
	return size
}

// sizeFrom returns how many bytes the source takes as JSON without its name and the hours
// before first, or somewhat more.
func (s *Source) sizeFrom(first int64) int {
	const field = len(`,"c":`)
	last := digits(uint64(s.LastUsed)) //nolint:gosec // a negative one is taken for longer than it is
	for _, t := range [...]int64{s.FirstAccepted, s.LastAccepted} {
		if t != 0 {
			last += field + digits(uint64(t)) //nolint:gosec // the same
		}
	}
	return 16 + 6*field + s.Networks.size() + s.RefusedFrom.size() + digits(s.Count) + digits(s.Refused) + digits(s.Stale) + last + s.Hours.From(first).size() + s.Codes.size()
}

// digits returns how many digits a number has, or one more.
func digits(n uint64) int { return mathbits.Len64(n)*3/10 + 1 }

// nameSize returns how many bytes a name takes as JSON at most.
func nameSize(name string) int {
	size := 0
	for i := range len(name) {
		if c := name[i]; c < ' ' || c > '~' || strings.IndexByte(`<>&"\`, c) >= 0 {
			size += 5
		}
		size++
	}
	return size
}

// MustSplit reports whether the page is to be replaced by its halves. name is its name, and
// stored its size in bytes as Encode returns it.
func (p *Page) MustSplit(name string, stored int) bool {
	return (stored > SplitSize || p.Size() >= FullSize) && len(name) < maxDepth && len(p.keys) > 1
}

// Size returns how many bytes the page takes as JSON, or somewhat more. Fields that this code
// does not know are left out.
func (p *Page) Size() int {
	size := 96 + p.gaps.size()
	for id := range p.keys {
		size += p.SizeOf(id)
	}
	return size
}

// SizeOf returns the part of a key in Size, 0 if the page does not have it.
func (p *Page) SizeOf(id string) int {
	switch on := p.keys[id]; {
	case on == nil:
		return 0
	case on.stored != nil:
		return nameSize(id) + len(`"":,`) + len(on.stored)
	default:
		return nameSize(id) + on.key.size()
	}
}
