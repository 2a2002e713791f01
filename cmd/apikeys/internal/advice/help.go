// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// The engine decides whether a client needs help, and what helps. Here that becomes a sentence and a
// command.

// unknownHelp is what the commands say if the engine does not know what helps.
const unknownHelp = "It is unknown whether its client needs help, because the plugin on the server is older than this command."

// unchecked is what the commands say if an older engine proposes to extend a version that has ended. It does so even
// after a person has ended it.
const unchecked = " The plugin on the server is older than this command. Use extend only if the version has ended by itself, and no newer one has leaked. This shows its history."

// urgencyOf returns how soon somebody is needed. With an older engine, everything is Soon.
func urgencyOf(r *engine.Remedy) Urgency {
	switch r.Attention {
	case engine.AttentionNow:
		return Urgent
	case engine.AttentionKnown:
		return Known
	}
	return Soon
}

// remedy returns the command that helps the client of a version. No other function proposes one that
// changes access. It has to be right even if it is run twice, by two people, or tomorrow. So where a person
// has set a limit, it only shows who and why.
func (c Commands) remedy(name string, version int, r *engine.Remedy) string {
	if r.Cause == engine.CauseDoubtful || r.Help == engine.Rotate && r.Cause == engine.CauseClosed || r.Help == engine.HandOver && !r.CodeSent.IsZero() {
		return c.Read("history/" + name)
	}
	switch r.Help {
	case engine.Enable, engine.Prolong:
		return c.Read("history/" + name)
	case engine.Allow:
		return c.Read("keys/" + name)
	case engine.Extend:
		return c.Extend(name, version, r.Period)
	case engine.HandOver:
		return c.Apikeys("handover", name)
	case engine.Rotate:
		return c.Write("rotate/" + name)
	case engine.Investigate:
		if r.Incident != "" {
			return c.Apikeys("incident", "show", r.Incident)
		}
		return c.Read("history/" + name)
	}
	return ""
}

// Extend returns a command that accepts an old version for longer. period is the overlap_period, in
// seconds.
func (c Commands) Extend(name string, version int, period int64) string {
	text := fmt.Sprintf("%ds", period)
	if period%3600 == 0 {
		text = fmt.Sprintf("%dh", period/3600)
	}
	return c.Write("extend/"+name, fmt.Sprintf("version=%d", version), "overlap_period="+text)
}

// gives says what the command of remedy does for the client.
func gives(r *engine.Remedy) string {
	switch {
	case r.Cause == engine.CauseDoubtful:
		return " The current version was fetched at rotate-self from a network where the key was never used. Ask the customer whether this was them. This shows when, and from where."
	case r.Help == engine.Rotate && r.Cause == engine.CauseClosed:
		return " The key was left without a current version. This shows by whom."
	case r.Help == engine.HandOver && !r.CodeSent.IsZero():
		return " The claim code of " + console.Date(r.CodeSent) + " is not used yet, and another one would make it useless. This shows who has created it."
	}
	switch r.Help {
	case engine.Extend:
		return fmt.Sprintf(" This accepts the old one for another %s, so that the client can switch.", console.Span(time.Duration(r.Period)*time.Second))
	case engine.HandOver:
		return " This creates a claim code for the current key."
	case engine.Investigate, engine.Enable, engine.Prolong, engine.Allow:
		return " This shows the details."
	case engine.Rotate:
		return " If the client should still have access, this creates a new key and prints it."
	}
	return ""
}

// by says who has decided something, when and why, as a part of a sentence.
func by(d *engine.Decision) string {
	if d.By == "" {
		return ""
	}
	text := fmt.Sprintf(" (by %s at %s", d.By, console.Date(d.Time))
	if d.Reason != "" {
		text += ": " + d.Reason
	}
	return text + ")"
}
