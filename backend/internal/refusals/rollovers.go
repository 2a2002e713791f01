// SPDX-License-Identifier: MPL-2.0

package refusals

import (
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
)

// Need says how the clients of an old version are, and what helps them.
type Need struct {
	Advice
	Clients rollover.Clients
	// Version is 0 if all clients are safe.
	Version  int
	Deadline time.Time
}

// Need returns what the clients of old versions need. Of several old versions, Clients is the worst, and
// the rest is about the one whose clients need somebody first. judged are the refusals of the key.
func (s *Subject) Need(all []rollover.Judgement, judged []Verdict) Need {
	first, worst := Need{Advice: s.doubt(), Clients: rollover.Safe}, rollover.Safe
	for i := range all {
		l := &all[i]
		if l.Report.Clients == rollover.Safe {
			continue
		}
		one := Need{Advice: s.adviceFor(l, judged), Clients: l.Report.Clients, Version: l.From, Deadline: l.Deadline}
		if one.Clients.WorseThan(worst) {
			worst = one.Clients
		}
		if first.Version == 0 || one.before(&first) {
			first = one
		}
	}
	first.Clients = worst
	return first
}

func (n *Need) before(o *Need) bool {
	switch {
	case n.Attention != o.Attention:
		return n.Attention.Before(o.Attention)
	case n.Clients != o.Clients:
		return n.Clients.WorseThan(o.Clients)
	}
	return n.Deadline.Before(o.Deadline)
}

// adviceFor returns the advice for a rollover whose clients are not safe.
func (s *Subject) adviceFor(l *rollover.Judgement, judged []Verdict) Advice {
	if code, by := s.closedBy(); by != nil { // its clients have no use for any version
		v := Verdict{Refusal: Refusal{Version: l.From}, Reason: code, By: by}
		s.advise(&v, 0)
		v.Attention = Known
		return v.Advice
	}
	urgency := Known
	switch {
	case s.Now.Sub(l.Report.Waiting) > rollover.Nightly:
	case l.Accepted && l.Deadline.Sub(s.Now) >= Kept:
		urgency = Soon
	default:
		urgency = Now
	}
	refused := MostUrgent(slices.DeleteFunc(slices.Clone(judged), func(v Verdict) bool {
		return l.Accepted || v.Version != l.From || !slices.Equal(v.By, []string{ByVersion})
	}))
	if refused != nil && !urgency.Before(refused.Attention) {
		return refused.Advice
	}
	return s.forVersion(l.From, func(Cause) Attention { return urgency })
}

// MostUrgent returns the first of those standing refusals that need somebody soonest, or nil.
func MostUrgent(judged []Verdict) (first *Verdict) {
	for i := range judged {
		if v := &judged[i]; v.Standing && (first == nil || v.Attention.Before(first.Attention)) {
			first = v
		}
	}
	return first
}
