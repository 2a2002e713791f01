// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"context"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Identified reads the key that id is about, and returns why it is refused, or when it will be, and what helps.
func (a *Advisor) Identified(ctx context.Context, id *engine.Identity) ([]Advice, error) {
	if id.Name == "" {
		return []Advice{{Text: fmt.Sprintf("This is a leased key of the role %s, with the key_id %s. Its verification returns %s.", id.Role, id.KeyID, id.Code)}}, nil
	}
	k, err := a.Engine.Key(ctx, id.Name)
	if engine.IsMissing(err) {
		return []Advice{{Text: fmt.Sprintf("The key %s was deleted. Its verification returns %s.", id.Name, id.Code)}}, nil
	}
	if err != nil {
		return nil, err
	}
	rollover, err := a.Engine.Rollover(ctx, id.Name)
	if engine.IsForbidden(err) {
		rollover, err = nil, nil
	}
	if err != nil {
		return nil, err
	}
	all := a.Explain(ctx, id, k, rollover)
	if all[0].Command == "" { // no client is refused now
		if later, ok := a.Overlap(id, k); ok {
			all = append(all, later)
		}
	}
	return a.WithLeak(id, all), nil
}

// WithLeak puts before all that the key has leaked, if its incident has not ended it yet.
func (a *Advisor) WithLeak(id *engine.Identity, all []Advice) []Advice {
	if id.LeakIncident == "" {
		return all
	}
	return append([]Advice{{
		Text:    fmt.Sprintf("Version %d of %s has leaked, and incident %s has not ended it yet.", id.LeakedVersion, id.Name, id.LeakIncident),
		Command: a.Commands.Apikeys("incident", "show", id.LeakIncident),
	}}, all...)
}

// DeletedDays is how many days back a deleted key is found by its name. A name is often only mistyped, and the
// whole evidence can take a minute to read.
const DeletedDays = 31

// Deleted is a key of which only the evidence is left.
type Deleted struct {
	Name string
	Advice
}

// Deleted looks in the evidence for a key that the engine does not know. text is its name, or one of its API keys
// that the engine has generated: imported ones contain no id. It returns nil if there is none, or if the evidence
// is not available to this token.
func (a *Advisor) Deleted(ctx context.Context, text string) (*Deleted, error) {
	lately := a.Now().AddDate(0, 0, -DeletedDays).UTC().Format(time.RFC3339)
	periods := [][2]string{{lately, ""}}
	parsed, err := token.Parse(token.Unwrap(text))
	if err == nil {
		periods = append(periods, [2]string{"", lately})
	}
	for _, period := range periods {
		var last engine.Ended
		for page, err := range a.Engine.Evidence(ctx, period[0], period[1]) {
			if engine.IsRefusal(err) {
				return nil, nil
			}
			if err != nil {
				return nil, err
			}
			for _, e := range page.Versions { // the earliest end first
				if e.KeyID == parsed.KeyID || e.Name != "" && e.Name == text {
					last = e
				}
			}
		}
		if last.Name != "" {
			return &Deleted{last.Name, Advice{Text: deletion(&last)}}, nil
		}
	}
	return nil, nil
}

// deletion says what the last line of the evidence knows about the deletion of its key.
func deletion(e *engine.Ended) string {
	text := fmt.Sprintf("The key %s of the role %s was deleted", e.Name, e.Role)
	if e.State != "deleted" {
		return text + fmt.Sprintf(". Its version %d was %s before, at %s.", e.Version, e.State, console.Date(e.Ended))
	}
	text += " at " + console.Date(e.Ended)
	if e.By != "" {
		text += " by " + e.By
	}
	if e.Reason != "" {
		text += " (" + e.Reason + ")"
	}
	return text + ", and is refused as unknown. If that was a mistake, and the key has not leaked, create it again with the customer's API key as import_key, " +
		"and with its former scopes, addresses and metadata."
}
