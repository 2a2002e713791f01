// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestATokenInUseIsRefusedAsAnyOther accepts a token several times, so that it has a
// shortcut. After a change of its key, it must be refused all the same.
func TestATokenInUseIsRefusedAsAnyOther(t *testing.T) {
	from := verifier.Check{Scopes: []string{"orders:write"}, SourceIP: netip.MustParseAddr("192.0.2.1")}
	for name, c := range map[string]struct {
		change func(t *testing.T, e *engine, id string)
		after  time.Duration
		want   record.Code // "" for unavailable
	}{
		"revoked": {change: func(_ *testing.T, e *engine, id string) { e.revoke(id) }, after: poll, want: record.CodeRevoked},
		"deleted": {change: func(_ *testing.T, e *engine, id string) { e.remove(id) }, after: poll, want: record.CodeNotFound},
		"disabled": {change: func(_ *testing.T, e *engine, id string) {
			e.change(id, func(r *record.Record) { r.Enabled = false })
		}, after: poll, want: record.CodeDisabled},
		"bound to other addresses": {change: func(_ *testing.T, e *engine, id string) {
			e.change(id, func(r *record.Record) { r.BoundCIDRs = []string{"198.51.100.0/24"} })
		}, after: poll, want: record.CodeForbiddenSource},
		"with fewer scopes": {change: func(_ *testing.T, e *engine, id string) {
			e.change(id, func(r *record.Record) { r.Scopes = []string{"orders:read"} })
		}, after: poll, want: record.CodeInsufficientScope},
		"with fewer scopes of its role": {change: func(_ *testing.T, e *engine, _ string) {
			e.changeRole(func(r *record.Record) { r.Scopes = []string{"orders:read"} })
		}, after: poll, want: record.CodeInsufficientScope},
		"superseded, at the end of its overlap": {change: func(t *testing.T, e *engine, id string) {
			e.rotate(t, id, 10*time.Second)
		}, after: 10*time.Second + 2*time.Millisecond, want: record.CodeRetired},
		"expired": {change: func(_ *testing.T, e *engine, id string) {
			e.change(id, func(r *record.Record) { r.ExpireTime = e.now().Add(10 * time.Second) })
		}, after: 10*time.Second + 2*time.Millisecond, want: record.CodeExpired},
		"revoked, as only another epoch tells": {change: func(_ *testing.T, e *engine, id string) {
			e.revoke(id)
			e.restart()
		}, after: poll, want: record.CodeRevoked},
		"while the feed is lost for too long": {change: func(_ *testing.T, e *engine, _ string) {
			e.set(func() { e.down = true })
		}, after: 10 * time.Minute},
		"while its record is too old": {change: func(_ *testing.T, e *engine, _ string) {
			e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return true } })
		}, after: 5*time.Minute + 2*time.Second},
	} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e, v, id, apiKey := withKey(t)
			for range 3 { // by the engine, by the cached record, and by a shortcut
				v.accepts(apiKey, from)
			}
			c.change(t, e, id)
			for end := time.Now().Add(c.after); time.Until(end) > time.Second; time.Sleep(time.Second / 2) {
				v.verify(apiKey, from) // if it is accepted, it gets a shortcut again
			}
			time.Sleep(time.Second)
			if r := v.verify(apiKey, from); r.Code != c.want || (r.Verdict == verifier.Refused) != (c.want != "") || r.Verdict == verifier.Accepted {
				t.Errorf("%s %s, want %q", r.Verdict, r.Code, c.want)
			}
		})
	}
}
