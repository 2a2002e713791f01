// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

const (
	cutImport = "imported-elsewhere-0123456789"
	cutOther  = "imported-by-another-0123456789"
)

// post returns a write to a route.
func post(path string, data object) func(*cutWorld) int {
	return func(w *cutWorld) int { return w.request(logical.UpdateOperation, path, data).status }
}

// posts returns an operation that does all of these until one fails.
func posts(all ...func(*cutWorld) int) func(*cutWorld) int {
	return func(w *cutWorld) (status int) {
		for _, do := range all {
			if status = do(w); status >= 300 {
				return status
			}
		}
		return status
	}
}

func erase(path string) func(*cutWorld) int {
	return func(w *cutWorld) int { return w.request(logical.DeleteOperation, path, nil).status }
}

// ticked returns the periodic work at the time d after the epoch.
func ticked(d time.Duration) func(*cutWorld) int {
	return func(w *cutWorld) int {
		if left := epoch.Add(d).Sub(w.clock.Now()); left > 0 {
			w.clock.Advance(left)
		}
		return w.oneTick()
	}
}

func minutes(n int) time.Duration { return time.Duration(n) * time.Minute }

// acme sets up the key "acme" of role r. It is rotated once with each of these fields, ten
// minutes apart.
func acme(rotations ...object) func(*cutWorld) {
	return func(w *cutWorld) {
		w.role(object{"overlap_period": "1h", "rollback_window": "4h", "max_overlap_period": "12h", "scopes": []any{"a", "b"}})
		w.key("acme", nil)
		for _, fields := range rotations {
			w.pass(minutes(10))
			w.rotate("acme", fields)
		}
		w.pass(minutes(10))
	}
}

// automatic sets up a key that rotates every day.
func automatic(fields object) func(*cutWorld) {
	return func(w *cutWorld) {
		role := object{"overlap_period": "1h", "rotation_period": "24h", "rollback_window": "2h"}
		maps.Copy(role, fields)
		w.role(role)
		w.key("acme", nil)
	}
}

func then(all ...func(*cutWorld)) func(*cutWorld) {
	return func(w *cutWorld) {
		for _, do := range all {
			do(w)
		}
	}
}

// must sets up a world by an operation, which has to succeed.
func must(do func(*cutWorld) int) func(*cutWorld) {
	return func(w *cutWorld) {
		w.t.Helper()
		if status := do(w); status >= 300 {
			w.t.Fatalf("what a scenario begins with is answered %d", status)
		}
	}
}

func leasedKey(w *cutWorld) {
	acme()(w)
	w.role(object{"ttl": "1h", "max_ttl": "6h"})
	_, w.leasedID, w.lease = w.mount.lease()
}

// endedLeases sets up the role "empty" with two leased keys, of which one was revoked and
// one has run out.
func endedLeases(w *cutWorld) {
	acme()(w)
	w.write("roles/empty", object{"ttl": "1h", "max_ttl": "2h"})
	_, _, lease := w.leased(w.request(logical.ReadOperation, "creds/empty", nil))
	_, _, _ = w.leased(w.request(logical.ReadOperation, "creds/empty", nil))
	must(func(w *cutWorld) int { return w.endLease(lease).status })(w)
	must(ticked(minutes(75)))(w)
}

// offered stores a claim on version 1 of a key, with the code keptCode. If presented is not
// "", the claim is the only place that has the key.
func offered(w *cutWorld, name, presented string) {
	claim := object{"key_id": w.keyID(name), "version": 1, "hook": "log", "event_id": w.keyID(name) + ".1"}
	if presented != "" {
		sealed, err := w.engineNow().store.Seal(w.keyID(name), 1, presented)
		if err != nil {
			w.t.Fatal(err)
		}
		claim["sealed"] = sealed
	}
	w.putClaim(claim)
}

// handedOver sets up a key that is stored only in a claim.
func handedOver(w *cutWorld) {
	acme()(w)
	w.write("roles/new", object{"retrievable": false})
	offered(w, "new", text(w.t, w.write("keys/new", object{fieldRole: "new"})[fieldAPIKey]))
}

// redeemed checks that the history of a key has the redemption of a claim once.
func redeemed(name string) func(w *cutWorld) {
	return func(w *cutWorld) {
		if n := w.tells(name, keyring.EventClaimRedeemed); n != 1 {
			w.t.Errorf("that the claim was redeemed is told %d times", n)
		}
	}
}

// knowsVerifier checks that the next process knows the verifier. Otherwise versions that it
// may have seen in use would count as drained.
func knowsVerifier(w *cutWorld) {
	known := w.another().engineNow().uses.Reports.Verifiers(w.clock.Now())
	if !slices.ContainsFunc(known, func(v verifiers.Verifier) bool { return v.Name == "edge" }) {
		w.t.Error("a verifier that was heard from is not known after a restart")
	}
}

// knowsUnnamed checks the same for a verifier that has asked without a name.
func knowsUnnamed(w *cutWorld) {
	reports := object{}
	w.entry("reports", &reports)
	if reports["unnamed"] == nil {
		w.t.Error("that somebody asked without a name is not known after a restart")
	}
}

// several sets up three keys of one role.
func several(w *cutWorld) {
	acme()(w)
	for i := range 2 {
		w.key(fmt.Sprintf("more-%d", i), nil)
	}
}

// cuts returns the operations of all routes that write, and what the engine does by itself.
func cuts() map[string]cut {
	verifyAll := func(w *cutWorld) int {
		status := 0
		for i, presented := range w.tokens {
			a := w.request(logical.UpdateOperation, "verify", object{fieldAPIKey: presented, fieldSource: fmt.Sprintf("s%d", i%2)})
			if status = a.status; status >= 300 {
				return status
			}
		}
		return status
	}
	report := func(w *cutWorld) int {
		return post("usage", object{"verifier": "edge", "boot": "b", "sequence": 1, "reported_through": clock.Stamp(epoch), "entries": []any{
			object{fieldKeyID: w.acmeID, fieldVersion: 1, fieldSource: "eu", "count": 5}}})(w)
	}
	renew := func(w *cutWorld) int { return w.renew(w.lease, 2*time.Hour).status }
	end := func(w *cutWorld) int { return w.endLease(w.lease).status }
	rotateLease := func(w *cutWorld) int { return post("rotate-leased/"+w.leasedID, object{"overlap_period": "10m"})(w) }
	creds := func(w *cutWorld) int { return w.request(logical.ReadOperation, "creds/r", nil).status }
	rollovers := func(w *cutWorld) int { return w.request(logical.ListOperation, "rollovers/", nil).status % 404 }
	sweep := func(w *cutWorld) int {
		w.clock.Advance(minutes(65))
		return post("sweep", nil)(w)
	}
	imported := then(acme(), must(post("keys/brought", object{fieldRole: "r", fieldImportKey: cutImport})))
	emptyRole := then(acme(), must(post("roles/empty", nil)), must(post("roles/empty/rotate", nil)))
	claim := post("claim", object{"code": keptCode})
	heard := func(w *cutWorld) int {
		return w.request(logical.ReadOperation, "sync", object{"verifier": "edge", "boot": "b"}).status
	}
	lookedUp := func(w *cutWorld) int { return post("lookup", object{"key_ids": []any{w.acmeID}})(w) }
	heardUnnamed := func(w *cutWorld) int {
		at := w.request(logical.ReadOperation, "sync", nil).data
		return w.request(logical.ReadOperation, "sync", object{fieldEpoch: at[fieldEpoch], fieldSeq: at[fieldSeq]}).status
	}
	// The holder of the first key of "acme" replaces it.
	exchange := func(w *cutWorld) int {
		return post(rotateSelfPattern, object{fieldAPIKey: w.firstKey})(w)
	}
	selfRotating := then(acme(), must(post("roles/r", object{"self_rotation": true})), func(w *cutWorld) {
		w.firstKey = text(w.t, w.read("static-creds/acme")[fieldAPIKey])
	})
	// Nobody listens at this address, and the webhook gets no events.
	testable := then(acme(), must(post("webhooks/new", object{"url": "http://127.0.0.1:1/", "allow_private": true, "events": []any{"incident.*"}})))
	all := map[string]cut{
		"create":                     {prepare: acme(), do: post("keys/new", object{fieldRole: "r", fieldScopes: []any{"a"}})},
		"create disabled":            {prepare: acme(), do: post("keys/new", object{fieldRole: "r", fieldEnabled: false})},
		"import":                     {prepare: acme(), do: post("keys/new", object{fieldRole: "r", fieldImportKey: cutImport})},
		"import a digest":            {prepare: imported, do: post("keys/new", object{fieldRole: "r", fieldImportSHA256: strings.Repeat("a1", 32)})},
		"import a batch":             {prepare: imported, do: post("import", object{"batch_input": []any{object{fieldName: "b1", fieldRole: "r", fieldImportKey: cutOther}, object{fieldName: "acme", fieldRole: "r", fieldImportKey: cutOther + "x"}, object{fieldName: "b2", fieldRole: "r", fieldImportSHA256: strings.Repeat("b2", 32)}}})},
		"import another beside it":   {prepare: acme(), do: post("keys/new", object{fieldRole: "r", fieldImportKey: cutImport, fieldImportPrevious: cutOther})},
		"rotate what came along":     {prepare: then(acme(), must(post("keys/brought", object{fieldRole: "r", fieldImportKey: cutImport, fieldImportPrevious: cutOther}))), do: post("rotate/brought", object{"request_id": "once"})},
		"end a key":                  {prepare: acme(nil), do: post("keys/acme", object{fieldExpireTime: "2026-01-05T00:15:00Z"}), ends: true},
		"a tick tells of an end":     {prepare: then(acme(nil), must(post("keys/acme", object{fieldExpireTime: "2026-01-05T00:30:00Z"}))), do: ticked(minutes(31)), ends: true},
		"open a key with an overdue": {prepare: then(automatic(nil), must(post("keys/acme", object{fieldExpireTime: "2026-01-05T01:00:00Z"})), must(ticked(30*time.Hour))), do: post("keys/acme", object{fieldExpireTime: ""}), revives: true},
		"disable a role":             {prepare: acme(nil), do: post("roles/r", object{fieldEnabled: false}), ends: true},
		"enable a role":              {prepare: then(automatic(nil), must(post("roles/r", object{fieldEnabled: false})), must(ticked(30*time.Hour))), do: post("roles/r", object{fieldEnabled: true}), revives: true},
		"change":                     {prepare: acme(), do: post("keys/acme", object{fieldScopes: []any{"a"}, fieldMetadata: object{"n": "v"}})},
		"disable":                    {prepare: acme(nil), do: post("keys/acme", object{fieldEnabled: false}), ends: true},
		"enable with one overdue":    {prepare: then(automatic(nil), must(post("keys/acme", object{fieldEnabled: false})), must(ticked(30*time.Hour))), do: post("keys/acme", object{fieldEnabled: true}), revives: true},
		"rotate":                     {prepare: acme(), do: post("rotate/acme", object{"request_id": "once"})},
		"rotate again":               {prepare: acme(nil), do: post("rotate/acme", nil)},
		"rotate into a full space":   {prepare: acme(nil, nil), do: post("rotate/acme", object{"force": true, "request_id": "once"})},
		"rotate with a delay":        {prepare: acme(), do: post("rotate/acme", object{"activation_delay": "30m", "request_id": "once"})},
		"cut over":                   {prepare: acme(), do: post("rotate/acme", object{"overlap_period": 0, "request_id": "once"})},
		"cut over from several":      {prepare: acme(nil, nil), do: post("rotate/acme", object{"overlap_period": 0, "request_id": "once"})},
		"rotate an import":           {prepare: imported, do: post("rotate/brought", object{"request_id": "once"})},
		"narrow the former":          {prepare: acme(), do: post("rotate/acme", object{"overlap_scopes": []any{"a"}, "request_id": "once"})},
		"exchange":                   {prepare: selfRotating, do: exchange},
		"use what was exchanged":     {prepare: then(selfRotating, must(exchange)), do: posts(verifyAll, ticked(minutes(12))), mayWait: true},
		"exchange an old key":        {prepare: then(selfRotating, must(post("rotate/acme", nil))), do: exchange},
		"rotate after an exchange":   {prepare: then(selfRotating, must(exchange)), do: post("rotate/acme", object{"request_id": "once"})},
		"compromise what was got":    {prepare: then(selfRotating, must(exchange)), do: post("revoke/acme", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})},
		"promote":                    {prepare: acme(object{"activation_delay": "2h"}), do: post("promote/acme", nil)},
		"roll back":                  {prepare: acme(nil), do: post("rollback/acme", object{fieldVersion: 1})},
		"roll back to a retired":     {prepare: then(acme(nil), must(ticked(minutes(100)))), do: post("rollback/acme", object{fieldVersion: 1})},
		"roll back for good":         {prepare: acme(nil), do: post("rollback/acme", object{fieldVersion: 1, fieldRevokeNewer: true})},
		"extend":                     {prepare: acme(nil), do: post("extend/acme", object{fieldVersion: 1, fieldOverlapPeriod: "3h"})},
		"extend what is retired":     {prepare: then(acme(nil), must(ticked(minutes(100)))), do: post("extend/acme", object{fieldVersion: 1, fieldOverlapPeriod: "3h"})},
		"retire":                     {prepare: acme(nil), do: post("retire/acme", object{fieldForce: true})},
		"revoke":                     {prepare: acme(nil), do: post("revoke/acme", object{fieldVersion: 1})},
		"compromise":                 {prepare: acme(nil), do: post("revoke/acme", object{fieldVersion: 2, fieldCompromised: true, fieldRotate: true})},
		"compromise all":             {prepare: acme(nil, nil), do: post("revoke/acme", object{fieldAll: true, fieldCompromised: true, fieldRotate: true})},
		"revoke all":                 {prepare: acme(nil), do: post("revoke/acme", object{fieldAll: true, fieldForce: true}), ends: true},
		"revive":                     {prepare: then(acme(), must(post("revoke/acme", object{fieldAll: true, fieldForce: true}))), do: post("rotate/acme", object{"request_id": "once"}), revives: true},
		"delete":                     {prepare: acme(nil), do: erase("keys/acme"), ends: true},
		"delete an import":           {prepare: imported, do: erase("keys/brought")},
		"delete what leaked":         {prepare: then(acme(nil), must(post("revoke/acme", object{fieldVersion: 1, fieldCompromised: true}))), do: erase("keys/acme"), ends: true},
		"confirm":                    {prepare: acme(nil), do: post("confirm/acme", object{fieldVersion: 2, fieldInstance: "eu-1"})},
		"read creds":                 {prepare: acme(), do: creds, later: 26 * time.Hour},
		"renew":                      {prepare: leasedKey, do: renew, later: 28 * time.Hour},
		"end a lease":                {prepare: leasedKey, do: end, later: 26 * time.Hour},
		"rotate a lease":             {prepare: leasedKey, do: rotateLease, later: 28 * time.Hour},
		"a tick ends a lease":        {prepare: leasedKey, do: ticked(minutes(75)), later: 26 * time.Hour},
		"a tick forgets a lease":     {prepare: then(leasedKey, must(ticked(minutes(75)))), do: ticked(26 * time.Hour), later: 26 * time.Hour},
		"make a role":                {prepare: acme(), do: post("roles/new", object{"overlap_period": "2h"})},
		"change a schedule":          {prepare: automatic(nil), do: posts(post("roles/r", object{"rotation_period": "12h"}), ticked(minutes(1))), later: 13 * time.Hour},
		"delete a role":              {prepare: emptyRole, do: erase("roles/empty")},
		"delete a role of leases":    {prepare: endedLeases, do: erase("roles/empty"), later: 26 * time.Hour},
		"rotate a role":              {prepare: several, do: posts(post("roles/r/rotate", nil), ticked(minutes(12)))},
		"cut a role over":            {prepare: several, do: posts(post("roles/r/rotate", object{"overlap_period": 0}), ticked(minutes(12)))},
		"shorten an overlap":         {prepare: acme(nil), do: post("roles/r", object{"overlap_period": "10m"})},
		"configure":                  {prepare: acme(), do: post("config", object{"leak_rate": 7})},
		"make a webhook":             {prepare: acme(), do: post("webhooks/new", object{"url": "https://example.com/", "enabled": false})},
		"change a webhook":           {prepare: acme(), do: post("webhooks/log", object{"events": []any{"*", "version.*"}})},
		"delete a webhook":           {prepare: then(acme(), must(post("webhooks/new", object{"url": "https://example.com/", "enabled": false})), must(post("rotate/acme", nil)), (*cutWorld).oneTell), do: posts(erase("webhooks/new"), ticked(minutes(30)))},
		"test a webhook":             {prepare: testable, do: post("webhooks/new/test", nil)},
		"claim":                      {prepare: then(acme(), func(w *cutWorld) { offered(w, "acme", "") }), do: posts(claim, ticked(minutes(12))), holds: redeemed("acme")},
		"claim what is kept nowhere": {prepare: handedOver, do: posts(claim, ticked(minutes(12))), holds: redeemed("new")},
		"hand over":                  {prepare: acme(), do: post("handover/acme", nil)},
		"a claim ends":               {prepare: handedOver, do: ticked(minutes(75))},
		"hear of a verifier":         {prepare: acme(nil), do: posts(heard, ticked(minutes(22))), holds: knowsVerifier},
		"hear from one unnamed":      {prepare: acme(nil), do: posts(heardUnnamed, ticked(minutes(22))), holds: knowsUnnamed},
		"look up":                    {prepare: acme(nil), do: posts(lookedUp, ticked(minutes(22))), holds: knowsUnnamed},
		"verify and flush":           {prepare: imported, do: posts(verifyAll, ticked(minutes(12)))},
		"report and flush":           {prepare: acme(), do: posts(report, ticked(minutes(12)))},
		"flush again":                {prepare: then(acme(nil), must(verifyAll), must(report), must(ticked(minutes(22)))), do: posts(verifyAll, ticked(minutes(24)))},
		"list rollovers":             {prepare: then(acme(nil), must(ticked(6*time.Hour))), do: rollovers},
		"sweep":                      {prepare: acme(nil), do: sweep},
		"a tick rotates":             {prepare: automatic(nil), do: ticked(24 * time.Hour), later: 25 * time.Hour},
		"a tick rotates, late":       {prepare: automatic(nil), do: ticked(240 * time.Hour), later: 25 * time.Hour},
		"a tick of a schedule":       {prepare: automatic(object{"rotation_period": 0, "rotation_schedule": "0 6 * * *", "rotation_window": "2h"}), do: ticked(6*time.Hour + time.Minute), later: 25 * time.Hour},
		"a tick announces":           {prepare: automatic(nil), do: ticked(22 * time.Hour), later: 25 * time.Hour},
		"a tick promotes":            {prepare: acme(object{"activation_delay": "30m"}), do: ticked(minutes(50))},
		"a tick reminds":             {prepare: then(acme(nil), must(verifyAll)), do: ticked(minutes(50))},
		"a tick retires":             {prepare: acme(nil), do: ticked(minutes(80))},
		"a tick drops plaintext":     {prepare: then(acme(nil), must(ticked(minutes(80)))), do: ticked(6 * time.Hour)},
		"a tick looks for drain":     {prepare: then(automatic(object{"extend_until_drained": true, "drain_quiet_period": "10m", "max_overlap_period": "12h"}), must(post("rotate/acme", nil))), do: ticked(minutes(70)), later: 14 * time.Hour, mayWait: true, unused: true},
		"a version reaches its age":  {prepare: automatic(object{"version_ttl": "26h"}), do: ticked(25 * time.Hour), later: 26 * time.Hour},
	}
	maps.Copy(all, leaks())
	return all
}
