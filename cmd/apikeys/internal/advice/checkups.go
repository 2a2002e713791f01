// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// checkup is one of the checks of Examine. well is the text for the report if it finds
// nothing. It is empty if that may mean that nothing is known.
type checkup struct {
	name string
	well string
	look func(ctx context.Context, a *Advisor) ([]Finding, error)
}

var checkups = [...]checkup{
	{"storage", "", storage},
	{"audit log", "", unhashedSecrets},
	{"incidents", "no incident waits for a decision", undecided},
	{"refused clients", "no client of an existing key was refused in the last 24 hours for a reason that still holds", refusedClients},
	{"rollovers", "no client is left behind", laggingClients},
	{"new keys", "every new key was fetched within a day", uncollected},
	{"roles", "all roles rotate their keys", still},
	{"verifiers", "all verifiers are up to date, and their clocks are correct", lagging},
	{"webhooks", "all webhooks work", failing},
}

const (
	// Checkups is the number of checks that Examine makes.
	Checkups = len(checkups)
	// urgentOnes is how many of them, from the first on, may find something urgent.
	urgentOnes = 5
)

// fewKeys is how many keys of an undecided incident are looked at.
const fewKeys = 20

func undecided(ctx context.Context, a *Advisor) ([]Finding, error) {
	_, open, err := a.Engine.Incidents(ctx)
	if err != nil {
		return nil, err
	}
	var found []Finding
	for _, id := range slices.Sorted(maps.Keys(open)) {
		i := open[id]
		if i.State != "decide" {
			continue
		}
		f := Finding{Urgency: Urgent, Incident: id, Advice: Advice{
			Text:    fmt.Sprintf("A key has leaked, and its incident has been waiting for a decision since %s (%s).", console.Date(i.Opened), cmp.Or(i.Reason, "no reason given")),
			Command: a.Commands.Apikeys("incident", "show", id),
		}}
		whole, err := a.Engine.Incident(ctx, id, fewKeys)
		if err != nil && !engine.IsMissing(err) && !engine.IsForbidden(err) {
			return nil, err
		}
		if by := EndedBefore(whole); by != "" {
			f.Urgency, f.Text = Soon, fmt.Sprintf("Incident %s waits for a decision, but its keys were ended by incident %s. This closes it.", id, by)
			f.Command = a.Commands.NextSteps(whole)[0].Command
		}
		found = append(found, f)
	}
	return found, nil
}

// disabledRole returns a finding about a role of which these clients are refused.
func (a *Advisor) disabledRole(urgency Urgency, role string, d *engine.Decision, clients []string) Finding {
	text := fmt.Sprintf("All keys of the role %s are refused because it has enabled=false%s.", role, by(d))
	if len(clients) > 0 {
		text += fmt.Sprintf(" Among their clients are %s.", some(clients))
	}
	return Finding{Urgency: urgency, Advice: Advice{Text: text, Command: a.Commands.Read("roles/" + role)}}
}

func still(ctx context.Context, a *Advisor) ([]Finding, error) {
	roles, err := a.Engine.AllRoles(ctx)
	if err != nil {
		return nil, err
	}
	var found []Finding
	for _, r := range roles {
		name := r.Name
		switch {
		case !r.Enabled:
			found = append(found, a.disabledRole(Known, name, &engine.Decision{By: r.DisabledBy, Time: r.DisabledTime, Reason: r.DisabledReason}, nil))
		case r.Stopped && (r.Period > 0 || r.Schedule != ""):
			found = append(found, Finding{Urgency: Someday, Advice: Advice{
				Text:    fmt.Sprintf("The keys of the role %s do not rotate, because automatic rotation is disabled.", name),
				Command: a.Commands.Write("roles/"+name, "disable_automated_rotation=false")}})
		case r.Period == 0 && r.Schedule == "":
			found = append(found, Finding{Urgency: Someday, Advice: a.letRotate(name, &r)})
		}
	}
	return found, nil
}

// letRotate says how the keys of a role can rotate automatically, and what has to be true before:
// nobody gives the new keys to customers who do not fetch them by a program. That may be so for all
// who still have an imported key, so these have to get a new one first.
func (a *Advisor) letRotate(name string, r *engine.Role) Advice {
	never := fmt.Sprintf("The keys of the role %s never rotate automatically.", name)
	if left := a.imported[name]; left > 0 {
		return Advice{
			Text:    never + fmt.Sprintf(" First replace the imported keys (%d left). This lists them.", left),
			Command: a.Commands.Apikeys("keys", "-role="+name, "-imported"),
		}
	}
	fields := []string{fmt.Sprintf("rotation_period=%dd", advisedPeriod/(24*time.Hour))}
	if r.Overlap < leastOverlap {
		fields = append(fields, "overlap_period=7d")
	}
	text := never + " If all clients fetch new keys automatically, this lets them rotate."
	if due := a.aged[name]; due > 0 {
		text += fmt.Sprintf(" %s older than that, and would get a new version within an hour.", console.Subject(due, "key", "is", "are"))
	}
	return Advice{Text: text, Command: a.Commands.Write("roles/"+name, fields...)}
}

// advisedPeriod is the rotation_period that is advised for a role.
const advisedPeriod = 90 * 24 * time.Hour

// leastOverlap is the shortest overlap_period of keys that rotate automatically, in seconds.
const leastOverlap = 300

const (
	// maxBehind is how many changes a running verifier may lag behind.
	maxBehind = 100
	// maxSkew is how far its clock may be off, in seconds.
	maxSkew = 5
	// manyUnknown is how many unknown keys a verifier has to refuse before the mount may be wrong.
	manyUnknown = 10
)

func lagging(ctx context.Context, a *Advisor) ([]Finding, error) {
	all, err := a.Engine.Verifiers(ctx)
	if err != nil {
		return nil, err
	}
	var found []Finding
	add := func(urgency Urgency, id, format string, args ...any) {
		f := Finding{Urgency: urgency, Advice: Advice{Text: fmt.Sprintf(format, args...), Command: a.Commands.Read("verifiers/" + id)}}
		same := slices.IndexFunc(found, func(o Finding) bool { return o.Command == f.Command })
		if same < 0 {
			found = append(found, f)
			return
		}
		// Of two findings with the same command, withoutRepeats would keep only the first.
		found[same].Urgency = min(found[same].Urgency, urgency)
		found[same].Text += " " + f.Text
	}
	bySource := map[string][]engine.Verifier{} // by source and caller, as the engine counts uses
	for _, v := range all {
		switch {
		case !v.Live && !v.Until.IsZero() && !v.Until.After(a.Now()):
			add(Soon, v.ID, "The verifier %s was last heard from %s ago. If it still runs, it has refused every request since %s.", v.Name, a.age(v.Seen), console.Date(v.Until))
		case !v.Live:
			until := ""
			if !v.Until.IsZero() {
				until = fmt.Sprintf(" until %s, and refuses every request after that", console.Date(v.Until))
			}
			add(Soon, v.ID, "The verifier %s was last heard from %s ago: it may still accept what was revoked since%s.", v.Name, a.age(v.Seen), until)
		case v.Behind > maxBehind:
			add(Soon, v.ID, "The verifier %s is %d changes behind.", v.Name, v.Behind)
		}
		if v.Skew > maxSkew || v.Skew < -maxSkew {
			add(Soon, v.ID, "The clock of the verifier %s is off by %.0f s.", v.Name, v.Skew)
		}
		if v.Accepted != nil && *v.Accepted == 0 && v.Unknown != nil && *v.Unknown >= manyUnknown {
			add(Urgent, v.ID, "The verifier %s has accepted no request, and refused %d with keys that %s/ does not have. Check its mount.",
				v.Name, *v.Unknown, a.Commands.Mount)
		}
		if !v.Live {
			continue // it may have ended, and another one has taken its place
		}
		for _, source := range v.Sources {
			source += " " + v.Caller
			bySource[source] = append(bySource[source], v)
		}
	}
	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		if sharing := bySource[source]; len(sharing) > 1 {
			names := make([]string, len(sharing))
			for i, v := range sharing {
				names[i] = v.Name
			}
			source, _, _ = strings.Cut(source, " ")
			add(Someday, sharing[0].ID, "The verifiers %s report their uses under the same source, %s. So a client of one can hide that a client of another still uses an old key. "+
				"Give each its own source.", some(names), engine.ShownSource(source))
		}
	}
	return found, nil
}

func failing(ctx context.Context, a *Advisor) ([]Finding, error) {
	all, err := a.Engine.Webhooks(ctx)
	if err != nil {
		return nil, err
	}
	var found []Finding
	for i := range all {
		if advice, fails := a.failingWebhook(&all[i]); fails {
			found = append(found, Finding{Urgency: Soon, Advice: advice})
		}
	}
	return found, nil
}

// failingWebhook returns why a webhook delivers nothing, and what helps. It returns false if it does.
func (a *Advisor) failingWebhook(h *engine.Webhook) (Advice, bool) {
	test := a.Commands.Write("webhooks/" + h.Name + "/test")
	switch {
	case !h.Enabled && h.DisabledReason != "":
		return Advice{
			Text:    fmt.Sprintf("The webhook %s is disabled: %s. %s.", h.Name, h.DisabledReason, waiting(h.Pending)),
			Command: a.Commands.Write("webhooks/"+h.Name, "enabled=true")}, true
	case h.Enabled && !h.FailingSince.IsZero():
		return Advice{
			Text: fmt.Sprintf("The webhook %s has failed since %s: %s. %s. After the repair, this sends a test message and then the waiting events.",
				h.Name, console.Date(h.FailingSince), whyUndelivered(h), waiting(h.Pending)),
			Command: test}, true
	case h.Enabled && h.Pending > 0 && !hasDelivered(h):
		return Advice{
			Text: fmt.Sprintf("The webhook %s has delivered nothing since the plugin started, and %s: its receiver may be down. "+
				"This sends a test message and then the waiting events.", h.Name, waiting(h.Pending)),
			Command: test}, true
	}
	return Advice{}, false
}

// hasDelivered reports whether one of the last attempts of a webhook has succeeded. The engine
// forgets them when it restarts. Events that had failed before then wait for their next attempt,
// and until that is made nothing else shows that the receiver is down.
func hasDelivered(h *engine.Webhook) bool {
	return slices.ContainsFunc(h.Deliveries, func(d engine.Delivery) bool { return d.Result == "delivered" })
}

func waiting(events int) string { return console.Subject(events, "event", "waits", "wait") }

// undelivered has the most frequent results of failed deliveries in words.
var undelivered = map[string]string{
	"connect": "its receiver cannot be reached", "dns": "the host name of its receiver cannot be resolved", "timeout": "its receiver does not respond in time",
	"tls": "its receiver has no valid certificate, or no TLS", "address": "the address of its receiver is not public",
}

// whyUndelivered says why the last failed delivery of a webhook has failed.
func whyUndelivered(h *engine.Webhook) string {
	for _, d := range h.Deliveries {
		if status, ok := strings.CutPrefix(d.Result, "status "); ok {
			return "its receiver responds with status " + status
		}
		if d.Result != "delivered" {
			return cmp.Or(undelivered[d.Result], "the result is "+d.Result)
		}
	}
	return "its receiver does not accept messages"
}
