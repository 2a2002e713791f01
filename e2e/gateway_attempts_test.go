// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestAnAttemptWithALeakedKeyShowsItsNetwork checks that the incident and usage/:name tell from where a
// gateway has got a key that it refused.
func TestAnAttemptWithALeakedKeyShowsItsNetwork(t *testing.T) {
	t.Parallel()
	e := gatewayEdgeOn(t, onDev(t), func(config string) string {
		return strings.Replace(config, "verifier {", "verifier {\n  report_interval = \"1s\"", 1)
	})
	leaked := e.m.key("acme", "partner", "scopes", "orders:read")
	e.m.write("incidents/leak", fields("tokens", leaked, "mode", "replace"))
	eventually(t, 30*time.Second, func() error {
		e.asks(http.StatusUnauthorized, leaked) // from 203.0.113.9
		if checklist := fmt.Sprint(e.m.read("incidents/leak")["checklist"]); !strings.Contains(checklist, "by a client in 203.0.113.0/24") {
			return fmt.Errorf("the checklist is %s", checklist)
		}
		return nil
	})
	if use := fmt.Sprint(e.m.read("usage/acme")); strings.Count(use, "203.0.113.0/24") != 1 || !strings.Contains(use, " networks:[] ") || !strings.Contains(use, "refused_networks_complete:true") {
		t.Errorf("the uses are %s", use)
	}
}
