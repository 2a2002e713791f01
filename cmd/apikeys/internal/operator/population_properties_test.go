// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice/advicetest"
)

// look is what an operator sees in one hour.
type look struct {
	// findings are those of doctor, but for incidents, which wait for a decision whatever clients do.
	findings []advice.Finding
	rollover reply
	// active is the number of the active version, or 0.
	active int
}

// properties are checked each hour, in this order. Each calls population.fail if it does not hold.
var properties = []func(*population, *look){noFalseCalm, noFalseAlarm, oneTruth, noSecondCode, followAdvice}

func (p *population) check() {
	s, _ := p.session()
	report, err := s.advisor().Examine(p.Context())
	must(p.T, err)
	l := &look{rollover: p.read("rollovers/acme"), active: p.active()}
	l.findings = slices.DeleteFunc(report.Findings, func(f advice.Finding) bool { return f.Incident != "" })
	items := fmt.Sprint("clients ", l.rollover.text("clients"))
	for _, f := range l.findings {
		items += fmt.Sprintf("; urgency %d: %s", f.Urgency, f.Command)
	}
	if len(p.items) == 0 || p.items[len(p.items)-1] != items {
		p.say("doctor: %s", items)
	}
	p.items = append(p.items, items)
	for _, f := range slices.Concat(l.findings, report.Ending) {
		if !advicetest.Allowed(f.Command) {
			p.fail("closed list", "doctor proposes %s", f.Command)
		}
	}
	for _, property := range properties {
		property(p, l)
	}
}

// noFalseCalm: if a customer is refused with an old version, clients is not safe, and the rollover was not
// called completed within the day before.
func noFalseCalm(p *population, l *look) {
	var restorable map[int]bool
	for _, c := range p.customers() {
		if c.holds == l.active || p.now >= c.off || l.rollover.text("clients") != "safe" {
			continue
		}
		if restorable == nil {
			restorable = p.restorable()
		}
		if restorable[c.holds] && !c.accepted[c.holds].IsZero() {
			recently := len(c.refusals[c.holds]) > 0 && time.Since(c.last) < day
			if hidden := p.hiddenBy(c, c.holds); hidden != "" && (!recently || p.firstNewer(c.source, c.holds).After(c.last)) {
				p.unseen[hidden] = true
				continue
			}
			p.fail("no false calm", "clients is safe, and %s holds version %d, which has ended", c.name, c.holds)
		}
	}
	if p.now < historySteps-stepsPerHour {
		return
	}
	events, _ := p.read("history/acme").Data["transitions"].([]any)
	for _, e := range events {
		event, _ := e.(object)
		at, _ := time.Parse(time.RFC3339, reply{Data: event}.text("time"))
		for _, c := range p.customers() {
			version := reply{Data: event}.number("version")
			i := slices.IndexFunc(c.refusals[version], func(r staleUse) bool { return r.at.After(at) && r.at.Sub(at) < day })
			if event["type"] != "rollover.completed" || i < 0 {
				continue
			}
			switch refused := c.refusals[version][i]; {
			case refused.accepted.After(at): // somebody has extended it since
			case c.changes == goesBack || refused.accepted.IsZero():
				p.unseen["completed, and a client puts an old key back, or comes with it for the first time"] = true
			case refused.hidden && (!p.networks || at.Sub(refused.accepted) > day-time.Minute):
				p.unseen["completed, and a client that shares its source has no network, or has not come for a day"] = true
			default:
				p.fail("no false calm", "the rollover from version %d has completed at %s, and %s is refused within a day", version, at, c.name)
			}
		}
	}
}

// restorable returns the versions that have retired and can be restored.
func (p *population) restorable() map[int]bool {
	all := map[int]bool{}
	if k, err := p.engine.Key(p.Context(), "acme"); err == nil {
		for _, v := range k.Versions {
			all[v.Number] = v.State == "retired" && v.Restorable.After(time.Now())
		}
	}
	return all
}

// hiddenBy returns why no engine can know that a client still holds a version, or "".
func (p *population) hiddenBy(c *client, version int) string {
	covered := slices.ContainsFunc(p.clients, func(o *client) bool {
		for number, at := range o.accepted {
			if o.source == c.source && number > version && at.After(c.accepted[version]) {
				return true
			}
		}
		return false
	})
	switch {
	case !covered:
		return ""
	case !p.networks:
		return "two clients behind one source without networks"
	case c.accepted[version].Sub(p.firstNewer(c.source, version)) <= 3*time.Hour+time.Minute:
		return "a client that shares its source, and has not come since that changed, looks like a replaced instance"
	case c.changes == goesBack || c.changes == testsOnce:
		for number, at := range c.accepted {
			if number > version && at.After(c.accepted[version]) {
				return "a client puts an old key back, and does not come again"
			}
			if number > version && c.accepted[version].Sub(at) < time.Minute {
				return "a client that shares its source has used both versions in its last minute"
			}
		}
	}
	return ""
}

// noFalseAlarm: an hour after each customer was accepted with the current version, nothing is urgent, and no
// rollover counts as failed.
func noFalseAlarm(p *population, l *look) {
	if slices.ContainsFunc(p.customers(), func(c *client) bool {
		return c.holds != l.active || c.answer != "VALID" || p.verdict(c.holds, c) != "VALID"
	}) {
		p.wellSince = time.Time{}
		return
	}
	if p.wellSince.IsZero() {
		p.wellSince = time.Now()
	}
	urgent := slices.IndexFunc(l.findings, func(f advice.Finding) bool { return f.Urgency == advice.Urgent })
	switch {
	case time.Since(p.wellSince) <= time.Hour || urgent < 0 && l.rollover.text("health") != "failed":
	case slices.ContainsFunc(p.clients, func(c *client) bool { return c.changes == thief && time.Since(c.last) < day+time.Hour }):
		p.unseen["a thief looks like a client that was left behind"] = true
	case slices.ContainsFunc(p.clients, p.deployedLate):
		p.unseen["a deployment more than three hours after another client of its source has changed"] = true
	case urgent < 0 && slices.ContainsFunc(p.clients, p.refusedBesideAnother):
		p.unseen["a client was refused at a source that it shares: health is failed for a day"] = true
	case urgent >= 0:
		p.fail("no false alarm", "everybody is well, and doctor says: %s", l.findings[urgent].Text)
	default:
		p.fail("no false alarm", "everybody is well, and health is failed")
	}
}

// refusedBesideAnother reports whether a client was refused within a day, after its source had used a newer version.
func (p *population) refusedBesideAnother(c *client) bool {
	for version, all := range c.refusals {
		if last, first := all[len(all)-1].at, p.firstNewer(c.source, version); time.Since(last) < day && !first.IsZero() && first.Before(last) {
			return true
		}
	}
	return false
}

// deployedLate reports whether the last request of a replaced instance came long after its source had begun to change.
func (p *population) deployedLate(c *client) bool {
	for version, at := range c.accepted {
		if first := p.firstNewer(c.source, version); c.changes == byDeploying && version != c.holds && !first.IsZero() && at.Sub(first) > 3*time.Hour {
			return true
		}
	}
	return false
}

// healths has the values of health that each value of clients stands for.
var healths = map[string][]string{"safe": {"on_track"}, "late": {"stalled", "at_risk"}, "missing": {"at_risk", "failed"}, "refused": {"failed"}}

// oneTruth: the API, the metrics, doctor, why and watch say the same. They are compared when doctor says something new.
func oneTruth(p *population, l *look) {
	health, clients := l.rollover.text("health"), l.rollover.text("clients")
	if clients != "" && !slices.Contains(healths[clients], health) {
		p.fail("one truth", "clients is %s, and health is %s", clients, health)
	}
	if n := len(p.items); n > 1 && p.items[n-1] == p.items[n-2] {
		return
	}
	if metrics := string(p.raw(http.MethodGet, "metrics", nil)); health != "" && !strings.Contains(metrics, fmt.Sprintf("health=%q} 1\n", health)) {
		p.fail("one truth", "health is %s, and the metrics say otherwise", health)
	}
	watch := p.typed(watchCommand(), "-once", "acme")
	if health != "" && !strings.Contains(watch, "acme: "+strings.ReplaceAll(health, "_", " ")+",") {
		p.fail("one truth", "health is %s, and watch says %s", health, watch)
	}
	why := p.typed(whyCommand(), "acme")
	for _, command := range slices.Concat(shown(why), shown(watch)) {
		if !advicetest.Allowed(command) {
			p.fail("closed list", "why or watch proposes %s", command)
		}
	}
	for _, f := range l.findings {
		if f.Key == "acme" && f.Urgency == advice.Urgent && !slices.Contains(shown(why), f.Command) {
			p.fail("one truth", "doctor proposes %s, and why says %s", f.Command, why)
		}
	}
}

// noSecondCode: no hand-over is proposed that would make a code of the last day useless.
func noSecondCode(p *population, l *look) {
	for _, f := range l.findings {
		if strings.HasPrefix(f.Command, "apikeys handover") && p.code != "" && time.Since(p.codeTime) < day-time.Minute {
			p.fail("no gift", "doctor proposes a hand-over that makes the code of %s useless", p.codeTime)
		}
	}
}

// followAdvice lets an operator paste what doctor proposes: once, twice, or again a day later.
func followAdvice(p *population, l *look) {
	if !p.follows || len(l.findings) == 0 || p.rng.IntN(4) > 0 {
		return
	}
	command := pick(p, l.findings...).Command
	p.paste(command, true)
	switch p.rng.IntN(3) {
	case 0:
		p.paste(command, false)
	case 1:
		p.after(pick(p, 1, 24*stepsPerHour), func() { p.paste(command, false) })
	}
}

// paste runs a proposed command, and checks that it gives nothing back. If it was proposed just now, it must
// help. An older one may give back what was ended since, but only with a warning.
func (p *population) paste(command string, fresh bool) {
	if command == "apikeys handover acme" && fresh {
		p.handOver()
	}
	for one := range strings.SplitSeq(command, " && ") {
		if !strings.HasPrefix(one, "vault write") {
			continue
		}
		path, body := requestOf(one)
		limits, ends := p.limits(), p.ends()
		answer := p.do(path, body)
		if p.limits() != limits {
			p.fail("no gift", "%s changes what a person has set", one)
		}
		for number, end := range p.ends() {
			if p.taken[number] && end.After(ends[number]) {
				if fresh || len(answer.Warnings) == 0 {
					p.fail("no gift", "%s accepts version %d for longer, which was taken", one, number)
				}
				delete(p.taken, number)
			}
		}
		if fresh && (answer.Errors != nil || strings.HasPrefix(path, "extend/") && !p.ends()[answer.number("version")].After(time.Now().Add(time.Hour))) {
			p.fail("help helps", "%s does not: %v", one, answer.Errors)
		}
	}
}

// limits returns what people have set for the key and its role.
func (p *population) limits() (text string) {
	for _, path := range []string{"keys/acme", "roles/r"} {
		data := p.read(path).Data
		text += fmt.Sprint(data["enabled"], data["scopes"], data["bound_cidrs"], data["expire_time"])
	}
	return text
}

// handOver sends the customer a claim code, which he may use at once or never. It must give him a key that
// works, and that no thief is known to hold.
func (p *population) handOver() {
	sent := p.do("handover/acme", nil)
	if p.code, p.codeTime = sent.text("code"), time.Now(); sent.Errors != nil {
		p.fail("help helps", "there is nothing to hand over: %v", sent.Errors)
	}
	if p.code == "" || p.rng.IntN(3) == 0 {
		return
	}
	got := p.write("claim", object{"code": p.code})
	version := got.number("version")
	p.code, p.tokens[version] = "", got.text("api_key")
	p.say("the customer has claimed version %d", version)
	if p.taken[version] || !p.ends()[version].After(time.Now()) {
		p.fail("help helps", "the hand-over delivers version %d, which has leaked or ended", version)
	}
	for _, c := range p.clients {
		switch {
		case c.changes != thief:
			c.sent = version
		case c.exchanged != version:
		case p.settled && p.networks:
			p.fail("help helps", "the hand-over delivers version %d, which a thief has fetched", version)
		default:
			p.unseen["a thief exchanges a key before its tenth day, or without networks"] = true
		}
	}
}
