// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestNetworksAreReported checks which client networks reports have, by what the engine wants:
// those of keys that a shortcut accepts, and those with a source of their own.
func TestNetworksAreReported(t *testing.T) {
	for _, c := range []struct {
		wanted   string
		networks []string
		complete bool
	}{{"masked", []string{"192.0.2.0/24", "2001:db8:1::/48", "203.0.113.0/24"}, true}, {"off", nil, false}, {"", nil, false}} {
		for _, source := range []string{"eu", "shop"} {
			inBubbleNamed(t, fmt.Sprintf("%q at %s", c.wanted, source), func(t *testing.T) {
				e := newEngine()
				e.spoilSync = func(a *verifier.SyncAnswer) { a.ClientNetworks = c.wanted }
				_, apiKey := e.key(t)
				v := polled(t, e)
				const turns = 3
				for range turns {
					for range 5 {
						for _, address := range []string{"203.0.113.7", "::ffff:203.0.113.8", "2001:db8:1:2::3", "192.0.2.1"} {
							v.accepts(apiKey, verifier.Check{Source: source, SourceIP: netip.MustParseAddr(address)})
						}
					}
					time.Sleep(2 * time.Minute) // until this is reported
					synctest.Wait()             // a report may be due at this very moment
				}
				v.accepts(apiKey, verifier.Check{Source: source})
				v.stop()
				told := e.entries()
				if len(told) != turns+1 {
					t.Fatalf("the reports have %+v", told)
				}
				for i, entry := range told {
					want := c.networks
					if i == turns {
						want = nil // no address
					}
					var got []string
					if entry.Networks != "" {
						got = strings.Split(entry.Networks, ",")
					}
					slices.Sort(got)
					if !slices.Equal(got, want) || entry.NetworksComplete != (c.complete && i < turns) {
						t.Errorf("report %d has %+v", i, entry)
					}
				}
			})
		}
	}
}

// TestACloudWithManyNetworksIsIncomplete checks that a report stays small.
func TestACloudWithManyNetworksIsIncomplete(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		e.spoilSync = func(a *verifier.SyncAnswer) { a.ClientNetworks = "masked" }
		_, apiKey := e.key(t)
		v := polled(t, e)
		for i := range 200 {
			v.accepts(apiKey, verifier.Check{SourceIP: netip.AddrFrom4([4]byte{10, 0, byte(i), 1})})
		}
		v.stop()
		for _, entry := range e.entries() {
			if entry.Count != 200 || strings.Count(entry.Networks, ",") != 7 || entry.NetworksComplete {
				t.Errorf("the report has %+v", entry)
			}
		}
	})
}

// TestNetworksOfRefusedUsesAreReportedApart checks that they have the same limits as those of accepted uses,
// and are never in the field that released engines take for accepted uses.
func TestNetworksOfRefusedUsesAreReportedApart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for wanted, networks := range map[string]int{"masked": 8, "off": 0, "": 0} {
			e := newEngine()
			e.spoilSync = func(a *verifier.SyncAnswer) { a.ClientNetworks = wanted }
			id, apiKey := e.key(t)
			v := polled(t, e)
			v.accepts(apiKey, verifier.Check{SourceIP: netip.MustParseAddr("203.0.113.7")})
			v.refuses(record.CodeInsufficientScope, apiKey, verifier.Check{Scopes: []string{"admin"}, SourceIP: netip.MustParseAddr("203.0.113.7")})
			e.revoke(id)
			time.Sleep(2 * time.Second)
			for i := range 20 {
				v.refuses(record.CodeRevoked, apiKey, verifier.Check{SourceIP: netip.AddrFrom4([4]byte{10, 0, byte(i), 1})})
			}
			v.stop()
			got := map[record.Code]verifier.Use{}
			for _, entry := range e.entries() {
				got[entry.Code] = entry
			}
			accepted, scope, revoked := got[""], got[record.CodeInsufficientScope], got[record.CodeRevoked]
			if len(got) != 3 || accepted.RefusedNetworks+scope.Networks+revoked.Networks != "" || scope.RefusedNetworks != accepted.Networks ||
				scope.NetworksComplete != (networks > 0) || strings.Count(revoked.RefusedNetworks, "/24") != networks || revoked.NetworksComplete {
				t.Errorf("with client_networks=%q the reports have %+v", wanted, got)
			}
		}
	})
}
