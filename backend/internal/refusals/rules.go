// SPDX-License-Identifier: MPL-2.0

package refusals

import "slices"

// Attention says how soon somebody is needed. It answers one question: is somebody cut off, or will be
// before tomorrow's look?
type Attention string

// The values of Attention. It is empty if there is nothing to say.
const (
	Known Attention = "known"
	Soon  Attention = "soon"
	Now   Attention = "now"
)

// Before reports whether a needs somebody sooner than o.
func (a Attention) Before(o Attention) bool {
	order := []Attention{Known, Soon, Now}
	return slices.Index(order, a) > slices.Index(order, o)
}

// Cause is why clients are refused, or will be. Each has a rule.
type Cause string

// The causes.
const (
	Lapsed       Cause = "lapsed"
	Ended        Cause = "ended"
	Leaked       Cause = "leaked"
	Closed       Cause = "closed"
	RoleDisabled Cause = "role_disabled"
	Limits       Cause = "limits"
	WrongSecret  Cause = "wrong_secret"
	Doubtful     Cause = "doubtful"
)

// facts are what is known of a refusal, beside its cause.
type facts uint8

const (
	// leftBehind and unshared are what rollover.Source says of its source.
	leftBehind facts = 1 << iota
	unshared
	// cutOff: for cutOffAfter the key was refused, and accepted nowhere.
	cutOff
	// fresh: the cause is less than a day old.
	fresh
)

// rule says for a cause who is told, and what is proposed. The reference page about advice is made from
// the rules.
type rule struct {
	cause   Cause
	because string
	// now has the facts of which each makes it urgent. Otherwise it is only good to know.
	now      facts
	proposed string
}

var rules = []rule{
	{Lapsed, "only time has ended the version", unshared | cutOff, "`extend`; if the role allows no more, `handover`; without a current version, `rotate`"},
	{Ended, "a person has ended the version, also with `overlap_period=0`", leftBehind | cutOff, "`handover`"},
	{Leaked, "the version or a newer one has leaked, or an open incident names it", leftBehind | cutOff, "`handover` if it is urgent, else `incident show`"},
	{Closed, "a person has disabled the key, set its end, or left it without a version", 0, "read its history"},
	{RoleDisabled, "a person has disabled the role", fresh, "read the role"},
	{Limits, "the address or a scope is outside the limits", cutOff, "read the key or the role"},
	{WrongSecret, "the secret is wrong, or a verifier has reported no code", cutOff, "`handover`"},
	{Doubtful, "the current version was fetched at `rotate-self` from a network where the key was never used", fresh, "read its history, and ask the customer"},
}

// attention looks up how soon somebody is needed.
func attention(cause Cause, known facts) Attention {
	if slices.ContainsFunc(rules, func(r rule) bool { return r.cause == cause && r.now&known != 0 }) {
		return Now
	}
	return Known
}

// when returns f if it holds.
func (f facts) when(holds bool) facts {
	if holds {
		return f
	}
	return 0
}
