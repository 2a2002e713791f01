// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// TestCustomersMoveInAndChangeNothing imports 2,000 customers of three systems into three roles, and configures the
// gateway as the import says. Each customer then sends its key where its former system wanted it.
func TestCustomersMoveInAndChangeNothing(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	const user = "Bearer eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ1c2VyLTE3In0.c2ln"
	type request struct {
		uri    string
		header http.Header
	}
	var requests []request
	var block string
	for _, from := range []struct {
		role, begin, row, end string
		customers             int
		places                []string
	}{
		{"table", "Company;API key\n", "%s;%s\n", "", 1000, []string{"X-Api-Key"}},
		{"kong", "_format_version: '3.0'\nconsumers:\n", "- username: %s\n  keyauth_credentials:\n  - key: %s\n", "", 500, []string{"Apikey", "?apikey"}},
		{"apigee", `{"app":[`, `{"name":%q,"status":"approved","credentials":[{"consumerKey":%q,"consumerSecret":"x","expiresAt":"-1","status":"approved"}]},`,
			`]}`, 500, []string{"Apikey", "X-Apikey", "?apikey"}},
	} {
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
		block = keyBlock.FindString(out) // that of Apigee has the places of Kong, too
	}
	e := gatewayEdgeOn(t, m, func(config string) string { return keyBlock.ReplaceAllLiteralString(config, block) })
	refused := map[int]int{}
	for _, one := range requests {
		got, err := e.askAbout(one.uri, one.header)
		must(t, err)
		if got.status != http.StatusOK {
			refused[got.status]++
		}
	}
	if len(refused) > 0 {
		t.Errorf("of %d customers these were refused, by status: %v", len(requests), refused)
	}
}

var keyBlock = regexp.MustCompile(`(?m)^ *key \{[^}]*\}`)
