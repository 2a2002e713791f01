// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// verdict returns the answer to a verification.
func (m *mount) verdict(presented string, more object) object {
	m.t.Helper()
	return m.write("verify", join2(object{fieldAPIKey: presented}, more))
}

func (m *mount) wantVerdict(presented string, more, want object) {
	m.t.Helper()
	if got := without(m.verdict(presented, more), "key_id"); !same(got, want) {
		m.t.Errorf("at %s verify answers\n%s, want\n%s", m.clock.Now().Format(time.DateTime), toJSON(got), toJSON(want))
	}
}

// TestCodesAreDecidedInTheirOrder checks which code is answered if there are several
// reasons to refuse a key. Each request also has all the faults that come later in the
// order.
func TestCodesAreDecidedInTheirOrder(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"read"}, "overlap_period": "1h", "version_ttl": "2h", "bound_cidrs": []any{"10.0.0.0/8"}, "max_accepted_versions": 4})
	bad := object{"scopes": []any{"admin"}, "source_ip": "192.0.2.1"}
	good := object{"scopes": []any{"read"}, "source_ip": "10.1.2.3"}

	v1 := m.key("acme", nil)
	v2 := m.rotate("acme", nil)
	v3 := m.rotate("acme", nil)
	m.write("keys/acme", object{"enabled": false})
	m.write("revoke/acme", object{"version": 1, "compromised": true})
	m.write("revoke/acme", object{"version": 2})
	wantEqual(t, "verify names the key", m.verdict(v1, bad)["key_id"], m.read("keys/acme")["key_id"])
	base := object{"name": "acme", "role": "r", "custom_metadata": object{}, "scopes": []any{"read"}, "valid": false}
	with := func(more object) object { return join2(base, more) }
	m.wantVerdict(v1, bad, with(object{"code": "COMPROMISED", "version": 1, "state": "compromised", "superseded_by": 2, "overlap_ends": "2026-01-05T01:00:00Z", "accepted_until": "2026-01-05T00:00:00Z", "expire_time": "2026-01-05T02:00:00Z"}))
	m.wantVerdict(v2, bad, with(object{"code": "REVOKED", "version": 2, "state": "revoked", "superseded_by": 3, "overlap_ends": "2026-01-05T01:00:00Z", "accepted_until": "2026-01-05T00:00:00Z", "expire_time": "2026-01-05T02:00:00Z"}))
	m.wantVerdict(v3, bad, with(object{"code": "DISABLED", "version": 3, "state": "active", "expire_time": "2026-01-05T02:00:00Z"}))
	m.write("keys/acme", object{"enabled": true})
	v4 := m.rotate("acme", object{"overlap_period": "1m"})
	m.clock.Advance(time.Minute)
	m.wantVerdict(v3, bad, with(object{"code": "RETIRED", "version": 3, "state": "retired", "superseded_by": 4, "overlap_ends": "2026-01-05T00:01:00Z", "accepted_until": "2026-01-05T00:01:00Z", "expire_time": "2026-01-05T02:00:00Z"}))
	active := object{"version": 4, "state": "active", "expire_time": "2026-01-05T02:00:00Z"}
	m.wantVerdict(v4, bad, with(join2(active, object{"code": "FORBIDDEN_SOURCE"})))
	m.wantVerdict(v4, object{"scopes": []any{"read"}}, with(join2(active, object{"code": "FORBIDDEN_SOURCE"})))
	m.wantVerdict(v4, object{"scopes": []any{"read", "admin"}, "source_ip": "10.1.2.3"}, with(join2(active, object{"code": "INSUFFICIENT_SCOPE"})))
	m.wantVerdict(v4, good, with(join2(active, object{"code": "VALID", "valid": true})))
	m.wantVerdict(v4, object{"source_ip": "::ffff:10.1.2.3", "source": "eu-1"}, with(join2(active, object{"code": "VALID", "valid": true})))
	m.clock.Advance(2*time.Hour - time.Minute)
	m.wantVerdict(v4, bad, with(join2(active, object{"code": "EXPIRED", "state": "retired"})))
}

// TestNothingIsToldOfAKeyThatIsNotKnown checks that the answer has only the code if the
// token is not that of a version. Otherwise strangers could find out which ids exist.
func TestNothingIsToldOfAKeyThatIsNotKnown(t *testing.T) {
	t.Parallel()
	m, secret := mountWithAcme(t, nil)
	body := secret[:len(secret)-token.ChecksumLength]
	wrong := body[:len(body)-1] + "0"
	if wrong == body {
		wrong = body[:len(body)-1] + "1"
	}
	wrong += token.Checksum(wrong)
	for presented, code := range map[string]string{
		wrong: "NOT_FOUND", secret + "x": "MALFORMED", "": "MALFORMED", "x": "MALFORMED", secret[1:]: "MALFORMED", secret + "\nx": "MALFORMED", "x " + secret: "MALFORMED",
		"key_" + strings.Repeat("a", 12) + "_" + strings.Repeat("b", 32) + token.Checksum("key_"+strings.Repeat("a", 12)+"_"+strings.Repeat("b", 32)): "NOT_FOUND",
		"imported-looking-0123456789": "MALFORMED",
	} {
		wantEqual(t, "without imports", m.verdict(presented, nil), object{"valid": false, "code": code})
	}
	m.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	for presented, code := range map[string]string{wrong: "NOT_FOUND", "imported-looking-0123456789": "NOT_FOUND", "too short": "MALFORMED", "with a space 0123456789": "MALFORMED"} {
		wantEqual(t, "with imports", m.verdict(presented, nil), object{"valid": false, "code": code})
	}
}

// TestGarbageCostsNoStorage checks that texts that cannot be a token are refused without
// reading storage.
func TestGarbageCostsNoStorage(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	known := m.key("acme", nil)
	m.code(known)
	cost := func(presented string) int {
		t.Helper()
		counting.Reset()
		m.code(presented)
		return counting.Total().All()
	}
	guessed := m.guess()
	m.code(guessed) // an unknown id is read only once
	for _, presented := range []string{known, guessed, known[:len(known)-1], known + "x", "imported-looking-0123456789", "", strings.Repeat("x", 1<<20)} {
		wantEqual(t, fmt.Sprintf("operations for %d characters", len(presented)), cost(presented), 0)
	}
	m.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	m.code("legacy-token-0123456789")
	if first, second := cost("imported-looking-0123456789"), cost("imported-looking-0123456789"); first != 1 || second != 0 {
		t.Errorf("with imports an unknown string costs %d operations, and %d again", first, second)
	}
	wantEqual(t, "operations for an imported key that is cached", cost("legacy-token-0123456789"), 0)
}

// TestDeadlinesHoldToTheMillisecondWithoutATick checks rule 2 of the design: deadlines are
// read from the clock, and no job has to enforce them.
func TestDeadlinesHoldToTheMillisecondWithoutATick(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "version_ttl": "4h"})
	m.clock.Advance(123 * time.Millisecond)
	v1 := m.key("acme", nil)
	v2 := m.rotate("acme", nil)
	m.clock.Advance(time.Hour - time.Millisecond)
	m.wantCodes("VALID VALID", v1, v2)
	m.clock.Advance(time.Millisecond)
	m.wantCodes("RETIRED VALID", v1, v2)
	m.sweep()
	m.clock.Jump(-30 * time.Minute) // what has ended is not accepted again
	m.wantCodes("RETIRED VALID", v1, v2)
	m.clock.Jump(30 * time.Minute)
	m.clock.Advance(3*time.Hour - time.Millisecond)
	m.wantCodes("RETIRED VALID", v1, v2)
	m.clock.Advance(time.Millisecond)
	m.wantCodes("RETIRED EXPIRED", v1, v2)
}

func TestALateTickEndsNothingEarlyAndAcceptsNothing(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", nil)
	m.pass(59 * time.Minute)
	m.wantCodes("VALID VALID", v1, v2)
	m.clock.Advance(30 * 24 * time.Hour)
	m.wantCodes("RETIRED VALID", v1, v2)
	m.tick()
	m.wantCodes("RETIRED VALID", v1, v2)
	wantEqual(t, "the end is recorded as", versions(t, m.read("keys/acme"))[1]["ended_time"], "2026-01-05T01:00:00Z")
}

func TestScopesInForceAreThoseOfKeyAndRoleNow(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"a:*", "b"}, "overlap_period": "1h"})
	whole := m.key("whole", nil)
	narrow := m.key("narrow", object{"scopes": []any{"a:x", "b"}})
	wantScopes := func(presented string, want ...string) {
		t.Helper()
		wantEqual(t, "scopes", m.verdict(presented, nil)["scopes"], append([]string{}, want...))
	}
	wantScopes(whole, "a:*", "b")
	wantScopes(narrow, "a:x", "b")
	m.role(object{"scopes": []any{"a:*", "c"}})
	wantScopes(whole, "a:*", "c")
	wantScopes(narrow, "a:x")
	m.write("keys/narrow", object{"custom_metadata": object{"a": "b"}}) // a scope that the role no longer has does not prevent other changes
	next := m.rotate("whole", object{"overlap_scopes": []any{"c"}})
	wantScopes(whole, "c")
	wantScopes(next, "a:*", "c")
	last := m.rotate("narrow", object{"overlap_scopes": []any{}})
	wantScopes(narrow)
	wantScopes(last, "a:x")
	wantEqual(t, "a version with no scopes left", m.verdict(narrow, object{"scopes": "a:x"})["code"], "INSUFFICIENT_SCOPE")
}

func TestOverlapScopesOfARoleNarrowOnlyPastTheOverlap(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"scopes": []any{"a", "b"}, "overlap_scopes": []any{"a"}, "overlap_period": "1h", "extend_until_drained": true, "max_overlap_period": "3h", "drain_quiet_period": "10m"})
	m.rotate("acme", nil)
	for _, c := range []struct {
		after time.Duration
		code  string
	}{{time.Hour - time.Millisecond, "VALID"}, {time.Millisecond, "INSUFFICIENT_SCOPE"}, {2*time.Hour - time.Millisecond, "INSUFFICIENT_SCOPE"}, {time.Millisecond, "RETIRED"}} {
		m.clock.Advance(c.after)
		if got := m.verdict(v1, object{"scopes": "b"}); got["code"] != c.code || got["overlap_ends"] != "2026-01-05T01:00:00Z" || got["accepted_until"] != "2026-01-05T03:00:00Z" {
			t.Errorf("at %s verify answers %v, want %s", m.clock.Now(), got, c.code)
		}
	}
}

func TestKeysBoundToAddresses(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"bound_cidrs": []any{"10.0.0.0/8", "2001:db8::/32"}})
	presented := m.key("acme", object{"bound_cidrs": []any{"10.1.0.0/16", "192.0.2.7", "2001:db8::1"}})
	for ip, code := range map[string]string{
		"10.1.2.3": "VALID", "10.2.0.1": "FORBIDDEN_SOURCE", "192.0.2.7": "FORBIDDEN_SOURCE", "2001:db8::1": "VALID", "2001:DB8:0::1": "VALID", "2001:db8::2": "FORBIDDEN_SOURCE",
		"": "FORBIDDEN_SOURCE", "::ffff:10.1.0.1": "VALID", "10.1.2.3:443": "VALID", "[::1]": "FORBIDDEN_SOURCE",
	} {
		wantEqual(t, fmt.Sprintf("from %q verify", ip), m.verdict(presented, object{"source_ip": ip})["code"], code)
	}
	for _, ip := range []string{"10.1.2", "[10.1.2.3", "10.1.2.3, 10.1.2.4", "localhost", "10.1.2.3/32"} {
		m.refused(badStatus, logical.UpdateOperation, "verify", object{"api_key": presented, "source_ip": ip}, "source_ip")
	}
}

func TestAFloodOfUnknownKeysIsToldToTryAgain(t *testing.T) {
	t.Parallel()
	m, known := mountWithAcme(t, nil)
	m = m.reopen() // until the first tick, made-up ids are looked up like all others
	m.wantCodes("VALID", known)
	unknown := unknownTokens(t, 11_000)
	got := codesOf(t, m, unknown)
	wantEqual(t, "keys within the burst", got["NOT_FOUND"], 10_000)
	for answer := range got {
		if answer != "NOT_FOUND" {
			wantMention(t, "keys above the burst", answer, "try again")
		}
	}
	m.wantCodes("VALID", known) // known keys are not limited
	last := object{fieldAPIKey: unknown[len(unknown)-1]}
	wantAnswer(t, "a single one", m.request(logical.UpdateOperation, "verify", last), 429)
	m.entity = "somebody-else"
	wantEqual(t, "another caller", m.request(logical.UpdateOperation, "verify", last).data["code"], "NOT_FOUND")
	m.entity = "entity-1"
	m.clock.Advance(time.Minute)
	wantEqual(t, "after a minute the answer", m.request(logical.UpdateOperation, "verify", last).data["code"], "NOT_FOUND")
}
