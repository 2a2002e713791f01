// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

func TestMalformedKeysAreRefusedWithoutAsking(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e)
		for name, bad := range map[string]string{
			"empty":         "",
			"one character": "x",
			"long":          strings.Repeat("a", 10_000),
			"long token":    "key_0123456789ab_" + strings.Repeat("a", 10_000),
			"binary":        "key_0123456789ab_\x00\x01\x02\xff\xfe",
			"look-alikes":   "kеy_0123456789ab_" + strings.Repeat("а", 38), // Cyrillic
			"a space":       "key_0123456789ab_" + strings.Repeat("a", 20) + " " + strings.Repeat("a", 17),
			"a newline":     newToken(t, "0123456789ab")[:30] + "\n" + newToken(t, "0123456789ab")[30:],
			"underscores":   "_",
			"short":         "key_0123456789",
		} {
			if r := v.verify(bad); r.Verdict != verifier.Refused || r.Code != record.CodeMalformed || r.Key != nil {
				t.Errorf("%s: %s %s", name, r.Verdict, r.Code)
			}
		}
		e.wantLookups(t, 0)
		// A text that may be an imported key has to be looked up.
		v.refuses(record.CodeMalformed, strings.Repeat("_", 60))
		v.refuses(record.CodeMalformed, newToken(t, "0123456789ab")+"x")
		e.wantLookups(t, 2)
	})
}

// TestWhatWrapsAKeyDecidesNothing checks that quotes, white space and a byte order mark
// around a key do not matter, because files and settings often have them.
func TestWhatWrapsAKeyDecidesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := start(t, e)
		_, apiKey := e.key(t)
		e.imported(t, "legacy-0123456789abcdef")
		e.imported(t, `"quoted-0123456789abcdef"`) // older releases have imported quotes as part of the key
		synctest.Wait()
		for range 2 { // from the engine, and from cache
			for _, w := range [][2]string{{"", ""}, {"", "\n"}, {" ", "\r\n"}, {`"`, `"`}, {"'", "'"}, {"\ufeff", ""}} {
				v.accepts(w[0] + apiKey + w[1])
				v.accepts(w[0] + "legacy-0123456789abcdef" + w[1])
			}
			v.accepts(`"quoted-0123456789abcdef"`)
		}
		v.refuses(record.CodeMalformed, "quoted-0123456789abcdef")
	})
}

func TestImportedKeysAreFoundByDigest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		apiKey := "legacy-key-of-another-system"
		id := e.imported(t, apiKey)
		v := polled(t, e)
		if r := v.accepts(apiKey); r.Key.KeyID != id {
			t.Errorf("accepted as %s", r.Key.KeyID)
		}
		asked := e.asked()
		v.accepts(apiKey)
		e.wantLookups(t, asked) // it is cached
		// After a rotation, both versions are accepted.
		second := e.rotate(t, id, time.Hour)
		time.Sleep(poll)
		v.accepts(apiKey)
		v.accepts(second)
		v.refuses(record.CodeMalformed, apiKey+"x")
		e.revoke(id)
		time.Sleep(poll)
		v.refuses(record.CodeRevoked, apiKey)
		v.accepts(second)
		// The key is deleted, and imported again under another id.
		e.remove(id)
		again := e.imported(t, apiKey)
		time.Sleep(poll)
		if r := v.accepts(apiKey); r.Key.KeyID != again {
			t.Errorf("accepted as %s", r.Key.KeyID)
		}
	})
}

// TestATokenOfAnotherMountCanBeImported checks that an imported token is found although it
// looks like one of this mount. Its id belongs to no key here, or to another one.
func TestATokenOfAnotherMountCanBeImported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, taken, _ := withKey(t)
		for _, id := range []string{"0123456789ab", taken} {
			apiKey := newToken(t, id)
			owner := e.imported(t, apiKey)
			for range 2 {
				if r := v.accepts(apiKey); r.Key.KeyID != owner {
					t.Errorf("accepted as %s", r.Key.KeyID)
				}
			}
			e.change(owner, func(r *record.Record) { r.Enabled = false })
			time.Sleep(poll)
			v.refuses(record.CodeDisabled, apiKey)
		}
	})
}

// TestAddressesAndScopes checks that a token is judged by the address and scopes of each
// request, not by those of an earlier one, also once it has a shortcut.
func TestAddressesAndScopes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		id, apiKey := e.key(t)
		e.change(id, func(r *record.Record) {
			r.BoundCIDRs, r.RoleBoundCIDRs = []string{"192.0.2.0/24", "2001:db8::/32"}, []string{"192.0.2.0/25", "2001:db8::/32"}
		})
		v := polled(t, e)
		from := func(ip string) verifier.Check {
			return verifier.Check{SourceIP: netip.MustParseAddr(ip), Scopes: []string{"orders:read"}}
		}
		for range 3 {
			for _, good := range []string{"192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1"} {
				v.accepts(apiKey, from(good))
			}
			for _, bad := range []string{"192.0.2.200", "198.51.100.1", "::1"} {
				v.refuses(record.CodeForbiddenSource, apiKey, from(bad))
			}
			v.refuses(record.CodeForbiddenSource, apiKey)
			v.refuses(record.CodeInsufficientScope, apiKey, verifier.Check{SourceIP: netip.MustParseAddr("192.0.2.1"), Scopes: []string{"admin"}})
			v.refuses(record.CodeNotFound, newToken(t, id), from("192.0.2.1"))
		}
		e.change(id, func(r *record.Record) { r.RoleBoundCIDRs = []string{"nonsense"} })
		time.Sleep(poll)
		v.refuses(record.CodeForbiddenSource, apiKey, from("192.0.2.1"))
	})
}
