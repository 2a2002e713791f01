// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"crypto/rand"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
)

// unknownClaim has the form of a claim code, but nobody has issued it.
var unknownClaim = "claim_20458_" + base64.RawURLEncoding.EncodeToString(make([]byte, 32))

// modelCodes are the cases of claim codes that all plays together must reach.
var modelCodes = []string{
	"a code of a key that is stored", "a code of a key that nobody has seen", "a code that is unknown", "a code that is used before",
	"a code that is past its life", "a code that is of a version that has ended", "a code that is of a deleted key", "a hand-over",
}

// tell copies all events to the webhook's outbox, as happens after each change. After a
// failure it does not wait for the next tick.
func (x *modelMachine) tell(failed bool) {
	x.m.tell()
	for _, name := range slices.Sorted(maps.Keys(x.ref.keys)) {
		k := x.ref.keys[name]
		if k.id == "" {
			k.id = x.m.idOf(name, k.leased)
		}
		if failed {
			if err := x.m.engineNow().keeper.CopyUnqueued(x.Context(), k.id); err != nil {
				x.Fatalf("what is owed of %s cannot be told: %v", name, err)
			}
		}
		x.ref.tell(k)
		x.followFirstUse(name, k)
	}
	x.ref.learnt(failed)
}

// deliver has the webhook deliver its outbox, one message after the other, and processes
// what arrives. Nothing else runs meanwhile, so that an injected fault always hits the same
// operation of storage.
func (x *modelMachine) deliver() {
	e := x.m.engineNow()
	hooks := webhook.New(webhook.Options{
		Hooks: e.store.Webhooks(), Outboxes: e.store.Outboxes(), Claims: e.claims, Clock: x.m.clock, Rand: rand.Reader, Logger: x.m.Logger(), Parallel: 1,
		Resolver: noNames{}, Dial: dialReceiver,
	})
	if err := hooks.Recover(x.Context()); err != nil {
		x.Fatal(err)
	}
	e.hooks, e.outbox.Hooks = hooks, hooks
	crash := x.begin()
	hooks.Start()
	eventually(x, "the outbox empty, or a failure of storage", func() bool { return x.m.nothingPending() || x.faulty.Failed() > 0 })
	hooks.Stop()
	failed := x.end(crash)
	for _, p := range x.inbox.posts()[x.read:] {
		x.read++
		x.arrive(p)
	}
	for _, c := range x.ref.claims {
		if c.message == "" && !c.passed && !failed && x.ref.hook.enabled {
			x.Fatalf("at %s nobody was told that version %d of %s is active", clock.Stamp(x.now()), c.version, c.id)
		}
	}
}

// arrive processes a message. A new code must be valid for its whole life from now on. If a
// message comes again, it must have the same code.
func (x *modelMachine) arrive(p arrival) {
	code, _ := p.data["claim_code"].(string)
	message := p.header.Get("webhook-id")
	var c *refClaim
	for i := range x.ref.claims {
		one := &x.ref.claims[i]
		if p.kind != webhook.EventClaimed || one.id != p.data[fieldKeyID] || one.version != number(x, p.data[fieldVersion]) {
			continue
		}
		if one.message == message || one.message == "" && c == nil {
			c = one
		}
	}
	switch {
	case c == nil && code != "":
		if k := x.ref.byID(text(x, p.data[fieldKeyID])); k != nil || !x.failed { // otherwise the key was made by a request that failed
			x.Fatalf("%s has a code, and the model knows of none: %v", message, p.data)
		}
		return
	case c == nil:
		return
	}
	if c.message = message; c.passed {
		return
	}
	switch {
	case (code != "") != (x.ref.hook.deliver == "claim"):
		x.Fatalf("the webhook delivers %s, and a message is %v", x.ref.hook.deliver, p.data)
	case code == "":
		return
	case c.code != "" && c.code != code, slices.ContainsFunc(x.ref.claims, func(o refClaim) bool { return o.code == code && o.message != message }):
		x.Fatalf("%s has another code than before, or that of another message", message)
	}
	expires, life := moment(x, p.data["claim_expires"]), c.life
	if grant, _ := x.m.engineNow().claims.Peek(x.Context(), code, ""); grant.Expires.Truncate(time.Second).Equal(expires) {
		expires = grant.Expires // the message has whole seconds
	}
	switch whole := x.now().Add(life); {
	case expires.Equal(whole):
	case x.failed && expires.Sub(x.now()) > life/2 && !expires.After(x.latest.Add(life)): // attempts before this one were cut off
	case (c.used || c.unsure != 0) && expires.Truncate(time.Second).Equal(c.expires.Truncate(time.Second)):
		expires = c.expires
	default:
		x.Fatalf("at %s the code of %s is good until %s, the model says %s", clock.Stamp(x.now()), message, clock.Stamp(expires), clock.Stamp(whole))
	}
	c.code, c.expires = x.m.secret(code), expires
}

// redeem presents a claim code, often a new one that was not redeemed yet.
func (x *modelMachine) redeem() {
	var fresh, others []string
	for _, c := range slices.Backward(x.ref.claims) {
		revived := x.now().Before(c.expires) && !x.latest.Before(c.expires) // the clock was set back, and the key in it may be deleted already
		if c.code == "" || c.handed && revived {
			continue
		}
		if c.used {
			others = append(others, c.code)
		} else {
			fresh = append(fresh, c.code)
		}
	}
	if len(fresh) == 0 || rapid.IntRange(0, 3).Draw(x.T, "which") == 2 {
		fresh = append(others, "nonsense", unknownClaim)
	}
	code := rapid.SampledFrom(fresh).Draw(x.T, "code")
	var want int
	var why string
	var k *refKey
	var v *refVersion
	process, faulty := x.process, x.fault != nil
	a := x.attempt("the redemption of a code", func() *answer {
		a := x.m.request(logical.UpdateOperation, claimPattern, object{"code": code})
		if a.status == http.StatusBadRequest && (want == http.StatusAccepted || want == undecided) {
			a.status = http.StatusAccepted
		}
		return a
	}, func(ref *reference) int {
		want, why, k, v = ref.redeem(x.now(), process, code)
		return want
	})
	switch {
	case a.status >= 500:
		if c := x.ref.claim(code); c != nil && c.unsure == 0 {
			c.unsure = process
		}
		if k != nil && v != nil && x.ref.byID(k.id) != nil {
			x.ref.mayHaveHeard(k, v.number, false)
		}
		return
	case a.status != http.StatusOK:
		x.seen.come("a code that is " + why)
		return
	case a.data[fieldKeyID] != k.id || number(x, a.data[fieldVersion]) != v.number || !k.leased && a.data[fieldName] != k.name:
		x.Fatalf("a code of version %d of %s is answered %s", v.number, k.id, a)
	}
	switch {
	case v.readable:
		x.seen.come("a code of a key that is stored")
	case v.token == "":
		x.seen.come("a code of a key that nobody has seen")
	}
	name := k.name
	if k.leased {
		name = k.id
	}
	if faulty { // the client has its key, but the incident may learn of it only with a tick
		x.ref.mayHaveHeard(k, v.number, false)
	} else {
		x.ref.heard(k, v.number, false)
	}
	x.issued(name, v.number, a)
}

// handOver requests two codes that an operator passes on, and redeems both. Only the second
// one works, and gives the offered version, or else the current one.
func (x *modelMachine) handOver() {
	name := x.name()
	if x.fault != nil {
		x.Skip("what storage fails is for the tests of crashes")
	}
	newCode := func() *answer {
		return x.ask(logical.UpdateOperation, "handover/"+name, nil, func(ref *reference) int {
			k := ref.keys[name]
			if k == nil {
				return http.StatusNotFound
			}
			status, _ := k.served(x.now())
			if v := k.in("active"); status != http.StatusOK && v != nil && v.at(k.now(x.now())) == "active" {
				return http.StatusBadRequest
			}
			return status
		})
	}
	former := newCode()
	if former.status != http.StatusOK {
		return
	}
	code, superseded := x.m.secret(text(x, newCode().data["code"])), x.m.secret(text(x, former.data["code"]))
	redeem := func(code string, want int) *answer {
		return x.ask(logical.UpdateOperation, claimPattern, object{"code": code}, func(*reference) int { return want })
	}
	redeem(superseded, http.StatusBadRequest)
	a := redeem(code, http.StatusOK)
	_, v := x.ref.keys[name].served(x.now())
	if offered := x.ref.keys[name].in("pending"); offered.offered() {
		if _, doubtful := x.m.stored(x.ref.keys[name].id).Doubtful(offered.number); !doubtful { // the model knows no networks
			v = offered
		}
	}
	if v == nil || number(x, a.data[fieldVersion]) != v.number {
		x.Fatalf("a hand-over of %s is answered %s", name, a)
	}
	x.ref.heard(x.ref.keys[name], number(x, a.data[fieldVersion]), false)
	x.issued(name, number(x, a.data[fieldVersion]), a)
	x.seen.come("a hand-over")
}

// checkClaims checks that the history has the redemption of each code once, and once that
// it was tried again.
func (x *modelMachine) checkClaims(k *refKey, past []any) {
	for _, c := range x.ref.claims {
		if c.id != k.id || c.code == "" {
			continue
		}
		told := map[any]int{}
		for _, one := range past {
			if transition := aMap(x, one); transition["detail"] == "delivered by webhook claims as message "+c.message {
				told[transition["type"]]++
			}
		}
		known := !x.failed && x.latest.Before(c.expires.Add(7*24*time.Hour)) // after that a code is forgotten
		for event, happened := range map[string]bool{"claim.redeemed": c.used, "claim.reused": c.reused} {
			if n := told[event]; n > 1 || n == 1 && !happened && c.unsure == 0 || n == 0 && happened && known {
				x.Fatalf("at %s %s of %s is told %d times; it was redeemed: %t, and again: %t", clock.Stamp(x.now()), event, c.message, n, c.used, c.reused)
			}
		}
	}
}
