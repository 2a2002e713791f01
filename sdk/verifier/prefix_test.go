// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

type byPrefix = map[string]*verifier.Verifier

func TestTheLongestPrefixInWholeWordsDecides(t *testing.T) {
	t.Parallel()
	short, long, rest := &verifier.Verifier{}, &verifier.Verifier{}, &verifier.Verifier{}
	r := must(verifier.ByPrefix(byPrefix{"tm": short, "tm_eu": long, "sk-live": long, "tm_europe_live": long, "": rest}))
	for apiKey, want := range map[string]*verifier.Verifier{
		"tm_x": short, "tm_eu_x": long, "tm_eu_live_x": long, "tm_europe_x": short, "tm_eu": short, "sk-live_x": long,
		"tm_europe_live_x": long, "tm_europe_test_x": short,
		" \"tm_eu_x\"\n": long, "tme_x": rest, "TM_x": rest, "tm": rest, "": rest,
	} {
		if r.For(apiKey) != want {
			t.Errorf("%q goes to another verifier", apiKey)
		}
	}
	for _, bad := range []byPrefix{nil, {"tm": nil}, {"": nil}, {"tm_": short}, {"tm eu": short}, {newToken(t, benchID(1)): short}} {
		if _, err := verifier.ByPrefix(bad); err == nil || strings.Contains(err.Error(), benchID(1)) {
			t.Errorf("%d prefixes: %v", len(bad), err)
		}
	}
}

func TestOnlyTheVaultOfAKeyIsAsked(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		eu, us := newEngine(), newEngine()
		eu.imported(t, "tm_eu_0123456789abcdef")
		var r verifierhttp.Verifier = must(verifier.ByPrefix(byPrefix{"tm_eu": start(t, eu).Verifier, "tm_us": start(t, us).Verifier}))
		synctest.Wait()
		us.set(func() { us.hang = true })
		for apiKey, want := range map[string]record.Code{
			"tm_eu_0123456789abcdef": record.CodeValid, "tm_eu_fedcba9876543210": record.CodeMalformed,
			newToken(t, benchID(1)): record.CodeNotFound, "sk_0123456789abcdef": record.CodeMalformed,
		} {
			got, err := r.Verify(t.Context(), apiKey, verifier.Check{})
			if err != nil || got.Code != want || (got.Verdict == verifier.Refused) == (want == record.CodeValid) {
				t.Errorf("%s %s, %v; want %s", got.Verdict, got.Code, err, want)
			}
		}
		if got, _ := r.Verify(t.Context(), "tm_us_0123456789abcdef", verifier.Check{}); got.Verdict != verifier.Unavailable {
			t.Errorf("a key of the Vault that hangs is %s", got.Verdict)
		}
	})
}

func TestUsesWithoutAKeyReachItsVault(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		plain, withMarks := newEngine(), marked()
		a, b := start(t, plain), start(t, withMarks)
		r := must(verifier.ByPrefix(byPrefix{"a": a.Verifier, "b": b.Verifier}))
		cached, apiKey := withMarks.key(t)
		notCached, _ := withMarks.key(t)
		foreign := must(token.Parse(madeUp(t, withMarks, 1))).KeyID
		synctest.Wait()
		b.accepts(apiKey)
		r.AddUses(cached, 1, "", 10)
		r.AddUses(notCached, 1, "", 100)
		r.AddUses(foreign, 1, "", 1000)
		if got := [2]uint64{a.Health().UnreportedUses, b.Health().UnreportedUses}; got != [2]uint64{1100, 111} {
			t.Errorf("the verifiers have %v uses", got)
		}
	})
}

// BenchmarkByPrefixBesideOneVault compares a hit through a Router with one at its verifier, both as a
// Guard calls them. The key's prefix is the last that is tried.
func BenchmarkByPrefixBesideOneVault(b *testing.B) {
	p := thousand()
	own := must(token.Parse(p.keys[0])).Prefix
	router := must(verifier.ByPrefix(byPrefix{own: p.Verifier, own + "_us": onlyOne().Verifier}))
	ctx := b.Context()
	var costs [2][]time.Duration
	var r requests
	for round := 0; b.Loop(); round++ {
		for turn := range 2 {
			i := (round + turn) % 2
			v := [2]verifierhttp.Verifier{p.Verifier, router}[i]
			r.next(p, (2*round+turn)*perRound, perRound, nil)
			start := time.Now()
			for _, apiKey := range r.tokens {
				if got, _ := v.Verify(ctx, apiKey, verifier.Check{}); got.Verdict != verifier.Accepted {
					b.Fatal(got.Verdict)
				}
			}
			costs[i] = append(costs[i], time.Since(start))
		}
	}
	slices.Sort(costs[0])
	slices.Sort(costs[1])
	b.ReportMetric(float64(costs[1][len(costs[1])/2])/float64(costs[0][len(costs[0])/2]), "routed/direct")
}
