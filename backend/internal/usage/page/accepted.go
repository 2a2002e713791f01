// SPDX-License-Identifier: MPL-2.0

package page

import "time"

// Accepted says when a version was accepted from a source for the first and for the last time, in
// nanoseconds since 1970. Each is 0 if it is not known.
type Accepted struct{ First, Last int64 }

// LongAgo is the First of a source that was accepted at a time that is no longer known.
const LongAgo = 1

// keepFirst is for how long the first accepted use is stored. It is compared with refusals and uses of
// the last day.
const keepFirst = 48 * time.Hour

// AcceptedAt returns the Accepted of one use.
func AcceptedAt(t time.Time) Accepted { return Accepted{t.UnixNano(), t.UnixNano()} }

// Add adds other uses, which may have come in any order.
func (a *Accepted) Add(o Accepted) {
	if a.First == 0 || o.First != 0 && o.First < a.First {
		a.First = o.First
	}
	a.Last = max(a.Last, o.Last)
}

// Accepted returns what is stored of the accepted uses. Last is 0 if an older plugin has written the
// source, and its last use was refused.
func (s *Source) Accepted() Accepted {
	if s.Count == 0 {
		return Accepted{}
	}
	last, refused := s.LastAccepted, int64(0)
	for _, one := range s.Codes {
		refused = max(refused, one.last)
	}
	if s.Refused == 0 || last == 0 && refused > 0 && s.LastUsed > refused {
		last = s.LastUsed
	}
	return Accepted{max(LongAgo, s.FirstAccepted*1e6), last * 1e6}
}

// setAccepted stores those of the times that say something. Nobody moves to version 1.
func (s *Source) setAccepted(version int, a Accepted) {
	s.FirstAccepted, s.LastAccepted = 0, 0
	if version > 1 && a.Last-a.First < int64(keepFirst) {
		s.FirstAccepted = a.First / 1e6
	}
	if s.Refused > 0 {
		s.LastAccepted = a.Last / 1e6
	}
}
