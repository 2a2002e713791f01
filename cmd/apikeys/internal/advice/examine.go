// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// Urgency says how soon somebody is needed. A lower value is sooner.
type Urgency int

// The urgencies.
const (
	Urgent Urgency = iota
	Soon
	Someday
	// Known needs nobody. A report has one line for each cause of such findings.
	Known
)

// Finding is something that needs somebody.
type Finding struct {
	Advice
	Urgency Urgency `json:"urgency"`
	// Key or Incident names what the finding is about, if it is one of these.
	Key      string `json:"key,omitempty"`
	Incident string `json:"incident,omitempty"`
	// Contact is who is responsible for the key, according to its metadata.
	Contact string `json:"contact,omitempty"`
	// Customer is the customer's own name, if the key has one.
	Customer string `json:"customer,omitempty"`
	// Cause is the same for findings of one kind, and empty for those that are not about the clients of keys.
	Cause string `json:"cause,omitempty"`
	// Keys is the number of keys, if the finding is about several.
	Keys int `json:"keys,omitempty"`
	// By is the time by which somebody is needed.
	By time.Time `json:"by,omitzero"`
	// later is set if the finding is urgent, but what ends before the next look comes first.
	later bool
	// vague is set if the reason is not known, because the key could not be read.
	vague bool
}

// Report has everything that needs somebody, the worst first.
type Report struct {
	Findings []Finding `json:"findings"`
	// Known has one line for each cause that needs nobody.
	Known []Finding `json:"good_to_know,omitempty"`
	// Ending has the keys that end as a whole in the next days, the first to end first. It is
	// apart from Findings, because somebody has set these dates on purpose.
	Ending []Finding `json:"ending,omitempty"`
	// Well has what was checked and is well. Unseen has what could not be checked.
	Well   []string `json:"well"`
	Unseen []string `json:"unseen,omitempty"`
	// Denied is set if urgent findings may be missing, because the token may not read all that is checked.
	Denied bool `json:"-"`
	// Unread is the number of rollovers of which only the health was read, because there
	// are so many.
	Unread int `json:"unread_rollovers,omitempty"`
	// RefusalsSince is when the plugin started, if that was within a day and clients are
	// refused: others may have been refused before.
	RefusalsSince time.Time `json:"refusals_known_since,omitzero"`
}

// Examine makes all checkups, from incidents to webhooks. The report names what the token may
// not read. If it may read nothing, Examine returns Vault's error.
func (a *Advisor) Examine(ctx context.Context) (*Report, error) {
	r := &Report{Findings: []Finding{}, Well: []string{}}
	var refusal error
	a.ending, a.unread = nil, 0
	for i, c := range checkups {
		a.since, a.instead = time.Time{}, ""
		found, err := c.look(ctx, a)
		if a.Done != nil {
			a.Done(i + 1)
		}
		switch {
		case engine.IsForbidden(err):
			r.Unseen = append(r.Unseen, c.name+": your token may not read them. Add this to its policy: "+engine.PolicyFor(a.Commands.Mount, err))
			refusal, r.Denied = err, r.Denied || i < urgentOnes
		case engine.IsMissing(err), engine.IsOlder(err):
			text := c.name + ": the plugin on the server is older than this command, and does not support this check"
			if a.instead != "" {
				text += ". This reads them one by one: " + a.instead
			}
			r.Unseen = append(r.Unseen, text)
		case err != nil:
			return nil, err
		case len(found) == 0 && c.well == "":
		case len(found) == 0:
			r.Well = append(r.Well, c.well+a.knownSince())
		case !a.since.IsZero():
			r.RefusalsSince = a.since
		}
		r.Findings = append(r.Findings, found...)
		if i < urgentOnes && a.Urgent != nil {
			a.Urgent(slices.DeleteFunc(a.inOrder(slices.Clone(r.Findings)), func(f Finding) bool { return f.Urgency != Urgent }))
		}
	}
	if refusal != nil && len(r.Well)+len(r.Findings) == 0 {
		return nil, refusal
	}
	r.Findings, r.Ending, r.Unread = a.inOrder(r.Findings), a.ending, a.unread
	if i := slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Urgency == Known }); i >= 0 {
		r.Findings, r.Known = r.Findings[:i], a.Summarize(r.Findings[i:], 0)
	}
	return r, nil
}

// inOrder sorts findings, the worst first, and removes those that repeat another one.
func (a *Advisor) inOrder(all []Finding) []Finding {
	all = withoutRepeats(all)
	tomorrow := a.Now().Add(nextLook)
	place := func(f *Finding) time.Time {
		if f.later {
			return tomorrow
		}
		return f.By
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		if a.Urgency == b.Urgency && a.Urgency != Urgent && a.By.IsZero() != b.By.IsZero() {
			return b.By.Compare(a.By) // those with a time come first, except among urgent ones, where none means now
		}
		return cmp.Or(cmp.Compare(a.Urgency, b.Urgency), place(&a).Compare(place(&b)))
	})
	return all
}

// knownSince returns a text about the time since which the last part is complete, or an
// empty text if it always is.
func (a *Advisor) knownSince() string {
	if a.since.IsZero() {
		return ""
	}
	return " (known since " + console.Date(a.since) + ", when the plugin started)"
}

// withoutRepeats removes findings that add nothing to another one: those with the same key and
// command that are not more urgent, and vague ones about a key if the reason is known.
func withoutRepeats(all []Finding) []Finding {
	commands, explained := map[string]Urgency{}, map[string]bool{}
	for i := range all {
		explained[all[i].Key] = explained[all[i].Key] || !all[i].vague
	}
	return slices.DeleteFunc(all, func(f Finding) bool {
		said, again := commands[f.Key+" "+f.Command]
		if again = again && said <= f.Urgency; !again && f.Command != "" && f.Keys == 0 {
			commands[f.Key+" "+f.Command] = f.Urgency
		}
		return again || f.vague && explained[f.Key]
	})
}
