// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestCustomersMoveInAndChangeNothing imports over 2,000 customers, system by system, and configures a gateway as each
// import says. From then on, and during later imports, customers send their keys where their former system wanted them.
func TestCustomersMoveInAndChangeNothing(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	const user = "Bearer eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ1c2VyLTE3In0.c2ln"
	type request struct {
		uri    string
		header http.Header
	}
	importing, imported := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	defer sending.Wait()
	defer imported()
	for _, from := range []struct {
		role, begin, row, end string
		customers             int
		places                []string
	}{
		{"table", "Company;API key\n", "%s;%s\n", "", 1000, []string{"X-Api-Key"}},
		{"kong", "_format_version: '3.0'\nconsumers:\n", "- username: %s\n  keyauth_credentials:\n  - key: %s\n", "", 500, []string{"Apikey", "?apikey"}},
		{"apigee", `{"app":[`, `{"name":%q,"status":"approved","credentials":[{"consumerKey":%q,"consumerSecret":"x","expiresAt":"-1","status":"approved"}]},`,
			`]}`, 500, []string{"Apikey", "X-Apikey", "?apikey"}},
		{"axway", "[", `{"name":%q,"enabled":true,"credentials":[{"credentialType":"apikeys","apiKey":%q,"enabled":true}]},`, "]", 10, []string{"Keyid", "?KeyId"}},
		{"azure", `{"value":[`, `{"name":%q,"properties":{"state":"active","primaryKey":%q}},`, "]}", 10, []string{"Ocp-Apim-Subscription-Key", "?subscription-key"}},
	} {
		var requests []request
		var file strings.Builder
		for i := range from.customers {
			key := legacyToken()
			_, _ = fmt.Fprintf(&file, from.row, fmt.Sprintf("%s-%d", from.role, i), key)
			one := request{"/v1/orders", http.Header{}}
			if place := from.places[i%len(from.places)]; place[0] == '?' {
				one.uri += place + "=" + key
			} else {
				one.header.Set(place, key)
			}
			if i%5 == 0 {
				one.header.Set("Authorization", user)
			}
			requests = append(requests, one)
		}
		m.role(from.role, "scopes", "orders:read")
		code, out := people(t, m, from.begin+strings.TrimSuffix(file.String(), ",")+from.end, "import", "-mount="+m.path, "-role="+from.role, "-yes", "-")
		if code != 0 || !strings.Contains(out, fmt.Sprintf("Imported %d keys", from.customers)) {
			t.Fatalf("%s: exit %d\n%s", from.role, code, out)
		}
		e := gatewayEdgeOn(t, m, func(config string) string { // a table says nothing about places
			return keyBlock.ReplaceAllLiteralString(config, cmp.Or(keyBlock.FindString(out), keyBlock.FindString(config)))
		})
		sending.Go(func() {
			for i := 0; i < len(requests) || importing.Err() == nil; i++ {
				if i >= len(requests) {
					time.Sleep(20 * time.Millisecond)
				}
				one := requests[i%len(requests)]
				if got, err := e.askAbout(one.uri, one.header); err != nil || got.status != http.StatusOK {
					t.Errorf("request %d of the customers of %s is answered %d, %v", i, from.role, got.status, err)
					return
				}
			}
		})
	}
}

var keyBlock = regexp.MustCompile(`(?m)^ *key \{[^}]*\}`)
