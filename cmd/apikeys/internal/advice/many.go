// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"context"
	"fmt"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// unreadRollovers are the rollovers that need somebody and are not named one by one, because
// there are so many.
type unreadRollovers struct {
	// failed is the number of those whose clients are refused, or were.
	failed int
	// ending are the keys of the others, the first to end first.
	ending []string
}

// worstRollovers returns manyRollovers of the keys whose rollover needs somebody, and the rest of them.
// First come those whose clients are refused already, and then the others, the first to end first.
// Neither takes more than half of the places from the other, so what is about to end is always named.
func worstRollovers(list *engine.RolloverList) ([]string, *unreadRollovers, error) {
	failed, ending, err := list.Worst()
	refused := min(len(failed), max(manyRollovers/2, manyRollovers-len(ending)))
	soon := min(len(ending), manyRollovers-refused)
	return slices.Concat(failed[:refused], ending[:soon]), &unreadRollovers{len(failed) - refused, ending[soon:]}, err
}

// finding says how many rollovers are not named, by when somebody is needed for them, and how
// to see them.
func (u *unreadRollovers) finding(ctx context.Context, a *Advisor) (Finding, error) {
	f := Finding{Urgency: Soon, Advice: Advice{
		Text:    phrase.Plural(u.failed+len(u.ending), "more rollover") + " need attention, too",
		Command: a.Commands.Apikeys("keys", "-left-behind"),
	}}
	switch {
	case u.failed == 0:
	case len(u.ending) == 0:
		f.Urgency, f.Text, f.later = Urgent, f.Text+": their clients are refused, or were", true
	default:
		f.Urgency, f.Text = Urgent, f.Text+fmt.Sprintf(": the clients of %d of them are refused, or were", u.failed)
	}
	if len(u.ending) > 0 {
		r, err := a.Engine.Rollover(ctx, u.ending[0])
		if err != nil {
			return f, err
		}
		if r != nil {
			f.By = r.NextEnd(a.Now())
		}
		if !f.By.IsZero() && f.By.Sub(a.Now()) < nextLook {
			f.Urgency = Urgent
		}
	}
	f.Text += ". This lists all of them, the earliest end first."
	return f, nil
}
