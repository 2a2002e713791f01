// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// largest returns the result for a key with as many and as long scopes and metadata as
// roles and keys may have.
func largest() verifier.Result {
	r := &record.Record{KeyID: "Largest00001", Name: strings.Repeat("n", 128), Role: "partner", Enabled: true, CustomMetadata: map[string]string{}}
	for i := range 64 {
		r.CustomMetadata[fmt.Sprint("m", i)] = strings.Repeat("é", 256)
	}
	scopes := make([]string, 128)
	for i := range scopes {
		scopes[i] = fmt.Sprintf("%03d", i) + strings.Repeat("s", 125)
	}
	return verifier.Result{
		Verdict: verifier.Accepted, Code: record.CodeValid, State: record.StateRetiring, Key: r, Scopes: scopes,
		Version: &record.Version{Number: 1 << 30, Life: record.Life{State: record.StateRetiring, SupersededTime: since, OverlapEnds: since}},
	}
}

const largestKey = "tm_live_Largest00001_largest"

// headerOf returns the length that the header of an answer has on the wire, with the
// status line.
func headerOf(t *testing.T, answer answered) int {
	t.Helper()
	var b strings.Builder
	answer.Header.Set("Date", since.Format(http.TimeFormat))
	must(t, answer.Header.Write(&b))
	return len("HTTP/1.1 200 OK\r\n") + b.Len() + len("\r\n")
}

// TestTheLargestKeyFitsTheSmallestBuffer checks that the header of an answer fits into the
// 4096 bytes that nginx has for it by default. If it does not, nginx stops using the
// gateway for a while.
func TestTheLargestKeyFitsTheSmallestBuffer(t *testing.T) {
	t.Parallel()
	config := testConfig + `
cors_origins = ["https://app.example.com"]
identity {
  metadata = { m1 = "X-Consumer-Tariff", m2 = "x-consumer-tenant", none = "X-Consumer-None" }
}
route "all" {}
`
	g := newTestGateway(t, config)
	g.keys.known[largestKey] = largest()
	answer := g.ask("GET", "/v2", http.Header{"X-Api-Key": {largestKey}, "Origin": {"https://app.example.com"}})
	if n := headerOf(t, answer); answer.StatusCode != http.StatusOK || n > 4096 || n < 3000 {
		t.Errorf("%d, with a header of %d bytes", answer.StatusCode, n)
	}
	scopes := strings.Fields(answer.Header.Get(FieldScopes))
	for i, s := range scopes {
		if s != largest().Scopes[i] {
			t.Errorf("scope %d is cut or out of place: %s", i, s)
		}
	}
	if len(scopes) == 128 || len(answer.Header.Get(FieldName)) != 128 || answer.Header.Get(FieldID) != "Largest00001" {
		t.Errorf("%d scopes, %v", len(scopes), answer.Header)
	}
	omitted := answer.Header.Get(FieldOmitted)
	for _, field := range []string{"X-Consumer-Tariff", "X-Consumer-Tenant"} {
		if value := answer.Header.Get(field); strings.Contains(omitted, field) != (value == "") || value != "" && value != strings.Repeat("%C3%A9", 256) {
			t.Errorf("%s is %.20q, and omitted are %s", field, value, omitted)
		}
	}
	if !strings.Contains(omitted, FieldScopes) || strings.Contains(omitted, "None") {
		t.Errorf("omitted are %q", omitted)
	}

	// If there is room for everything, nothing is omitted.
	g = newTestGateway(t, strings.Replace(config, "identity {", "identity {\n  max_bytes = 24576", 1))
	g.keys.known[largestKey] = largest()
	answer = g.ask("GET", "/v2", http.Header{"X-Api-Key": {largestKey}})
	if got := answer.Header.Get(FieldScopes); got != strings.Join(largest().Scopes, " ") || answer.Header.Get(FieldOmitted) != "" {
		t.Errorf("with room, %d bytes of scopes, omitted %q", len(got), answer.Header.Get(FieldOmitted))
	}
}

// TestEveryBoundIsKept tries max_bytes from the least to the greatest value, in steps,
// with every number of scopes.
func TestEveryBoundIsKept(t *testing.T) {
	t.Parallel()
	full := largest()
	for most := minIdentityBytes; most <= maxIdentityBytes; most += 997 {
		id := newIdentity(Identity{MaxBytes: most, Metadata: []MetadataField{{"X-Consumer-Tariff", "m1"}, {"X-Consumer-Tenant", "m2"}}})
		for n := range len(full.Scopes) + 1 {
			d := decision{reason: validReason, result: full}
			d.result.Scopes = full.Scopes[:n]
			h := http.Header{}
			id.identifyAll(h, &d)
			whole := h.Get(FieldScopes) == strings.Join(d.result.Scopes, " ")
			if size := sizeOf(h); size > most || whole == strings.Contains(h.Get(FieldOmitted), FieldScopes) {
				t.Fatalf("max_bytes %d, %d scopes: %d bytes, whole: %v, omitted %q", most, n, size, whole, h.Get(FieldOmitted))
			}
		}
	}
}

func TestMetadataIsTextInFields(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig+`identity { metadata = { "team/tariff" = "X-Consumer-Tariff" } }`)
	for text, want := range map[string]string{
		"gold":               "gold",
		"Acme, Inc. (EU)":    "Acme, Inc. (EU)",
		"":                   "",
		"a\r\nX-Evil: 1":     "a%0D%0AX-Evil: 1",
		"100%":               "100%25",
		" padded\t":          "%20padded%09",
		" ":                  "%20",
		"Zoë":                "Zo%C3%AB",
		"\x00\x7f\xff":       "%00%7F%FF",
		"{env.HOME} $host":   "{env.HOME} $host",
		`"quoted" \ <b>;a=b`: `"quoted" \ <b>;a=b`,
	} {
		result := largest()
		result.Key.CustomMetadata["team/tariff"] = text
		result.Scopes = []string{"orders:read"}
		g.keys.known[largestKey] = result
		answer := g.ask("GET", "/v1/orders", http.Header{"X-Api-Key": {largestKey}, "X-Consumer-Tariff": {"forged"}})
		got := answer.Header["X-Consumer-Tariff"]
		if len(got) != 1 || got[0] != want {
			t.Errorf("%q became %q, want %q", text, got, want)
			continue
		}
		if back, err := url.PathUnescape(got[0]); err != nil || back != text {
			t.Errorf("%q comes back as %q: %v", text, back, err)
		}
	}
	// For a key without this metadata, and on a public route, the field is there and empty.
	for path, key := range map[string]string{"/v1/orders": goodKey, "/health": ""} {
		answer := g.ask("GET", path, http.Header{"X-Api-Key": {key}})
		if got := answer.Header["X-Consumer-Tariff"]; len(got) != 1 || got[0] != "" {
			t.Errorf("%s: %q", path, got)
		}
	}
	// Envoy is told to remove what the client sent.
	ok := g.check(t, "GET", "/v1/orders", "203.0.113.9", map[string]string{"x-api-key": goodKey, "x_consumer_tariff": "forged"}).GetOkResponse()
	if removed := strings.Join(ok.GetHeadersToRemove(), " "); !strings.Contains(removed, "x-consumer-tariff") || !strings.Contains(removed, "x_consumer_tariff") {
		t.Errorf("Envoy removes %s", removed)
	}
}

func TestIdentityIsChecked(t *testing.T) {
	t.Parallel()
	many := ""
	for i := range 9 {
		many += fmt.Sprintf("m%d = \"X-Consumer-M%d\"\n", i, i)
	}
	for text, want := range map[string]string{
		`max_bytes = 100`:                                             "max_bytes must be between 2048 and 65536, got 100",
		`max_bytes = 70000`:                                           "got 70000",
		`metadata = { a = "X-Tariff" }`:                               `must begin with X-Consumer-`,
		`metadata = { a = "X-Consumer-" }`:                            `must begin with X-Consumer-`,
		`metadata = { a = "X-Consumer-A b" }`:                         `got "X-Consumer-A b"`,
		`metadata = { a = "X-Consumer-A_b" }`:                         `got "X-Consumer-A_b"`,
		`metadata = { a = "x-consumer-id" }`:                          "is taken",
		`metadata = { a = "X-Consumer-Omitted" }`:                     "is taken",
		"metadata = {\na = \"X-Consumer-A\"\nb = \"x-consumer-a\"\n}": "is taken",
		"metadata = {\n" + many + "}":                                 "at most 8 fields, got 9",
	} {
		refusedWith(t, testConfig+"identity {\n"+text+"\n}", want)
	}
}
