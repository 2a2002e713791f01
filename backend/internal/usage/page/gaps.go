// SPDX-License-Identifier: MPL-2.0

package page

import (
	"slices"
	"time"
)

const (
	// maxGaps bounds the gaps of one page. Beyond it the two oldest become one.
	maxGaps = 32
	// ShortStop is the longest time without counting that is no gap. It covers a restart, and
	// the counts that no flush has brought to the page yet. Pages of keys whose silence matters
	// are written each minute.
	ShortStop = 5 * time.Minute
)

// gap is a range of hours since 1970, its ends included.
type gap [2]int64

// gaps are in ascending order, and do not touch.
type gaps []gap

func (g gaps) size() int { return 32 * len(g) }

// add returns g with one more gap. Gaps that touch it are joined with it.
func (g gaps) add(one gap) gaps {
	var sum gaps
	for _, o := range g {
		if o[1]+1 < one[0] || one[1]+1 < o[0] {
			sum = append(sum, o)
			continue
		}
		one = gap{min(one[0], o[0]), max(one[1], o[1])}
	}
	sum = append(sum, one)
	slices.SortFunc(sum, func(a, b gap) int { return int(a[0] - b[0]) })
	for len(sum) > maxGaps {
		sum[1][0] = sum[0][0]
		sum = sum[1:]
	}
	return sum
}

// within returns the parts of g in the hours from first to last. Later ones come from a clock
// that ran ahead, and are no gaps.
func (g gaps) within(first, last int64) gaps {
	var rest gaps
	for _, o := range g {
		if o = (gap{max(o[0], first), min(o[1], last)}); o[0] <= o[1] {
			rest = append(rest, o)
		}
	}
	return rest
}

// AddGap adds the hours in which nobody counted to the gaps of the page: from its last write
// until since, when this process began to count. A clean stop stores all counts, so that a
// start right after it leaves no gap.
func (p *Page) AddGap(since, now time.Time) {
	p.gaps = p.gaps.within(HourOf(now)-1-KeepTotals, HourOf(now))
	if at := time.Unix(p.At, 0); p.At > 0 && since.Sub(at) > ShortStop {
		p.gaps = p.gaps.add(gap{HourOf(at), HourOf(since)})
	}
}

// HourOf returns the hour of a time, by its number since 1970.
func HourOf(t time.Time) int64 { return t.Unix() / 3600 }
