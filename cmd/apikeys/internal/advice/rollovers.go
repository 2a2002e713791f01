// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

const (
	// manyRollovers is the number of rollovers that are read one by one. If there are more, these are
	// the worst by the health that was recorded last.
	manyRollovers = 200
	// fetchTime is how long a client may take to fetch a new key.
	fetchTime = 24 * time.Hour
	// nextLook is when somebody looks again. What ends before that cannot wait.
	nextLook = 24 * time.Hour
	// maxListed bounds how many keys are named one by one.
	maxListed = 10
)

func laggingClients(ctx context.Context, a *Advisor) ([]Finding, error) {
	list, err := a.Engine.Rollovers(ctx, "health")
	if err != nil {
		return nil, err
	}
	names, others := list.Names, &unreadRollovers{}
	if under := len(names); under > manyRollovers {
		if names, others, err = worstRollovers(list); err != nil {
			a.instead = a.Commands.Apikeys("keys", "-left-behind")
			return nil, err
		}
		names = list.WithDoubtful(names)
		a.unread = under - len(names)
	}
	var found []Finding
	failed := 0
	for _, name := range names {
		r, err := a.Engine.Rollover(ctx, name)
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue // it has ended in the meantime
		}
		if a.Rollovers != nil {
			a.Rollovers(name, r)
		}
		f, needed := a.Rollover(name, r)
		if !needed {
			continue
		}
		if f.Urgency == Known {
			found = append(found, f)
			continue
		}
		if k, err := a.Engine.Key(ctx, name); err == nil {
			f.Contact, f.Customer = k.Contact(), k.Customer()
		}
		if f.By.IsZero() { // it is too late for this one
			failed++
			f.later = failed > maxListed // so many must not hide a client that can still be saved
		}
		found = append(found, f)
	}
	if len(others.ending)+others.failed == 0 {
		return found, nil
	}
	rest, err := others.finding(ctx, a)
	return append(found, rest), err
}

// Rollover returns what is wrong with the rollover of a key, and what helps. It returns
// false if nobody is needed.
func (a *Advisor) Rollover(name string, r *engine.Rollover) (Finding, bool) {
	old, evidence := fmt.Sprintf("version %d", r.HelpVersion), ""
	if r.Incident != "" {
		old += fmt.Sprintf(", which has leaked or is older than one that has (incident %s),", r.Incident)
	}
	if len(r.Evidence) > 0 {
		evidence = " (" + strings.Join(r.Evidence, "; ") + ")"
	}
	behind := r.Laggards
	if r.HelpVersion != 0 && r.HelpVersion != r.From { // then these and the evidence are about another old version
		behind, evidence = nil, ""
		if l := r.Leaves(r.HelpVersion); l != nil {
			behind = l.Laggards
		}
	}
	f := Finding{Urgency: urgencyOf(&r.Remedy), Cause: causeBehind, Key: name, Advice: Advice{Command: a.Commands.remedy(name, r.HelpVersion, &r.Remedy)}}
	clients := r.Clients
	if clients != engine.ClientsSafe && clients != "" && r.HelpDeadline.After(a.Now()) && r.Attention != "" {
		clients = engine.ClientsLate // those of another old version may be worse off, and need nobody
	}
	switch clients {
	case engine.ClientsRefused:
		f.Text = fmt.Sprintf("A client of %s was refused with %s after its end at %s", name, old, console.Date(r.HelpDeadline))
		f.Cause = cmp.Or(r.Cause, f.Cause)
	case engine.ClientsMissing:
		f.Text = fmt.Sprintf("A client of %s used %s last and will be refused if it comes back with it, because that version ended at %s", name, old, console.Date(r.HelpDeadline))
	case engine.ClientsLate:
		f.Text, f.By = fmt.Sprintf("A client of %s used %s last and will be refused when that ends", name, old), r.HelpDeadline
	case "": // the engine is older than this field
		if !slices.Contains([]string{"failed", "at_risk", "stalled"}, r.Health) {
			return f, false
		}
		f.Text, f.By, f.Command = fmt.Sprintf("The rollover of %s is %s", name, strings.ReplaceAll(r.Health, "_", " ")), r.NextEnd(a.Now()), a.Commands.Read("keys/"+name)
		evidence += ". " + strings.TrimSuffix(unknownHelp, ".")
	default:
		if r.Cause != engine.CauseDoubtful {
			return f, false
		}
		f.Text, evidence, behind = name+" may be in the hands of a third party", "", nil
	}
	if r.Cause == engine.CauseDoubtful {
		f.Cause = r.Cause
	}
	f.Text += evidence + "."
	if from := a.StillFrom(behind); from != "" {
		f.Text += " " + from
	}
	if r.Help == engine.Extend && r.Attention == "" && !r.HelpDeadline.After(a.Now()) {
		f.Text, f.Command = f.Text+unchecked, a.Commands.Read("history/"+name)
		return f, true
	}
	f.Text += gives(&r.Remedy)
	return f, true
}

// StillFrom returns a sentence about the networks that have used the old key last, or
// nothing if none is known.
func (a *Advisor) StillFrom(clients []engine.Laggard) string {
	const most = 3
	var all []engine.ClientNetwork
	for _, l := range clients {
		for _, n := range l.Networks {
			i := slices.IndexFunc(all, func(o engine.ClientNetwork) bool { return o.Network == n.Network })
			if i < 0 {
				all = append(all, n)
			} else if n.Used.After(all[i].Used) {
				all[i] = n
			}
		}
	}
	if len(all) == 0 {
		return ""
	}
	slices.SortStableFunc(all, func(x, y engine.ClientNetwork) int { return y.Used.Compare(x.Used) })
	last := func(n engine.ClientNetwork) string {
		if a.Now().Sub(n.Used) < 12*time.Hour {
			return "last at " + n.Used.UTC().Format("15:04")
		}
		return "last at " + console.Date(n.Used)
	}
	text := fmt.Sprintf("%s used the old key %s", all[0].Network, last(all[0]))
	for _, n := range all[1:min(len(all), most)] {
		text += fmt.Sprintf("; %s %s", n.Network, last(n))
	}
	if len(all) > most {
		text += fmt.Sprintf("; and %s", phrase.Plural(len(all)-most, "other network"))
	}
	return text + "."
}

// uncollected finds the keys that nobody has fetched or used a day after they were made. Because that reads
// all keys, it also finds those that end in the next days or are damaged, and counts what letRotate needs to know.
func uncollected(ctx context.Context, a *Advisor) ([]Finding, error) {
	a.imported, a.aged = map[string]int{}, map[string]int{}
	var found []Finding
	var ending endingKeys
	var damaged []string
	all := 0
	for page, err := range a.Engine.Inventory(ctx, "", false) {
		if err != nil {
			return nil, err
		}
		if a.Keys != nil {
			a.Keys(page)
		}
		for i := range page {
			k := &page[i]
			if k.State == "damaged" {
				damaged = append(damaged, cmp.Or(k.Name, k.KeyID))
			}
			ending.add(a, k)
			if a.countForRole(k); !a.waits(k) {
				continue
			}
			if all++; all <= maxListed {
				found = append(found, a.notFetched(ctx, k))
			}
		}
	}
	a.ending = ending.findings(a)
	if len(damaged) > 0 {
		found = append(found, Finding{Urgency: Urgent, Advice: Advice{Text: fmt.Sprintf(
			"%s damaged in storage, and can neither be verified nor rotated: %s. The server's log has the reason.",
			console.Subject(len(damaged), "key", "is", "are"), some(damaged))}})
	}
	if all > maxListed {
		found = append(found, Finding{Urgency: Soon, Cause: causeUnfetched, Keys: all - maxListed, Advice: Advice{
			Text: fmt.Sprintf("%d more new keys were not fetched.", all-maxListed), Command: a.Commands.Apikeys("keys", "-uncollected")}})
	}
	return found, nil
}

// notFetched returns the finding about a key whose current version waits for its client.
func (a *Advisor) notFetched(ctx context.Context, k *engine.Key) Finding {
	help := engine.Remedy{Help: engine.HandOver}
	if id, err := a.Engine.Identify(ctx, "name", k.Name); err == nil { // a token that may not ask still gets the finding
		help.Cause, help.CodeSent = id.Cause, id.CodeSent
		if id.LeakIncident != "" {
			help.Help, help.Incident = engine.Investigate, id.LeakIncident
		}
	}
	return Finding{Urgency: Soon, Cause: causeUnfetched, Key: k.Name, Contact: k.Contact(), Customer: k.Customer(), Advice: Advice{
		Text:    fmt.Sprintf("Version %d of %s has not been fetched or used since it was created %s ago.", k.Current, k.Name, a.age(k.Since())) + gives(&help),
		Command: a.Commands.remedy(k.Name, k.Current, &help),
	}}
}

// waits reports whether the current version of a key has waited for its client for too long.
func (a *Advisor) waits(k *engine.Key) bool {
	return !k.Collected && k.Current > 0 && k.State == "active" && a.Now().Sub(k.Since()) >= fetchTime
}

// countForRole counts a key in imported and aged.
func (a *Advisor) countForRole(k *engine.Key) {
	if k.State == "active" && k.CurrentImported != nil && *k.CurrentImported {
		a.imported[k.Role]++
	}
	if k.State == "active" && k.Current > 0 && a.Now().Sub(k.Since()) > advisedPeriod {
		a.aged[k.Role]++
	}
}
