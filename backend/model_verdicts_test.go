// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// checkVerdicts verifies the latest tokens in one batch, and one of them alone.
func (x *modelMachine) checkVerdicts() {
	x.requests++
	common := refAsk{ip: []string{"", "10.1.2.3", "10.9.9.9", "192.0.2.1"}[x.requests%4]}
	if x.requests%3 == 0 {
		common.scopes = []string{"b"}
	}
	tokens := slices.DeleteFunc(slices.Clone(x.tokens[max(0, len(x.tokens)-40):]), func(presented string) bool {
		k, v := x.ref.find(presented)
		return x.silent && v != nil && v.at(k.now(x.now())) == "retiring"
	})
	if len(tokens) == 0 {
		return
	}
	items := []any{"not a map", object{fieldSource: "eu"}}
	faults := len(items)
	for i, presented := range tokens {
		// White space around a token and an invalid source do not change the verdict.
		wrapped := []string{presented, presented + "\n", " " + presented}[i%3]
		item := object{fieldAPIKey: wrapped, fieldSource: []string{"eu", "no source"}[i%2]}
		if common.ip != "" {
			item[fieldSourceIP] = common.ip
		}
		if len(common.scopes) > 0 {
			item[fieldScopes] = []any{"b"}
		}
		items = append(items, item)
	}
	results := list(x, x.m.write("verify", object{fieldBatchInput: items})[fieldBatchResults])
	for _, result := range results[:faults] {
		if aMap(x, result)["error"] == nil {
			x.Fatalf("a bad item is answered %v", result)
		}
	}
	for i, presented := range tokens {
		one := common
		one.token = presented
		x.checkVerdict(aMap(x, results[faults+i]), one)
	}
	x.checkUnreadAddress(tokens[0])
	presented := tokens[x.requests%len(tokens)]
	x.checkVerdict(x.m.write("verify", object{fieldAPIKey: presented}), refAsk{token: presented})
}

// checkUnreadAddress sends an invalid source_ip. The request fails if the key is bound to
// addresses. Otherwise the address is ignored with a warning.
func (x *modelMachine) checkUnreadAddress(presented string) {
	ask := refAsk{token: presented, imported: slices.Contains(modelImports, presented)}
	a := x.m.request(logical.UpdateOperation, "verify", object{fieldAPIKey: presented, fieldSourceIP: "nowhere"})
	if code, _, _ := x.ref.verdict(x.now(), ask); code == "FORBIDDEN_SOURCE" {
		if a.status != http.StatusBadRequest || !strings.Contains(a.errText, fieldSourceIP) {
			x.Fatalf("an address that cannot be read is answered %s", a)
		}
		return
	}
	if len(a.warnings) == 0 {
		x.Fatalf("an address that cannot be read is ignored without a warning: %s", a)
	}
	x.checkVerdict(a.data, ask)
}

func (x *modelMachine) checkVerdict(got object, ask refAsk) {
	ask.imported = slices.Contains(modelImports, ask.token)
	want, k, v := x.ref.verdict(x.now(), ask)
	if want == "MALFORMED" && got["code"] == "NOT_FOUND" && ask.imported && x.failed {
		// An import that failed may have left the flag that there are imports.
		x.ref.imports, want = true, "NOT_FOUND"
	}
	if got["code"] != want || got["valid"] != (want == "VALID") {
		x.Fatalf("at %s verify answers %v, the model says %s: %+v", clock.Stamp(x.now()), got, want, v)
	}
	if v == nil {
		if want == "NOT_FOUND" && len(got) != 2 {
			x.Fatalf("of an unknown token verify tells %v", got)
		}
		return
	}
	now := k.now(x.now())
	if number(x, got[fieldVersion]) != v.number || got[fieldState] != v.at(now) {
		x.Fatalf("verify answers %v, the model says version %d, %s", got, v.number, v.at(now))
	}
	if scopes := x.ref.scopesOf(k, v, now); fmt.Sprint(got[fieldScopes]) != fmt.Sprint(scopes) {
		x.Fatalf("verify answers %v, the model says that the scopes are %v", got, scopes)
	}
	if want == "VALID" {
		x.ref.heard(k, v.number, true)
		v.used++
		v.lastUsed = x.now()
	} else {
		k.refuse(want, 1)
	}
}
