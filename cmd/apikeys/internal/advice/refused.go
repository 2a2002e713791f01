// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// refusedClients returns a finding for each client that is being refused. All clients of a
// disabled role are one finding, because one command helps them all. So are all whose keys were
// ended on purpose: they are the last, and take no place from those who need help.
func refusedClients(ctx context.Context, a *Advisor) ([]Finding, error) {
	refused, err := a.Engine.Refusals(ctx, engine.MaxRefused)
	if err != nil {
		return nil, err
	}
	if a.Now().Sub(refused.Since) < recent {
		a.since = refused.Since
	}
	var found []Finding
	more := refused.More
	byRole := map[string][]*engine.RefusedKey{}
	var onPurpose []*engine.RefusedKey
	for i := range refused.Keys {
		k := &refused.Keys[i]
		switch {
		case k.Code == "DISABLED" && slices.Equal(k.By, []string{engine.ByRole}):
			byRole[k.Role] = append(byRole[k.Role], k)
		case endedOnPurpose(k):
			onPurpose = append(onPurpose, k)
		case len(found) == maxListed:
			more++
		default:
			f, err := a.refusedClient(ctx, k)
			if err != nil {
				return nil, err
			}
			found = append(found, f)
		}
	}
	for _, role := range slices.Sorted(maps.Keys(byRole)) {
		var names []string
		for _, k := range byRole[role] {
			names = append(names, k.Name)
		}
		found = append(found, a.disabledRole(Urgent, role, &byRole[role][0].Decision, names))
	}
	if more > 0 {
		found = append(found, Finding{Urgency: Urgent, Advice: Advice{
			Text: fmt.Sprintf("%s more were refused in the last day. This shows those that still are.", console.Plural(more, "key")), Command: a.Commands.Apikeys("keys", "-refused")}})
	}
	if len(onPurpose) == 0 {
		return found, nil
	}
	last, err := a.refusedOnPurpose(ctx, onPurpose)
	return append(found, last), err
}

// endedOnPurpose reports whether somebody has disabled this key, or has set an expire_time that is
// over. Its client may be a customer who is blocked, or whose contract has ended.
func endedOnPurpose(k *engine.RefusedKey) bool {
	return (k.Code == "DISABLED" || k.Code == "EXPIRED") && slices.Contains(k.By, engine.ByKey)
}

// refusedOnPurpose returns a finding about clients whose keys were ended on purpose. It is not
// urgent, and has the command that lets a client in again only if there is just one.
func (a *Advisor) refusedOnPurpose(ctx context.Context, keys []*engine.RefusedKey) (Finding, error) {
	if len(keys) == 1 {
		f, err := a.refusedClient(ctx, keys[0])
		f.Urgency = Soon
		return f, err
	}
	names := make([]string, len(keys))
	for i, k := range keys {
		names[i] = k.Name
	}
	return Finding{Urgency: Soon, Advice: Advice{
		Text: fmt.Sprintf("%s were disabled, or have reached their expire_time, and their clients still send requests: %s. "+
			"%s lists all refused clients. This shows who has ended the first one.",
			console.Plural(len(keys), "key"), some(names), a.Commands.Apikeys("keys", "-refused")),
		Command: a.Commands.Apikeys("why", names[0]), // not that of the finding about more clients, or withoutRepeats drops this one
	}}, nil
}

// refusedClient returns why one client is refused, and what helps.
func (a *Advisor) refusedClient(ctx context.Context, k *engine.RefusedKey) (Finding, error) {
	f := Finding{Urgency: Urgent, Key: k.Name, Contact: k.Contact()}
	if k.Code == "NOT_FOUND" || k.Unsure {
		f.Urgency = Soon // no key of the client is refused, or it may have changed since
	}
	detail, err := a.Engine.Key(ctx, k.Name)
	switch {
	case err == nil:
		f.Advice = a.refused(detail, k.Code, k.Refusal)
	case engine.IsForbidden(err), engine.IsMissing(err):
		f.vague = true
		f.Advice = Advice{Text: fmt.Sprintf("The client of %s is refused with %s.%s", k.Name, k.Code, happened(&k.Refusal)), Command: a.Commands.Apikeys("why", k.Name)}
	default:
		return f, err
	}
	return f, nil
}

// some returns the first names as text, and how many more there are.
func some(names []string) string { return console.Few(names, 5, len(names)) }
