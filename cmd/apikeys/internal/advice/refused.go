// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// refusedClients returns a finding for each key that is being refused. All clients of a disabled role are
// one finding. Of those that need somebody, only the first are read and named.
func refusedClients(ctx context.Context, a *Advisor) ([]Finding, error) {
	refused, err := a.Engine.Refusals(ctx, engine.MaxRefused)
	if err != nil {
		return nil, err
	}
	if a.Now().Sub(refused.Since) < recent {
		a.since = refused.Since
	}
	slices.SortStableFunc(refused.Keys, func(x, y engine.RefusedKey) int { return cmp.Compare(urgencyOf(&x.Remedy), urgencyOf(&y.Remedy)) })
	var found []Finding
	named, more := 0, Finding{Urgency: Soon, Keys: refused.More}
	byRole := map[string][]*engine.RefusedKey{}
	for i := range refused.Keys {
		k := &refused.Keys[i]
		f := Finding{Urgency: urgencyOf(&k.Remedy), Cause: k.Cause, Key: k.Name, Contact: k.Contact(), Customer: k.Customer()}
		switch {
		case k.Code == "DISABLED" && slices.Equal(k.By, []string{engine.ByRole}):
			byRole[k.Role] = append(byRole[k.Role], k)
		case f.Urgency == Known:
			found = append(found, f)
		case named == maxListed:
			more.Urgency, more.Keys = min(more.Urgency, f.Urgency), more.Keys+1
		default:
			if err := a.describe(ctx, k, &f); err != nil {
				return nil, err
			}
			found, named = append(found, f), named+1
		}
	}
	for _, role := range slices.Sorted(maps.Keys(byRole)) {
		var names []string
		for _, k := range byRole[role] {
			names = append(names, k.Name)
		}
		found = append(found, a.disabledRole(urgencyOf(&byRole[role][0].Remedy), role, &byRole[role][0].Decision, names))
	}
	if more.Keys > 0 {
		more.Text = fmt.Sprintf("%s more were refused in the last day. This shows those that still are.", phrase.Plural(more.Keys, "key"))
		more.Command = a.Commands.Apikeys("keys", "-refused")
		found = append(found, more)
	}
	return found, nil
}

// describe adds to f why a client of k is refused, and what helps.
func (a *Advisor) describe(ctx context.Context, k *engine.RefusedKey, f *Finding) error {
	detail, err := a.Engine.Key(ctx, k.Name)
	switch {
	case err == nil:
		f.Advice = a.refused(detail, k.Code, k.Refusal)
	case engine.IsForbidden(err), engine.IsMissing(err):
		f.vague = true
		f.Advice = Advice{Text: fmt.Sprintf("A client of %s is refused with %s.%s", k.Name, k.Code, happened(&k.Refusal)), Command: a.Commands.Apikeys("why", k.Name)}
	default:
		return err
	}
	return nil
}

// some returns the first names as text, and how many more there are.
func some(names []string) string { return phrase.Few(names, 5, len(names)) }
