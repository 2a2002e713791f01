// SPDX-License-Identifier: MPL-2.0

package refusals

import (
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// What can refuse a client.
const (
	ByKey     = "key"
	ByRole    = "role"
	ByVersion = "version"
)

// Help is what helps the client of a key.
type Help string

// The ways to help.
const (
	// NoHelp means that the client needs none, or that nobody can know which.
	NoHelp Help = "none"
	// Enable the key, its role, or both.
	Enable Help = "enable"
	// Prolong the key: give it a later expire_time.
	Prolong Help = "prolong"
	// Allow the address of the client, or the scopes that it needs.
	Allow Help = "allow"
	// Extend the overlap of the version that the client uses.
	Extend Help = "extend"
	// HandOver gives the client the current version.
	HandOver Help = "handover"
	// Rotate makes a new version, because there is no current one.
	Rotate Help = "rotate"
	// Investigate who uses a leaked version, because the client uses its new one, or decide the
	// incident first.
	Investigate Help = "investigate"
)

// Subject is a key with all that decides whether its clients need help.
type Subject struct {
	Key  *keyring.Key
	Role *role.Role
	// Use has the use of each version, by its number.
	Use map[int]usage.Version
	// Suspects are the versions that open incidents name.
	Suspects rollover.Suspects
	Now      time.Time
}

// Verdict is the judgement of a refusal.
type Verdict struct {
	Refusal
	// Reason is the code of the refusal, or the one that refuses the whole key since, and By says what has
	// to change before it is accepted. By is empty if that is not known.
	Reason record.Code
	By     []string
	// Standing is set while the client needs help.
	Standing bool
	// Unsure is set if other clients are accepted from the same source, so that nobody can know
	// whether this one has changed to another version since.
	Unsure bool
	Advice
	// Decision is what a person has done that refuses the client. It is nil if it was nobody, or
	// is not known.
	Decision *Decision
	// OfRole is the decision about the role, if the key and its role both refuse the client. Then
	// Decision is that about the key.
	OfRole *Decision
}

// Decision says who has done something, when and why.
type Decision = role.Change

// Stored returns the refusals in the last day that are in Use and not in known, because the plugin
// has started since. Their addresses and scopes are forgotten.
func (s *Subject) Stored(known []Refusal) []Refusal {
	var all []Refusal
	for version, v := range s.Use {
		for source, src := range v.Sources {
			for code, c := range src.Codes {
				one := Refusal{Code: code, Version: version, Source: source, Count: c.Count, First: src.LastRefused(code), Last: src.LastRefused(code)}
				if code == page.CodeUnknown {
					one.Code = ""
				}
				if one.isKept(s.Now) && !slices.ContainsFunc(known, func(r Refusal) bool { return r.sameClient(&one) }) {
					all = append(all, one)
				}
			}
		}
	}
	return all
}

// cutOffAfter is for how long a key has to be refused, and accepted nowhere, until it is cut off.
const cutOffAfter = 10 * time.Minute

// Judge judges a refusal by what is known now. It stands until its reason is gone, or its source has moved.
func (s *Subject) Judge(r Refusal) Verdict {
	v := Verdict{Refusal: r, Advice: Advice{Help: NoHelp}}
	name := r.Source
	if name == "" && (r.Version == 0 || r.Count == 0) { // a wrong secret and a question have no source
		name = rollover.All
	}
	source := rollover.SourceOf(s.Key, s.Use, r.Version, name, s.Now)
	if v.Reason, v.By, v.Standing = s.refusedBy(&r, &source); !v.Standing {
		return v
	}
	if r.Code == "" || slices.Equal(v.By, []string{ByVersion}) { // only the client itself can take another one
		if v.Standing, v.Unsure = !source.Moved(r.Last), r.Version > 0 && source.Shared(r.Last); !v.Standing {
			return v
		}
	}
	if code, by := s.closedBy(); by != nil || s.isLeftWithout() { // on purpose, no request is accepted
		if by != nil && r.Count > 0 && v.Reason != record.CodeCompromised && v.Reason != record.CodeRevoked {
			v.Reason, v.By, v.Unsure = code, by, false
		}
		s.advise(&v, 0)
		return v
	}
	var accepted time.Time
	for _, used := range s.Use {
		accepted = clock.Later(accepted, used.Used())
	}
	s.advise(&v, leftBehind.when(source.LeftBehind())|unshared.when(!source.Shared(r.Last) || source.HasLateNetwork(s.Now))|
		cutOff.when(r.Last.Sub(r.First) >= cutOffAfter && !r.First.IsZero() && !accepted.After(r.First)))
	return v
}

// refusing returns what refuses a client: its key, its role, both, or nil.
func refusing(key, role bool) (by []string) {
	if key {
		by = append(by, ByKey)
	}
	if role {
		by = append(by, ByRole)
	}
	return by
}

// closedBy returns what refuses all versions of the key, and with which code. by is nil if nothing does.
func (s *Subject) closedBy() (code record.Code, by []string) {
	if by = refusing(s.Key.Disabled, s.Role.Disabled); by != nil {
		return record.CodeDisabled, by
	}
	return record.CodeExpired, refusing(s.Key.ExpiredAt(s.Now), false)
}

// refusedBy reports whether the reason of a refusal still holds, and what has to change. What has happened
// to the version since is not its reason.
func (s *Subject) refusedBy(r *Refusal, source *rollover.Source) (code record.Code, by []string, holds bool) {
	k, limits, now := s.Key, s.Role.Limits(), s.Key.Now(s.Now)
	v, known := k.Version(r.Version)
	// A verifier does not say which address or scope it has refused.
	mended := func(field string) bool {
		changed := s.changed(field, []string{ByKey, ByRole})
		return changed != nil && changed.Time.After(r.Last) && clock.Later(source.Old.LastUsed, source.New.LastUsed).After(changed.Time)
	}
	switch r.Code {
	case record.CodeDisabled:
		by = refusing(k.Disabled, limits.Disabled)
	case record.CodeForbiddenSource:
		if r.SourceIP.IsValid() || !mended("bound_cidrs") {
			by = refusing(!record.AllowedFrom(k.BoundCIDRs, r.SourceIP), !record.AllowedFrom(limits.BoundCIDRs, r.SourceIP))
		}
	case record.CodeInsufficientScope:
		if len(r.Scopes) == 0 {
			return r.Code, nil, !mended("scopes")
		}
		by = refusing(k.Scopes != nil && !record.CoversAll(*k.Scopes, r.Scopes), !record.CoversAll(limits.Scopes, r.Scopes))
		if by == nil && k.Verify(now, limits, record.Query{Digest: v.Digest, Scopes: r.Scopes, SourceIP: r.SourceIP}).Code == r.Code {
			by = []string{ByVersion}
		}
	case record.CodeExpired, record.CodeRetired, record.CodeRevoked, record.CodeCompromised:
		switch end := v.EndedAt(now); {
		case r.Code == record.CodeExpired && k.ExpiredAt(now):
			by = []string{ByKey}
		case !known:
			return record.CodeNotFound, []string{ByVersion}, true
		case end.IsZero() || end.Sub(r.Last) >= rollover.Skew && r.Count > 0: // it was accepted again since
		case v.StateAt(now) == keyring.StateCompromised:
			return record.CodeCompromised, []string{ByVersion}, true
		case v.StateAt(now) == keyring.StateRevoked:
			return record.CodeRevoked, []string{ByVersion}, true
		default:
			by = []string{ByVersion}
		}
	case record.CodeNotFound, record.CodeMalformed:
		by = []string{ByVersion}
	default: // a verifier has reported no code, or one of a newer release
		return "", nil, true
	}
	return r.Code, by, by != nil
}

// decide sets who has set a field of the key or its role that refuses the client.
func (s *Subject) decide(v *Verdict, field string) {
	v.Decision = s.changed(field, v.By)
	if len(v.By) > 1 {
		v.Decision, v.OfRole = s.changed(field, []string{ByKey}), s.changed(field, []string{ByRole})
	}
}

// changed returns who has last set a field of what refuses a client: the key, its role, or both. It
// returns nil if that is not known any more.
func (s *Subject) changed(field string, by []string) *Decision {
	var last *Decision
	if change, known := s.Role.Changes[field]; known && slices.Contains(by, ByRole) {
		last = &change
	}
	if !slices.Contains(by, ByKey) {
		return last
	}
	words := []string{field}
	if field == "enabled" {
		words = append(words, "disabled")
	}
	of := s.lastEvent(func(e *keyring.Event) bool {
		return e.Type == keyring.EventKeyCreated || e.Type == keyring.EventKeyUpdated && slices.ContainsFunc(strings.Split(e.Detail, ", "), func(said string) bool {
			name, _, _ := strings.Cut(said, " ")
			return slices.Contains(words, name)
		})
	})
	if last == nil || of != nil && of.Time.After(last.Time) {
		return of
	}
	return last
}

// ended returns who has ended a version, or nil if it has ended by itself. A leaked version may have
// ended by itself after an overlap: then it is who has reported the leak.
func (s *Subject) ended(v *keyring.Version) *Decision {
	leaked := v.HasLeaked()
	return s.lastEvent(func(e *keyring.Event) bool {
		switch {
		case e.Version != v.Number || leaked && e.Actor == keyring.ActorPeriodic:
			return false
		case leaked && e.Type == keyring.EventVersionRetiring:
			return true
		}
		return e.Type == keyring.EventVersionRetired || e.Type == keyring.EventVersionRevoked || e.Type == keyring.EventVersionCompromised
	})
}

// lastEvent returns who has caused the last event for which is returns true, or nil if nobody has.
func (s *Subject) lastEvent(is func(*keyring.Event) bool) *Decision {
	for _, e := range slices.Backward(s.Key.History) {
		if is(&e) {
			if e.Actor == keyring.ActorPeriodic {
				return nil
			}
			return &Decision{Time: e.Time, Actor: e.Actor, Reason: e.Reason}
		}
	}
	return nil
}
