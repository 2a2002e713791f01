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

// TestAnIncidentProposesNoSecondCode has two operators who read the next steps, one after the other.
func TestAnIncidentProposesNoSecondCode(t *testing.T) {
	o := newOffice(t)
	o.write("roles/r", object{"overlap_period": "1h"})
	key := o.key(object{"role": "r"})
	o.use(key, nil)
	o.write("incidents/log", object{"mode": "replace", "tokens": key})
	const step = "apikeys handover acme"
	try(t, "incident show log").says(step)
	o.paste(step)
	try(t, "incident show log").omits(step).says("incident note log -keys=acme")
}

// TestAnExchangedKeyIsNamedAmongManyRollovers has more rollovers than doctor reads one by one. All are on track.
func TestAnExchangedKeyIsNamedAmongManyRollovers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPopulation(t)
		p.write("roles/r", object{"overlap_period": "48h", "self_rotation": true})
		key := p.write("keys/acme", object{"role": "r"}).text("api_key")
		for range 11 {
			p.write("verify", object{"api_key": key, "source": "eu", "source_ip": "10.0.1.7"})
			p.tick()
			time.Sleep(24 * time.Hour)
		}
		for i := range 201 {
			p.send(http.MethodPost, fmt.Sprintf("keys/c%03d", i), object{"role": "r"})
			p.send(http.MethodPost, fmt.Sprintf("rotate/c%03d", i), nil)
		}
		stolen := p.write("rotate-self", object{"api_key": key, "source_ip": "10.0.9.7"}).text("api_key")
		p.write("verify", object{"api_key": stolen, "source": "eu", "source_ip": "10.0.9.7"})
		for range 5 { // its first use is recorded, and then it becomes current
			time.Sleep(time.Minute)
			p.tick()
		}
		if out := p.typed(doctorCommand()); !strings.Contains(out, "acme may be in the hands of a third party") {
			t.Errorf("doctor prints:\n%s\nThe rollover is %v", out, p.read("rollovers/acme"))
		}
	})
}
