// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// daysAhead is how many days, beginning with today, are looked ahead.
const daysAhead = 7

// IsAhead reports whether t is between now and the end of the days that are looked ahead. Days
// are those of UTC.
func IsAhead(t, now time.Time) bool {
	return t.After(now) && t.Before(now.UTC().Truncate(24*time.Hour).AddDate(0, 0, daysAhead))
}

// endingKeys has the keys that end as a whole in the next days: the first to end, and their
// number.
type endingKeys struct {
	first []Finding
	all   int
}

// add adds k if it ends in the next days and is accepted until then.
func (e *endingKeys) add(a *Advisor, k *engine.Key) {
	if !IsAhead(k.Expires, a.Now()) || k.State == "disabled" || len(k.Accepted) == 0 {
		return
	}
	e.all++
	at, _ := slices.BinarySearchFunc(e.first, k.Expires, func(f Finding, t time.Time) int { return f.By.Compare(t) })
	if at == maxListed {
		return
	}
	e.first = slices.Insert(e.first, at, Finding{Urgency: Someday, Cause: causeEnding, Customer: k.Customer(), Key: k.Name, Contact: k.Contact(), By: k.Expires, Advice: Advice{
		Text:    fmt.Sprintf("%s has an end date, after which its client is refused. If its contract is renewed, it needs a later expire_time.", k.Name),
		Command: a.Commands.Read("keys/" + k.Name),
	}})
	e.first = e.first[:min(len(e.first), maxListed)]
}

// findings returns the first keys to end, and how to see the others.
func (e *endingKeys) findings(a *Advisor) []Finding {
	if more := e.all - len(e.first); more > 0 {
		return append(e.first, Finding{Urgency: Someday, Cause: causeEnding, Keys: more, Advice: Advice{
			Text:    fmt.Sprintf("%s more will end within %d days. This list has their expire_time.", phrase.Plural(more, "key"), daysAhead),
			Command: a.Commands.Apikeys("keys", "-format=json"),
		}})
	}
	return e.first
}
