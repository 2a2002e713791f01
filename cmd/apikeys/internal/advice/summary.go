// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// The causes of findings that are not those of refusals.
const (
	causeBehind    = "left_behind"
	causeUnfetched = "not_fetched"
	causeEnding    = "ending"
)

// summaries says for each cause what its keys have in common, after "1 key" and after "2 keys", and with which
// flag of `apikeys keys` they are listed.
var summaries = map[string]struct{ one, many, what, flag string }{
	"lapsed":       {"was", "were", " refused with an old version, at a source that also uses a newer one", "-refused"},
	"ended":        {"was", "were", " refused with a version that a person has ended", "-refused"},
	"leaked":       {"was", "were", " refused with a version that may have leaked", "-refused"},
	"closed":       {"was", "were", " disabled or ended by a person, and may still have clients", "-refused"},
	"limits":       {"was", "were", " refused for an address or a scope", "-refused"},
	"wrong_secret": {"was", "were", " refused for a wrong secret, or without a reported reason", "-refused"},
	"doubtful":     {"was", "were", " exchanged from a network where it was never used", "-left-behind"},
	causeBehind:    {"has", "have", " a source that used an old version last", "-left-behind"},
	causeUnfetched: {"has", "have", " a new version that was not fetched for a day", "-uncollected"},
	causeEnding:    {"will", "will", fmt.Sprintf(" end within %d days", daysAhead), "-format=json"},
}

// Summarize returns findings with one in place of all those of a cause that are not urgent, if they are
// more than most.
func (a *Advisor) Summarize(found []Finding, most int) []Finding {
	alike := map[string][]Finding{}
	for _, f := range found {
		if _, has := summaries[f.Cause]; has && f.Urgency != Urgent {
			alike[f.Cause] = append(alike[f.Cause], f)
		}
	}
	var all []Finding
	done := map[string]bool{}
	for _, f := range found {
		switch {
		case f.Urgency == Urgent || len(alike[f.Cause]) <= most:
			all = append(all, f)
		case !done[f.Cause]:
			all, done[f.Cause] = append(all, a.summary(alike[f.Cause])), true
		}
	}
	return all
}

// summary returns one finding for several with the same cause. The first one is the most urgent.
func (a *Advisor) summary(alike []Finding) Finding {
	var names []string
	sum, words := Finding{Urgency: alike[0].Urgency, Cause: alike[0].Cause, By: alike[0].By}, summaries[alike[0].Cause]
	for _, f := range alike {
		if sum.Keys += f.Keys; f.Key != "" && !slices.Contains(names, f.Key) {
			names, sum.Keys = append(names, f.Key), sum.Keys+1
		}
	}
	if sum.Urgency == Known {
		sum.By = time.Time{}
	}
	sum.Text = fmt.Sprintf("%s%s: %s.", console.Subject(sum.Keys, "key", words.one, words.many), words.what, phrase.Few(names, 3, sum.Keys))
	sum.Command = a.Commands.Apikeys("keys", words.flag)
	return sum
}
