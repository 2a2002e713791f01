// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"maps"
	"strconv"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	keyrecord "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

type (
	// Code is the answer to a verification.
	Code = page.Code
	// RefusalCount is how often uses were refused with one code, and when last.
	RefusalCount = page.RefusalCount
	// Networks are the client networks from which one version was used from one source.
	Networks = page.Networks
	// Client is one of these networks.
	Client = page.Client
)

// Version is what is known of the use of one version.
type Version struct {
	Count    uint64
	Refused  uint64
	LastUsed time.Time
	// Sources are by name: at most 32, and Other.
	Sources map[string]Source
}

// Source is what is known of the use of one version from one source.
type Source struct {
	Count   uint64
	Refused uint64
	// Stale is how many of Refused were refused because the version had retired or expired.
	Stale uint64
	// LastUsed is the last use, whether accepted or refused.
	LastUsed time.Time
	// Codes are the refused uses by the code that refused them. Only a Store fills them.
	Codes map[Code]RefusalCount
	// Minutes and Hours are the accepted uses of the last hour by minute, and of the time that
	// is kept by hour. Minutes and hours are numbered since 1970; those without a use are
	// absent. Only a Store fills them.
	Minutes map[string]uint64
	Hours   map[string]uint64

	// Networks are the client networks of the accepted uses, RefusedFrom those of the refused ones. Only a
	// Store fills them.
	Networks, RefusedFrom Networks

	accepted page.Accepted
	// saved is set once storage knows that the version was accepted from this source.
	saved bool
	// unflushed are the counts that no page has yet.
	unflushed page.Tally
	// minutes are the accepted uses of the last hour by minute.
	minutes page.Series
}

// add adds uses from the source of this name.
func (v *Version) add(name string, s Source) {
	v.Count += s.Count
	v.Refused += s.Refused
	v.LastUsed = clock.Later(v.LastUsed, s.LastUsed)
	old := v.Sources[name]
	old.Count += s.Count
	old.Refused += s.Refused
	old.Stale += s.Stale
	old.LastUsed = clock.Later(old.LastUsed, s.LastUsed)
	old.accepted.Add(s.accepted)
	old.Hours = addSlots(old.Hours, s.Hours)
	old.Minutes = addSlots(old.Minutes, s.Minutes)
	old.Codes = addCodes(old.Codes, s.Codes)
	old.Networks = old.Networks.Plus(s.Networks)
	old.RefusedFrom = old.RefusedFrom.Plus(s.RefusedFrom)
	v.Sources[name] = old
}

func addSlots(a, b map[string]uint64) map[string]uint64 {
	if len(b) == 0 {
		return a
	}
	sum := maps.Clone(a)
	if sum == nil {
		sum = map[string]uint64{}
	}
	for slot, n := range b {
		sum[slot] += n
	}
	return sum
}

func dropHours(hours map[string]uint64, before int64) {
	maps.DeleteFunc(hours, func(h string, _ uint64) bool {
		slot, err := strconv.ParseInt(h, 10, 64)
		return err != nil || slot < before
	})
}

func timeOf(nanoseconds int64) time.Time {
	if nanoseconds == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanoseconds).UTC()
}

// FirstAccepted returns when the source was first accepted, or a time long ago if that is no longer known.
func (s *Source) FirstAccepted() time.Time { return timeOf(s.accepted.First) }

// LastAccepted returns when the source was last accepted. If an older plugin has stored a refusal after
// that, it is the beginning of that hour, or zero if the hour is no longer kept.
func (s *Source) LastAccepted() time.Time {
	last := timeOf(s.accepted.Last)
	if last.IsZero() {
		for slot := range s.Hours {
			if hour, err := strconv.ParseInt(slot, 10, 64); err == nil {
				last = clock.Later(last, time.Unix(hour*3600, 0).UTC())
			}
		}
	}
	return last
}

// AcceptedAtLatest is LastAccepted, but the latest possible time where that is not exact.
func (s *Source) AcceptedAtLatest() time.Time {
	switch last := s.LastAccepted(); {
	case s.accepted.Last != 0 || s.Count == 0:
		return last
	case last.IsZero():
		return s.LastUsed
	default:
		return clock.NoLater(last.Add(time.Hour), s.LastUsed)
	}
}

// LastRefused returns when the source was last refused with a code, as exactly as that is known.
func (s *Source) LastRefused(code Code) time.Time {
	if last := s.Codes[code].Last; !last.Equal(s.LastUsed.Truncate(time.Millisecond)) || s.LastUsed.UnixNano() == s.accepted.Last {
		return last
	}
	return s.LastUsed
}

// LastStale returns when the source was last refused because the version had retired or expired.
func (s *Source) LastStale() time.Time {
	if s.Stale == 0 {
		return time.Time{}
	}
	if last := clock.Later(s.LastRefused(keyrecord.CodeRetired), s.LastRefused(keyrecord.CodeExpired)); !last.IsZero() {
		return last
	}
	return s.LastUsed // an older plugin stored no codes
}

// Used returns the time that is shown as the last use of the version: the last accepted one.
func (v *Version) Used() (last time.Time) {
	for _, s := range v.Sources {
		last = clock.Later(last, s.AcceptedAtLatest())
	}
	return last
}

// LastAccepted returns the beginning of the hour in which the version was last accepted, zero if that is
// not known.
func (v *Version) LastAccepted() (last time.Time) {
	for _, s := range v.Sources {
		last = clock.Later(last, s.LastAccepted().Truncate(time.Hour))
	}
	return last
}

// unknownAt returns the Networks of a use at the time at whose network is unknown.
func unknownAt(at time.Time) (n Networks) {
	n.Add(0, at)
	return n
}

// Refusals returns the refused uses of all versions of a key by code.
func Refusals(use map[int]Version) map[Code]RefusalCount {
	sum := map[Code]RefusalCount{}
	for _, v := range use {
		for _, s := range v.Sources {
			sum = addCodes(sum, s.Codes)
		}
	}
	return sum
}

// addCodes returns the sum of a and b. It changes neither, because both may be shared.
func addCodes(a, b map[Code]RefusalCount) map[Code]RefusalCount {
	if len(b) == 0 {
		return a
	}
	sum := maps.Clone(a)
	if sum == nil {
		sum = map[Code]RefusalCount{}
	}
	for code, more := range b {
		total := sum[code]
		sum[code] = RefusalCount{Count: total.Count + more.Count, Last: clock.Later(total.Last, more.Last)}
	}
	return sum
}
