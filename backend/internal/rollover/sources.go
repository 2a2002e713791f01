// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"slices"
	"strconv"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// This file alone says whether a source has moved off a version. It compares times, and forecasts nothing.

// changeover is for how long a deployment may run old and new instances side by side. A network that uses
// the old version later than that after its source began with a newer one is a client of its own.
const changeover = 3 * time.Hour

// All stands for all sources of a key. No source has this name.
const All = "\x00"

// Use is what one source did with a version, or with all newer ones.
type Use struct {
	// Total and Recently count accepted uses, in all and in the last Recent time. Refused counts the others.
	Total, Recently, Refused uint64
	// FirstUsed and LastUsed are accepted uses. LastStale is the last one that was refused because the
	// version had retired or expired.
	FirstUsed, LastUsed, LastStale time.Time
	// Networks are the client networks of the accepted uses.
	Networks usage.Networks
}

// Source is one place from which a key is used.
type Source struct {
	Name     string
	Old, New Use
}

// LeftBehind reports whether the source had the old version accepted, and no newer one since.
func (s *Source) LeftBehind() bool { return s.Old.LastUsed.After(s.New.LastUsed) }

// Moved reports whether a newer version was accepted there for the first time after a refusal.
func (s *Source) Moved(refused time.Time) bool { return s.New.FirstUsed.After(refused) }

// Shared reports whether the source goes on with a newer version that it had before a refusal. Then it
// has several clients, and nobody can know whether the refused one has changed since.
func (s *Source) Shared(refused time.Time) bool {
	return s.New.Total > 0 && !s.Moved(refused) && !s.LeftBehind()
}

// HasLateNetwork reports whether a network of the source has used the old version last, within Nightly, and
// too long after the first use of a newer one to be an instance that was being replaced.
func (s *Source) HasLateNetwork(now time.Time) bool {
	onNew := map[record.Network]time.Time{}
	for _, c := range s.New.Networks.Clients() {
		onNew[c.Network] = c.Last
	}
	since := clock.Later(s.New.FirstUsed.Add(changeover), now.Add(-Nightly))
	return s.New.Networks.CompleteSince(since) && len(s.networksBehind(onNew, since)) > 0
}

// isProven reports whether the source, and each network that used the old version after since, was accepted with
// a newer one after that. Networks are known to the minute: if one used both in its last minute, only the times of
// the source can tell, and only if nobody else has come since.
func (s *Source) isProven(onNew map[record.Network]time.Time, since time.Time) bool {
	return !s.LeftBehind() && !slices.ContainsFunc(s.Old.Networks.Clients(), func(c usage.Client) bool {
		moved := onNew[c.Network]
		return c.Last.After(since) && (c.Last.After(moved) || c.Last.Equal(moved) && s.New.LastUsed.Sub(moved) >= time.Minute)
	})
}

// networksBehind returns the networks whose last use was with the old version, and after since. onNew has
// the last use of a newer version by network, from any source.
func (s *Source) networksBehind(onNew map[record.Network]time.Time, since time.Time) []usage.Client {
	return slices.DeleteFunc(s.Old.Networks.Clients(), func(c usage.Client) bool { return !c.Last.After(since) || !c.Last.After(onNew[c.Network]) })
}

// SourceOf returns what the source of this name did with a version of k and with newer ones, or what all
// sources did if name is All. For a token that no version has, old is 0, and the active one is newer.
func SourceOf(k *keyring.Key, use map[int]usage.Version, old int, name string, now time.Time) Source {
	s := Source{Name: name}
	left, _ := k.Version(old)
	limit := left.EndedAt(now)
	if !limit.IsZero() {
		limit = limit.Add(time.Millisecond) // the times of a key have no smaller unit
	}
	for number, v := range use {
		other, kept := k.Version(number)
		newer := kept && number != old && (old > 0 && number > old || other.State == keyring.StateActive)
		add := func(name string, from usage.Source) {
			switch {
			case number == old: // what is not known counts as use of the old version, and not of a newer one
				s.Old.add(from, clock.NoLater(from.AcceptedAtLatest(), limit), now)
			case newer && name == usage.Other: // these are many sources, and one proves nothing about the next
				s.New.add(from, from.LastAccepted(), now)
				s.New.FirstUsed = time.Unix(0, 0)
			case newer:
				s.New.add(from, from.LastAccepted(), now)
			}
		}
		if name != All {
			add(name, v.Sources[name])
			continue
		}
		for name, from := range v.Sources {
			add(name, from)
		}
	}
	return s
}

// add adds the uses of one version, of which the last one was accepted at last.
func (u *Use) add(s usage.Source, last, now time.Time) {
	u.Total += s.Count
	u.Refused += s.Refused
	u.Networks = u.Networks.Plus(s.Networks)
	u.LastUsed, u.LastStale = clock.Later(u.LastUsed, last), clock.Later(u.LastStale, s.LastStale())
	// What seems to be still to come is from while the wall clock was ahead.
	if first := s.FirstAccepted(); !first.IsZero() && !first.After(now) && (u.FirstUsed.IsZero() || first.Before(u.FirstUsed)) {
		u.FirstUsed = first
	}
	least := now.Add(-Recent).Unix() / 60
	for slot, n := range s.Minutes {
		if m, err := strconv.ParseInt(slot, 10, 64); err == nil && m > least {
			u.Recently += n
		}
	}
}
