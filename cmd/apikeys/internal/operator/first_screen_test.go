// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestTheFirstScreenOfDoctorIsShort has 500 customers, late in the rotation of all keys. Ten may only read and
// try to write, five are blocked, three have deployed to new addresses, and one has forgotten a nightly job.
func TestTheFirstScreenOfDoctorIsShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPopulation(t)
		p.write("roles/r", object{"overlap_period": "48h", "rotation_period": "90d", "scopes": "read,write"})
		old, fresh := make([]string, 500), make([]string, 500)
		use := func(token, scope string, network int) {
			p.send(http.MethodPost, "verify", object{"api_key": token, "scopes": scope, "source": "eu", "source_ip": fmt.Sprintf("10.0.%d.7", network)})
		}
		const readers, blocked, deploying, nightly = 10, 15, 18, 18
		for i := range old {
			key := object{"role": "r"}
			if i < readers {
				key["scopes"] = "read"
			}
			old[i] = p.send(http.MethodPost, fmt.Sprintf("keys/c%03d", i), key).text("api_key")
			use(old[i], "read", 1)
			fresh[i] = p.send(http.MethodPost, fmt.Sprintf("rotate/c%03d", i), nil).text("api_key")
		}
		for round, hours := range []time.Duration{1, 16, 22, 1} {
			time.Sleep(hours * time.Hour)
			for i := range fresh {
				use(fresh[i], "read", 2)
				switch {
				case i < readers:
					use(fresh[i], "write", 2)
				case i < blocked:
					p.send(http.MethodPost, fmt.Sprintf("keys/c%03d", i), object{"enabled": false})
				case i < deploying && round == 0: // the instance that is replaced last
					time.Sleep(20 * time.Minute)
					use(old[i], "read", 1)
				case i == nightly && hours > 1:
					use(old[i], "read", 9)
				}
			}
			p.tick()
		}
		want := []string{
			"A client of c018 used version 1 last and will be refused when that ends", "    vault write apikeys/extend/c018 version=1 ", "", "Good to know:",
			"5 keys were disabled or ended by a person", "10 keys were refused for an address or a scope", "", "Well: ",
		}
		out := p.typed(doctorCommand())
		lines := strings.Split(strings.TrimSuffix(out, "\nError: exit status 3"), "\n")
		if len(lines) != len(want) || !strings.Contains(lines[0], "10.0.9.0/24 used the old key last") {
			t.Fatalf("doctor prints %d lines, want %d:\n%s", len(lines), len(want), out)
		}
		for i := range want {
			if !strings.HasPrefix(lines[i], want[i]) {
				t.Errorf("line %d is %q, want %q", i+1, lines[i], want[i])
			}
		}
	})
}
