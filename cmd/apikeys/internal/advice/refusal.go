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

// recent is how long after a refusal the client may still need help.
const recent = 24 * time.Hour

// onlyTheID is the text about an API key that has only the id of a key.
const onlyTheID = "An API key has the id of %s and none of its secrets: it is mistyped, cut off or forged, or its version was lost when a snapshot was restored."

// Explain returns the reasons why a key is refused now, why its client was refused lately although the
// key is accepted, or why it will be. If a webhook has not delivered the code for a new version, it also
// says what helps with that. r is the rollover of the key, or nil if none is under way.
func (a *Advisor) Explain(ctx context.Context, id *engine.Identity, k *engine.KeyDetail, r *engine.Rollover) []Advice {
	all := a.explain(id, k, r)
	if id.ClaimWebhook == "" {
		return all
	}
	if h, err := a.Engine.Webhook(ctx, id.ClaimWebhook); err == nil {
		if stuck, fails := a.failingWebhook(h); fails {
			stuck.Text = fmt.Sprintf("Its client did not get the claim code for version %d. ", id.Current) + stuck.Text
			all = append(all, stuck)
		}
	}
	return all
}

func (a *Advisor) explain(id *engine.Identity, k *engine.KeyDetail, r *engine.Rollover) []Advice {
	if id.Help != "" && id.Help != engine.NoHelp {
		all := []Advice{a.refused(k, id.Code, id.Refusal())}
		if r != nil && r.Cause == engine.CauseDoubtful && id.Cause != r.Cause {
			f, _ := a.Rollover(k.Name, r)
			all = append(all, f.Advice)
		}
		return all
	}
	var found []Finding
	var last time.Time
	old := 0 // the version with which a client was refused that has changed since
	for _, code := range codesByTime(id.Refusals) {
		one := id.Refusals[code]
		if a.Now().Sub(one.Last) >= recent {
			continue
		}
		if last.IsZero() {
			last = one.Last
		}
		if one.Help == "" && id.Help == "" {
			return []Advice{{Text: fmt.Sprintf("%s was refused with %s.%s %s", k.Name, code, happened(&one), unknownHelp)}}
		}
		if one.Standing == nil || !*one.Standing {
			if one.Version > 0 && one.Version != id.Current && old == 0 {
				old = one.Version
			}
			continue
		}
		next := Finding{Advice: a.refused(k, code, one), Urgency: urgencyOf(&one.Remedy)}
		same := slices.IndexFunc(found, func(said Finding) bool { return said.Command == next.Command })
		if same < 0 {
			found = append(found, next)
		} else if code == "COMPROMISED" { // the same helps both, but somebody must hear that a leaked key is in use
			found[same] = next
		}
	}
	later := Finding{Urgency: urgencyOf(&id.Remedy)}
	if r != nil {
		later, _ = a.Rollover(k.Name, r)
	}
	if later.Text == "" && id.Cause == engine.CauseDoubtful {
		later.Advice = Advice{Text: k.Name + " is accepted." + gives(&id.Remedy), Command: a.Commands.remedy(k.Name, 0, &id.Remedy)}
	}
	if later.Text != "" && !slices.ContainsFunc(found, func(said Finding) bool { return said.Command == later.Command }) {
		found = append(found, later)
	}
	if len(found) == 0 {
		return []Advice{{Text: a.accepted(id, last, old)}}
	}
	slices.SortStableFunc(found, func(x, y Finding) int { return cmp.Compare(x.Urgency, y.Urgency) })
	all := make([]Advice, len(found))
	for i := range found {
		all[i] = found[i].Advice
	}
	return all
}

// accepted says that a key is accepted, and what is known of refusals in the last day. last is the time
// of the last one, or zero if none is known. old is the version of a client that has changed since, or 0:
// a second client of the same source would look the same.
func (a *Advisor) accepted(id *engine.Identity, last time.Time, old int) string {
	text := fmt.Sprintf("%s is accepted with version %d", id.Name, id.Current)
	switch {
	case id.Code == "MALFORMED" || id.Code == "NOT_FOUND":
		return fmt.Sprintf(onlyTheID, id.Name)
	case id.Code != "VALID" && id.Code != "FORBIDDEN_SOURCE": // only an old engine says this without what helps
		return fmt.Sprintf("%s is refused with %s. %s", id.Name, id.Code, unknownHelp)
	case id.Code != "VALID":
		text += " from the addresses to which it is bound"
	}
	switch {
	case old > 0:
		return text + fmt.Sprintf(". It was refused last at %s. If several clients use it, another one may still have version %d and be refused.", console.Date(last), old)
	case !last.IsZero():
		return text + ". It was refused last at " + console.Date(last) + "."
	case id.Since.IsZero():
		return text + ". No refusal is known."
	case a.Now().Sub(id.Since) < recent:
		return text + ", and no refusal is known since " + console.Date(id.Since) + ", when the plugin started."
	}
	return text + ", and was not refused within a day."
}

// Overlap says until when an old version of a key is accepted: the one that id is about, or else the
// first to end. Its clients may be well now, and refused then. It returns false if no old version is
// accepted.
func (a *Advisor) Overlap(id *engine.Identity, k *engine.KeyDetail) (Advice, bool) {
	var first *engine.Version
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.State != "retiring" || !v.Until.After(a.Now()) {
			continue
		}
		if first == nil || v.Number == id.Version || first.Number != id.Version && v.Until.Before(first.Until) {
			first = v
		}
	}
	if first == nil {
		return Advice{}, false
	}
	return Advice{Text: fmt.Sprintf("Its version %d is accepted until %s. This shows which clients still use it.", first.Number, console.Date(first.Until)),
		Command: a.Commands.Apikeys("watch", k.Name)}, true
}

// codesByTime returns the codes of refusals, the latest first.
func codesByTime(refusals map[string]engine.Refusal) []string {
	return slices.SortedFunc(maps.Keys(refusals), func(a, b string) int {
		return cmp.Or(refusals[b].Last.Compare(refusals[a].Last), strings.Compare(a, b))
	})
}

// refused returns why a client of a key is refused, and what helps.
func (a *Advisor) refused(k *engine.KeyDetail, code string, r engine.Refusal) Advice {
	if r.Help == "" {
		return Advice{Text: fmt.Sprintf("%s is refused with %s.%s %s", k.Name, code, happened(&r), unknownHelp)}
	}
	text := a.cause(k, code, &r)
	if r.Incident != "" && code != "COMPROMISED" { // with that code, the engine has ended the version because of the leak
		text += fmt.Sprintf(" It or a newer version is reported as leaked (incident %s).", r.Incident)
	}
	text += happened(&r)
	if r.Unsure {
		text += " Other clients are accepted from the same source, so this one may have switched already."
	}
	command := a.Commands.remedy(k.Name, r.Version, &r.Remedy)
	switch {
	case r.Help == engine.Enable && k.Enabled, r.Help == engine.Allow && slices.Equal(r.By, []string{engine.ByRole}):
		command = a.Commands.Read("roles/" + k.Role)
	case r.Help == engine.Extend && r.Attention == "" && r.Decision.By != "":
		return Advice{Text: text + unchecked, Command: a.Commands.Read("history/" + k.Name)}
	case r.Help == engine.Rotate && r.Cause == "" && code != "EXPIRED": // an older engine does not say that a person has left the key without a version
		return Advice{Text: text + " The key has no current version. This shows its history.", Command: a.Commands.Read("history/" + k.Name)}
	}
	return Advice{Text: text + gives(&r.Remedy), Command: command}
}

// cause says what a code means for a key, and which person has caused it.
func (a *Advisor) cause(k *engine.KeyDetail, code string, r *engine.Refusal) string {
	who := by(&r.Decision)
	switch code {
	case "DISABLED":
		switch {
		case k.Enabled:
			return fmt.Sprintf("%s is refused because its role %s has enabled=false%s, like all keys of the role.", k.Name, k.Role, who)
		case slices.Contains(r.By, engine.ByRole):
			ofRole := r.OfRole()
			return fmt.Sprintf("%s is refused because it has enabled=false%s, and so has its role %s%s.", k.Name, who, k.Role, by(&ofRole))
		}
		return fmt.Sprintf("%s is refused because it has enabled=false%s.", k.Name, who)
	case "EXPIRED", "RETIRED":
		if r.Help == engine.Prolong {
			return fmt.Sprintf("%s is refused because its expire_time was %s%s.", k.Name, console.Date(k.Expires), who)
		}
		return fmt.Sprintf("A client of %s still uses version %d, which has ended%s%s.", k.Name, r.Version, endOf(k, r.Version), who)
	case "REVOKED":
		return fmt.Sprintf("A client of %s still uses version %d, which was revoked%s.", k.Name, r.Version, who)
	case "COMPROMISED":
		if r.Help == engine.Investigate {
			return fmt.Sprintf("Requests still use version %d of %s, which was ended because it has leaked%s. No client is known to be cut off, so a third party may have it.",
				r.Version, k.Name, who)
		}
		return fmt.Sprintf("Requests still use version %d of %s, which was ended because it has leaked%s: those of a third party, or of the client.", r.Version, k.Name, who)
	case "FORBIDDEN_SOURCE":
		if r.SourceIP == "" {
			return fmt.Sprintf("%s is refused for an address outside the bound_cidrs of %s%s. The access log of its gateway has the address; "+
				"an API server must send it to Vault as source_ip.", k.Name, limiters(k, r), who)
		}
		return fmt.Sprintf("%s is refused from %s, which is outside the bound_cidrs of %s%s.", k.Name, r.SourceIP, limiters(k, r), who)
	case "INSUFFICIENT_SCOPE":
		if !slices.Contains(r.By, engine.ByVersion) {
			return fmt.Sprintf("%s is refused for requests that need %s, which is not among the scopes of %s%s.", k.Name,
				cmp.Or(strings.Join(r.Scopes, ", "), "a scope that the response to its client names"), limiters(k, r), who)
		}
		return fmt.Sprintf("A client of %s still uses version %d, which has fewer scopes since its overlap ended.", k.Name, r.Version)
	case "NOT_FOUND", "MALFORMED":
		return fmt.Sprintf(onlyTheID, k.Name)
	}
	return fmt.Sprintf("%s was refused, and the verifier did not report why.", k.Name)
}

// endOf returns when a version has ended, as a part of a sentence.
func endOf(k *engine.KeyDetail, version int) string {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.Number == version && !v.Ended.IsZero() {
			return fmt.Sprintf(" at %s; the current one is %d", console.Date(v.Ended), k.Current)
		}
	}
	return ""
}

// happened returns a text about how often a client was refused, and about the last time: from
// where, and when.
func happened(r *engine.Refusal) string {
	if r.Count == 0 {
		return ""
	}
	from := r.From()
	if from != "" {
		from = " from " + from
	}
	if r.Count == 1 {
		return fmt.Sprintf(" It was refused once%s, at %s.", from, console.Date(r.Last))
	}
	return fmt.Sprintf(" It was refused %d times, last%s at %s.", r.Count, from, console.Date(r.Last))
}

// limiters names what refuses a client: its key, its role, or both.
func limiters(k *engine.KeyDetail, r *engine.Refusal) string {
	switch key, role := slices.Contains(r.By, engine.ByKey), slices.Contains(r.By, engine.ByRole); {
	case key && role:
		return "the key and its role " + k.Role
	case key:
		return "the key"
	case role:
		return "its role " + k.Role
	}
	return "the key or its role " + k.Role
}
