// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// leaving returns the versions in rollovers/acme, each with its number, its health and the
// sources that still use it.
func (m *mount) leaving() string {
	m.t.Helper()
	var all []string
	for _, one := range list(m.t, m.read("rollovers/acme")["versions"]) {
		v := aMap(m.t, one)
		var names []string
		for _, l := range list(m.t, v["laggards"]) {
			names = append(names, fmt.Sprint(aMap(m.t, l)["source"]))
		}
		all = append(all, fmt.Sprintf("%v %v %s", v["from"], v["health"], strings.Join(names, ",")))
	}
	return strings.Join(all, "; ")
}

// TestASecondRotationForgetsNobody checks that a rollover still names clients of the first
// version after another rotation, while that version is accepted and after its end.
func TestASecondRotationForgetsNobody(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "10h", "rollback_window": "20h", "reminders": []any{}})
	m.use(v1, "eu")
	m.use(v1, "us")
	v2 := m.rotate("acme", nil)
	m.use(v2, "eu")
	m.pass(6 * time.Hour)
	m.use(v1, "us")
	v3 := m.rotate("acme", nil)
	m.use(v3, "eu")
	want := func(from int, health, versions string) {
		t.Helper()
		r := m.read("rollovers/acme")
		if got := m.leaving(); got != versions || number(t, r["from"]) != from || r["health"] != health {
			t.Errorf("at %s clients leave %q, and the worst is %v, %v: %v", m.clock.Now().Format(time.DateTime), got, r["from"], r["health"], r["evidence"])
		}
	}
	m.pass(121 * time.Minute)
	m.use(v3, "eu")
	want(1, "at_risk", "2 on_track ; 1 at_risk us")
	m.pass(3 * time.Hour)
	want(1, "at_risk", "2 on_track ; 1 at_risk us")
	if code := m.use(v1, "us"); code != "RETIRED" {
		t.Fatalf("version 1 is %s", code)
	}
	want(1, "failed", "2 on_track ; 1 failed us")
	if text := toJSON(m.read("rollovers/acme")["evidence"]); strings.Contains(text, "version 3 had") {
		t.Errorf("uses of version 2 count as those of version 3: %s", text)
	}
	m.shows(`apikeys_rollovers{health="failed"} 1`, `apikeys_rollovers{health="on_track"} 0`)
	m.write("extend/acme", object{"version": 1, "overlap_period": "2h"})
	m.use(v3, "us")
	m.pass(40 * time.Minute)
	want(1, "on_track", "2 on_track ; 1 on_track ")
}

// TestRolloversOfAPendingVersion checks that while a version is pending, clients have the
// active one to leave. If that has ended, the rollover goes on until the pending one is
// active.
func TestRolloversOfAPendingVersion(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "rollback_window": 0})
	m.use(m.key("acme", nil), "eu")
	m.rotate("acme", object{"activation_delay": "30m"})
	if got := m.leaving(); got != "1 on_track eu" || len(m.list("rollovers", nil)) != 1 {
		t.Errorf("clients leave %q", got)
	}
	m.write("revoke/acme", object{"version": 1, "force": true})
	if r := m.read("rollovers/acme"); m.leaving() != "" || r["health"] != "on_track" || !same(r["to"], 2) || len(m.list("rollovers", nil)) != 1 {
		t.Errorf("after the end of version 1 the rollover is %v", r)
	}
}

// TestAfterARollbackAnInstanceOnTheNewerVersionLags checks that after a rollback, an
// instance on the newer version is the one that has to change.
func TestAfterARollbackAnInstanceOnTheNewerVersionLags(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
	m.rotate("acme", nil)
	m.write("confirm/acme", object{"instance": "pod-1", "version": 2})
	m.write("rollback/acme", nil)
	laggards := list(t, m.read("rollovers/acme")["laggards"])
	if len(laggards) != 1 || aMap(t, laggards[0])["instance"] != "pod-1" {
		t.Errorf("laggards are %v", laggards)
	}
}
