// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// Search is the part of anomaly.Search that looks for unusual use in what a flush stores.
type Search interface {
	// Networks looks at the client networks of a key that was used. unknown is when it was last used
	// from a network that is not known.
	Networks(now time.Time, keyID string, seen []anomaly.Seen, unknown time.Time)
	// Hour looks at the last full hour of a key: end is its end, count has its accepted uses,
	// and before those of each hour before it, oldest first, for up to four weeks. A Store calls
	// it once an hour for each key on a page that was used in the last day, if that hour and
	// the two before it were counted in full.
	Hour(keyID string, before []uint64, end time.Time, count uint64)
}

const (
	// checkHours is for how many hours after its last use a page is still checked each hour: a nightly job
	// that has stopped is found an hour after its time.
	// maxIdlePages is how many pages one flush reads for that alone.
	checkHours   = 25
	maxIdlePages = 64
)

// seenFrom returns the client networks of a key, by its page, and when it was last used from a
// network that is not known.
func seenFrom(k *page.Key) (seen []anomaly.Seen, unknown time.Time) {
	for number, sources := range k.Versions {
		for name, s := range sources {
			seen, unknown = appendSeen(seen, unknown, number, name, s.AllNetworks())
		}
	}
	return seen, unknown
}

// appendSeen adds the networks of a version and source to what seenFrom returns.
func appendSeen(seen []anomaly.Seen, unknown time.Time, number int, source string, n Networks) ([]anomaly.Seen, time.Time) {
	for _, c := range n.Clients() {
		seen = append(seen, anomaly.Seen{Version: number, Source: source, Network: c.Network, First: c.First, Last: c.Last})
	}
	return seen, clock.Later(unknown, n.Unknown())
}

// hourlyCheck is the hour in which a page was last used, and the last hour that was checked:
// that Search was given. Both are numbered since 1970.
type hourlyCheck struct{ lastUsed, checked int64 }

// newHourlyCheck returns the check of a page that is used for the first time since the start,
// or after a long pause. The present hour is the first one to be checked.
func newHourlyCheck(now time.Time) *hourlyCheck {
	return &hourlyCheck{page.HourOf(now), page.HourOf(now) - 1}
}

// expired reports whether the page was not used for so long that it is not checked any more.
func (w *hourlyCheck) expired(now time.Time) bool { return page.HourOf(now)-1-w.lastUsed > checkHours }

// due reports whether the last full hour is still to be checked.
func (w *hourlyCheck) due(now time.Time) bool { return w.checked < page.HourOf(now)-1 }

// run calls f for the keys on p with the last full hour, as page.Page.Hours does. If that hour
// was checked before, it does nothing.
func (w *hourlyCheck) run(p *page.Page, now time.Time, f func(keyID string, before []uint64, end time.Time, count uint64)) {
	due, last := w.due(now), page.HourOf(now)-1
	w.checked = last
	if due {
		p.Hours(last, f)
	}
}

// markUsed makes sure that a page is checked each hour for a day from now on.
func (s *Store) markUsed(name string, now time.Time) {
	if s.Search == nil {
		return
	}
	if s.checks[name] == nil {
		s.checks[name] = newHourlyCheck(now)
	}
	s.checks[name].lastUsed = page.HourOf(now)
}

// checkHour passes the last full hour of the keys on a page to Search, unless that was done.
func (s *Store) checkHour(name string, p *page.Page, now time.Time) {
	if w := s.checks[name]; w != nil {
		w.run(p, now, s.Search.Hour)
	}
}

// unchecked returns the pages whose last full hour is still to be checked. It drops the checks
// of pages that were not used for long.
func (s *Store) unchecked(now time.Time) []string {
	var names []string
	for name, w := range s.checks {
		switch {
		case w.expired(now):
			delete(s.checks, name)
		case w.due(now):
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// checkIdlePages checks the last full hour of pages that no flush has checked, because nobody
// uses their keys any more: that is how a key that fell silent is found. It tries each page
// once an hour.
func (s *Store) checkIdlePages(ctx context.Context, now time.Time) error {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return err
	}
	names := s.unchecked(now)
	s.paging.Release(1)
	var errs []error
	for _, name := range names[:min(len(names), maxIdlePages)] {
		if err := s.checkIdlePage(ctx, name, now); err != nil {
			if errs = append(errs, err); len(errs) == maxFailed {
				break
			}
		}
	}
	return errors.Join(errs...)
}

func (s *Store) checkIdlePage(ctx context.Context, name string, now time.Time) error {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.paging.Release(1)
	data, err := s.pages.GetRaw(ctx, name)
	p := page.New()
	if err == nil {
		if p, err = page.Decode(data); err != nil {
			p = page.New()
		}
	}
	p.AddGap(s.counting.since, now)
	s.checkHour(name, p, now)
	if errors.Is(err, page.ErrDamaged) {
		return nil // a flush that needs the page reports it
	}
	return err
}
