// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	keyrecord "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// retention is the default of usage_retention.
const retention = 168 * time.Hour

// Sheet is a page in memory that serves only anomaly/eval, the program that measures how well
// anomalies are found. It is here because it works with the hourly checks of a Store: it keeps
// and drops the same counts, and passes on the same hours.
type Sheet struct {
	page  *page.Page
	check *hourlyCheck
	since time.Time
}

// NewSheet returns an empty Sheet that counts from since on.
func NewSheet(since time.Time) *Sheet {
	return &Sheet{page: page.New(), since: since}
}

// Restart acts as if another process had taken over, and counted from since on.
func (s *Sheet) Restart(since time.Time) { s.check, s.since = nil, since }

// Add counts n accepted uses from these networks, the last of them at the time at.
func (s *Sheet) Add(keyID string, at time.Time, n uint64, networks []keyrecord.Network) {
	s.page.AddGap(s.since, at)
	hour := page.HourOf(at)
	var hours page.Series
	hours.Add(hour, n, page.KeepHours)
	var from page.Networks
	for _, of := range networks {
		from.Add(of, at)
	}
	s.page.Add(keyID, page.Delta{1: {"": page.Addition{Tally: page.Tally{Count: n, Hours: hours, Networks: from}, LastUsed: at}}}, page.OldestAt(at, retention))
	s.page.At = at.Unix()
	if s.check == nil || s.check.expired(at) {
		s.check = newHourlyCheck(at)
	}
	s.check.lastUsed = hour
}

// Networks returns what a Store would pass to Search.Networks.
func (s *Sheet) Networks(keyID string) (seen []anomaly.Seen, unknown time.Time) {
	k, _ := s.page.Key(keyID) // it is not damaged
	return seenFrom(k)
}

// Hour calls f as a Store that was flushed each minute would call Search.Hour at now.
func (s *Sheet) Hour(now time.Time, f func(keyID string, before []uint64, end time.Time, count uint64)) {
	if s.check == nil || s.check.expired(now) {
		return
	}
	s.page.AddGap(s.since, now)
	s.check.run(s.page, now, f)
}
