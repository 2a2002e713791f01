// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// The ways in which a client changes to a new key.
const (
	atOnce      = "changes at once"
	whenRefused = "changes when refused"
	never       = "never changes"
	testsOnce   = "tests the new key and goes on with the old one"
	bySDK       = "changes at once and tries its former key at rotate-self"
	byDeploying = "changes by a deployment with new addresses"
	goesBack    = "changes and goes back to an old configuration"
	thief       = "is a thief"
)

// client is a program that uses acme, with the truth about it.
type client struct {
	name, changes, source string
	// network is the third number of its address.
	network int
	// It comes at each step whose remainder by every is phase, until the step off.
	every, phase, off int
	// writes is set if it also asks for a scope that it lacks, and truncates if it also sends a part of its key.
	writes, truncates bool

	// holds is the version that it uses, former the one before, and seen the newest that it has heard of. sent is
	// one that it was handed, and uses from its next visit on.
	holds, former, seen, sent int
	// accepted has when it was last accepted with each version, and first when for the first time.
	accepted, first map[int]time.Time
	// last is when it came last, answer what it was told then, and refusals when its version was refused as retired.
	last     time.Time
	answer   string
	refusals map[int][]staleUse
	// exchanged is the version that a thief has got at rotate-self.
	exchanged int
}

// staleUse is a request with a retired version. accepted is the last one before it that was, and hidden is set if
// the client could not be told from others of its source.
type staleUse struct {
	at, accepted time.Time
	hidden       bool
}

func (p *population) addClient(changes string) *client {
	c := &client{
		name: fmt.Sprint("client ", len(p.clients)), changes: changes, source: pick(p, "eu", "eu", "us", "ap"), network: 10 * len(p.clients),
		every: pick(p, 1, stepsPerHour, stepsPerHour, 24*stepsPerHour, 7*24*stepsPerHour), off: pick(p, historySteps, historySteps, historySteps, p.rng.IntN(historySteps)),
		writes: p.rng.IntN(6) == 0, truncates: p.rng.IntN(8) == 0, holds: 1, seen: 1,
		accepted: map[int]time.Time{}, first: map[int]time.Time{}, refusals: map[int][]staleUse{},
	}
	c.phase = p.rng.IntN(c.every)
	p.clients = append(p.clients, c)
	p.say("%s at %s %s; every %d steps from %d until %d; writes %t, truncates %t", c.name, c.source, changes, c.every, c.phase, c.off, c.writes, c.truncates)
	return c
}

// customers returns the clients that are no thieves.
func (p *population) customers() []*client {
	return slices.DeleteFunc(slices.Clone(p.clients), func(c *client) bool { return c.changes == thief })
}

// populate makes the key and its customers, lets them use it for a while, and plans what operators do.
func (p *population) populate() {
	role := object{
		"overlap_period": pick(p, "1h", "8h", "24h", "36h"), "rotation_period": "365d", "scopes": "read,list", "self_rotation": true,
		"extend_until_drained": p.rng.IntN(6) == 0,
	}
	p.networks, p.settled = p.rng.IntN(4) > 0, p.rng.IntN(2) == 0
	p.say("role %v; networks %t, settled %t", role, p.networks, p.settled)
	p.write("roles/r", role)
	if p.tokens[1] = p.write("keys/acme", object{"role": "r"}).text("api_key"); p.tokens[1] == "" {
		p.Fatal("there is no key")
	}
	for range 1 + p.rng.IntN(3) {
		p.addClient(pick(p, atOnce, whenRefused, never, testsOnce, bySDK, byDeploying, goesBack))
	}
	days := 1
	if p.settled {
		days = 11
	}
	for range days {
		for _, c := range p.clients {
			c.use(p, 1, c.network)
		}
		p.tick()
		time.Sleep(23 * time.Hour)
	}
	p.start = time.Now().Truncate(time.Hour).Add(time.Hour)
	p.after(p.rng.IntN(12*stepsPerHour), p.rotate)
	for range p.rng.IntN(5) {
		deed := pick(p, deeds...)
		p.after(p.rng.IntN(48*stepsPerHour), func() { deed(p) })
	}
}

// current returns the active version, as a client with a Vault token gets it, or 0.
func (p *population) current() int {
	creds := p.read("static-creds/acme")
	if number := creds.number("version"); number > 0 {
		p.tokens[number] = creds.text("api_key")
	}
	return creds.number("version")
}

// active returns the number of the active version, or 0.
func (p *population) active() int { return p.read("keys/acme").number("current_version") }

// request returns the fields of a request from a network.
func (p *population) request(token string, network int) object {
	ask := object{"api_key": token}
	if p.networks {
		ask["source_ip"] = fmt.Sprintf("10.0.%d.7", network)
	}
	return ask
}

// verify returns the answer to a request of c.
func (c *client) verify(p *population, token, scope string, network int) string {
	ask := p.request(token, network)
	if ask["scopes"] = scope; p.divided {
		ask["source"] = c.source + "-2"
		p.send(http.MethodPost, "verify", ask)
	}
	ask["source"] = c.source
	return p.write("verify", ask).text("code")
}

// use sends a request with a version, and notes the answer.
func (c *client) use(p *population, version, network int) {
	answer, now := c.verify(p, p.tokens[version], "read", network), time.Now()
	if answer != c.answer || c.accepted[version].IsZero() && answer == "VALID" {
		p.say("%s is answered %s with version %d", c.name, answer, version)
	}
	c.last, c.answer = now, answer
	switch answer {
	case "VALID":
		if c.accepted[version] = now; c.first[version].IsZero() {
			c.first[version] = now
		}
	case "RETIRED":
		c.refusals[version] = append(c.refusals[version], staleUse{now, c.accepted[version], p.hiddenBy(c, version) != ""})
	}
}

func (c *client) take(version int) {
	if version > 0 && version != c.holds {
		c.former, c.holds = c.holds, version
	}
}

// visit lets a client send its requests, if it is its time.
func (c *client) visit(p *population) {
	if p.now >= c.off || p.now%c.every != c.phase {
		return
	}
	c.take(c.sent)
	c.sent = 0
	if c.changes != never && c.changes != whenRefused && c.changes != thief && p.newest() > c.seen {
		c.hear(p)
	}
	if c.use(p, c.holds, c.network); c.answer != "VALID" && c.changes == whenRefused {
		c.take(p.current())
		c.use(p, c.holds, c.network)
	}
	if c.writes {
		c.verify(p, p.tokens[c.holds], "write", c.network)
	}
	if token := p.tokens[c.holds]; c.truncates {
		c.verify(p, token[:len(token)-3], "read", c.network)
	}
	if (c.changes == bySDK || p.visits) && c.former > 0 && p.now%stepsPerHour == c.phase%stepsPerHour && p.verdict(c.former, c) != "VALID" {
		p.send(http.MethodPost, "rotate-self", p.request(p.tokens[c.former], c.network))
		p.send(http.MethodPost, "lookup-self", p.request(p.tokens[c.former], c.network))
	}
}

// hear lets a client learn of a new version.
func (c *client) hear(p *population) {
	fresh, old, network := p.current(), c.holds, c.network
	if c.seen = max(c.seen, fresh); fresh == 0 || fresh == old {
		return
	}
	switch c.changes {
	case testsOnce:
		c.use(p, fresh, network)
		return
	case byDeploying:
		c.network++
		c.use(p, fresh, c.network)
		c.use(p, old, network) // the instance that is replaced last
	case goesBack:
		p.after(1+p.rng.IntN(30*stepsPerHour), func() { c.sent = old })
	}
	c.take(fresh)
}

// newest returns the highest version that is known.
func (p *population) newest() (number int) {
	for n := range p.tokens {
		number = max(number, n)
	}
	return number
}

// verdict returns what a request of a client with a version would be answered. It is no use.
func (p *population) verdict(version int, c *client) string {
	return p.send(http.MethodPost, "identify", p.request(p.tokens[version], c.network)).text("code")
}

// deeds are what operators and thieves do.
var deeds = []func(*population){
	(*population).rotate, (*population).rotate, (*population).restart, (*population).steal, (*population).steal, (*population).report, (*population).report,
	func(p *population) { p.end("rotate/acme", object{"overlap_period": 0}) },
	func(p *population) { p.end("retire/acme", object{"force": true}) },
	func(p *population) { p.end("retire/acme", object{"force": true, "reason": "an audit"}) },
	(*population).retire,
	func(p *population) { p.limit("keys/acme", "enabled", false, true) },
	func(p *population) { p.limit("roles/r", "enabled", false, true) },
	func(p *population) { p.limit("roles/r", "scopes", "list", "read,list") },
	func(p *population) { p.limit("keys/acme", "bound_cidrs", "10.0.0.0/21", "") },
	func(p *population) {
		p.limit("keys/acme", "expire_time", time.Now().Add(time.Hour).UTC().Format(time.RFC3339), "2030-01-01T00:00:00Z")
	},
	func(p *population) {
		if p.rng.IntN(3) == 0 {
			p.say("the key is deleted: %v", p.send(http.MethodDelete, "keys/acme", nil).Errors)
		}
	},
}

// do sends the request of an operator.
func (p *population) do(path string, body object) reply {
	answer := p.write(path, body)
	p.say("%s %v: %v %v", path, body, answer.Errors, answer.Warnings)
	if token := answer.text("api_key"); token != "" {
		p.tokens[answer.number("version")] = token
	}
	return answer
}

func (p *population) rotate() { p.do("rotate/acme", nil) }

// end sends a request that ends versions on purpose.
func (p *population) end(path string, body object) {
	before := p.ends()
	p.do(path, body)
	for number, end := range p.ends() {
		if before[number].After(time.Now()) && !end.After(time.Now()) {
			p.taken[number] = true
		}
	}
}

// retire ends an old version if the engine says that nobody needs it.
func (p *population) retire() {
	before := p.read("rollovers/acme")
	if answer := p.do("retire/acme", nil); answer.Errors == nil && before.text("clients") == "late" && before.number("help_version") == answer.number("version") {
		if p.usedBoth(answer.number("version")) {
			p.unseen["retire counts a source as moved once it has used the new version"] = true
			return
		}
		p.fail("one truth", "retire says that nobody needs a version whose clients are late")
	}
}

// limit sets a field that refuses clients, and perhaps sets it back later.
func (p *population) limit(path, field string, narrow, wide any) {
	if p.read(path).Data == nil {
		return
	}
	p.do(path, object{field: narrow})
	if later := 1 + p.rng.IntN(12*stepsPerHour); p.rng.IntN(2) == 0 {
		p.after(later, func() { p.do(path, object{field: wide}) })
	}
}

// steal gives a thief an old key or the current one, which he may exchange. The leak may be found later.
func (p *population) steal() {
	c := p.addClient(thief)
	c.every, c.phase, c.holds = min(c.every, stepsPerHour), 0, pick(p, p.newest(), p.clients[0].holds)
	stolen := c.holds
	if p.rng.IntN(2) == 0 {
		ask := object{"api_key": p.tokens[c.holds], "source_ip": fmt.Sprintf("10.0.%d.7", c.network)}
		if got := p.write("rotate-self", ask); got.Errors == nil {
			c.holds, c.exchanged = got.number("version"), got.number("version")
			if p.tokens[c.holds] != "" { // it is the version that others have got, too
				c.exchanged = 0
			}
			p.tokens[c.holds] = got.text("api_key")
		}
	}
	p.say("%s has stolen version %d, and holds %d", c.name, stolen, c.holds)
	if later := 1 + p.rng.IntN(24*stepsPerHour); p.rng.IntN(2) == 0 {
		p.after(later, func() { p.leak(stolen) })
	}
}

func (p *population) report() { p.leak(pick(p, 0, 0, p.clients[0].holds, p.newest())) }

// leak opens an incident about a version, or about the key by its name if version is 0.
func (p *population) leak(version int) {
	body := object{"mode": pick(p, "replace", "replace", "rotate", "end", "decide"), "tokens": p.tokens[version]}
	if body["mode"] == "rotate" {
		body["overlap_period"] = "6h"
	}
	if version == 0 {
		delete(body, "tokens")
		body["keys"] = "acme"
		for number, end := range p.ends() {
			if end.After(time.Now()) {
				version = max(version, number)
			}
		}
	}
	before := p.active()
	answer := p.write(fmt.Sprintf("incidents/leak-%d-%d", p.now, len(p.taken)), body)
	p.say("an incident with mode %s, by name %t, up to version %d: %v", body["mode"], body["keys"] != nil, version, answer.Errors)
	if answer.Errors != nil {
		return
	}
	active := p.active()
	if active != before { // a leak of the active version makes its link void
		p.code = ""
	}
	for number := 1; number <= version; number++ {
		p.taken[number] = p.taken[number] || number == version || number != active
	}
	p.current()
}

// ends returns until when each version is accepted by its own state, in a hundred years if it has no end.
func (p *population) ends() map[int]time.Time {
	all := map[int]time.Time{}
	k, err := p.engine.Key(p.Context(), "acme")
	if err != nil {
		return all
	}
	for _, v := range k.Versions {
		switch {
		case !slices.Contains([]string{"pending", "active", "retiring"}, v.State):
			all[v.Number] = time.Time{}
		case v.Until.IsZero():
			all[v.Number] = p.start.AddDate(100, 0, 0)
		default:
			all[v.Number] = v.Until
		}
	}
	return all
}

// usedBoth reports whether a source was accepted with a version, and with a newer one.
func (p *population) usedBoth(version int) bool {
	return slices.ContainsFunc(p.clients, func(c *client) bool {
		return !c.accepted[version].IsZero() && !p.firstNewer(c.source, version).IsZero()
	})
}

// firstNewer returns when a source was first accepted with a newer version than this, zero if it never was.
func (p *population) firstNewer(source string, version int) (first time.Time) {
	for _, c := range p.clients {
		for number, at := range c.first {
			if c.source == source && number > version && (first.IsZero() || at.Before(first)) {
				first = at
			}
		}
	}
	return first
}
