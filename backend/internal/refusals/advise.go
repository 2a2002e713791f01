// SPDX-License-Identifier: MPL-2.0

package refusals

import (
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// Advice says how soon the clients of a key need somebody, and what helps.
type Advice struct {
	Cause     Cause
	Attention Attention
	// Help is what helps, and Period the overlap_period for Extend.
	Help   Help
	Period time.Duration
	// IncidentUID is that of the incident that names the version, or a newer one, as leaked.
	IncidentUID string
	// Sent is when a claim code was made that is not used yet. Another HandOver would make it useless.
	Sent time.Time
}

// advise sets the advice for a standing refusal, and what a person has done to its client.
func (s *Subject) advise(v *Verdict, known facts) {
	version, _ := s.Key.Version(v.Version)
	limit := func(cause Cause, help Help, field string) {
		v.Advice = Advice{Cause: cause, Attention: attention(cause, known), Help: help}
		s.decide(v, field)
		// Lifting the limit would let a leaked version in.
		if uid, tainted := s.Suspects.Tainted(s.Key, &version); tainted && version.AcceptedAt(s.Key.Now(s.Now)) {
			v.Help, v.IncidentUID = Investigate, uid
		}
	}
	switch ofVersion := slices.Equal(v.By, []string{ByVersion}); {
	case v.Reason == record.CodeDisabled && slices.Contains(v.By, ByKey):
		limit(Closed, Enable, "enabled")
	case v.Reason == record.CodeDisabled:
		known |= fresh.when(s.Now.Sub(s.Role.Changes["enabled"].Time) < Kept)
		limit(RoleDisabled, Enable, "enabled")
	case v.Reason == record.CodeExpired && !ofVersion:
		limit(Closed, Prolong, "expire_time")
	case v.Reason == record.CodeForbiddenSource:
		limit(Limits, Allow, "bound_cidrs")
	case v.Reason == record.CodeInsufficientScope && !ofVersion:
		limit(Limits, Allow, "scopes")
	case v.Reason == record.CodeInsufficientScope: // the version has fewer scopes since its overlap
		v.Advice = s.deliver(Advice{Cause: Limits, Attention: attention(Limits, known)})
	case v.Reason == "" || v.Version == 0:
		v.Advice = s.deliver(Advice{Cause: WrongSecret, Attention: attention(WrongSecret, known)})
	default:
		v.Advice, v.Decision = s.forVersion(v.Version, func(c Cause) Attention { return attention(c, known) }), s.ended(&version)
	}
}

// forVersion returns the advice for the clients of a version that has ended, or will. urgency says how soon
// they need somebody.
func (s *Subject) forVersion(number int, urgency func(Cause) Attention) Advice {
	v, _ := s.Key.Version(number)
	a := Advice{Cause: Ended}
	if uid, tainted := s.Suspects.Tainted(s.Key, &v); tainted {
		a.Cause, a.IncidentUID = Leaked, uid
	} else if v.Lapsed() {
		a.Cause = Lapsed
	}
	a.Attention = urgency(a.Cause)
	a = s.deliver(a)
	switch doubt := s.doubt(); {
	case doubt.Cause != "" && a.Cause != Leaked:
		if a.Attention.Before(doubt.Attention) {
			doubt.Attention = a.Attention
		}
		return doubt
	case a.Help != HandOver:
	case a.Cause == Leaked && a.Attention == Known:
		a.Help, a.Sent = Investigate, time.Time{}
	case a.Cause == Lapsed:
		if a.Period = s.Extension(number); a.Period > 0 {
			a.Help, a.Sent = Extend, time.Time{}
		}
	}
	return a
}

// deliver returns a with the help that gets a client a current version: one that is beyond doubt.
func (s *Subject) deliver(a Advice) Advice {
	current, has := s.current()
	uid, leaked := s.Suspects.Leaked(&current)
	switch {
	case s.isLeftWithout():
		a.Cause, a.Attention, a.Help = Closed, Known, Rotate
	case !has:
		a.Help = Rotate
	case leaked:
		a.Help, a.IncidentUID = Investigate, uid
	case s.doubt().Cause != "":
		a.Help = Investigate
	default:
		a.Help, a.Sent = HandOver, s.unusedCode()
	}
	return a
}

// doubt returns the advice for a key whose current version may be a thief's. For other keys it has NoHelp.
func (s *Subject) doubt() Advice {
	current, has := s.current()
	if since, doubtful := s.Key.Doubtful(current.Number); has && doubtful {
		return Advice{Cause: Doubtful, Attention: attention(Doubtful, fresh.when(s.Now.Sub(since) < Kept)), Help: Investigate}
	}
	return Advice{Help: NoHelp}
}

// OfAccepted returns what there is to know about a version that is accepted: it needs no help, but the
// current version may be doubtful.
func (s *Subject) OfAccepted() Advice {
	a := s.doubt()
	a.Help, a.Sent = NoHelp, s.unusedCode()
	return a
}

// current returns the active version, if it is accepted.
func (s *Subject) current() (keyring.Version, bool) {
	v, has := s.Key.Active()
	return v, has && v.AcceptedAt(s.Key.Now(s.Now))
}

// isLeftWithout reports whether a person or a leak has left the key without a current version.
func (s *Subject) isLeftWithout() bool {
	if _, has := s.current(); has {
		return false
	}
	var last keyring.Version
	for _, v := range s.Key.Versions {
		if !v.ActivatedTime.IsZero() && !v.ActivatedTime.Before(last.ActivatedTime) {
			last = v
		}
	}
	_, leaked := s.Suspects.Leaked(&last)
	return !last.Lapsed() || leaked
}

// unusedCode returns when the hand-over code of the key was made, if that was within a day, and it can still
// be used.
func (s *Subject) unusedCode() time.Time {
	for _, e := range slices.Backward(s.Key.History) {
		_, rest, about := strings.Cut(e.Detail, "hand-over "+s.Key.HandoverID)
		if !about || s.Key.HandoverID == "" {
			continue
		}
		until, _ := time.Parse(time.RFC3339, strings.TrimPrefix(rest, ", until "))
		if e.Type == keyring.EventClaimCreated && s.Now.Sub(e.Time) < Kept && until.After(s.Now) {
			return e.Time
		}
		break
	}
	return time.Time{}
}

// Extension returns the overlap_period with which extend accepts a version for longer, or 0.
func (s *Subject) Extension(version int) time.Duration {
	return rollover.Extension(s.Key, s.Role.Policy(), s.Suspects, version, s.Now)
}
