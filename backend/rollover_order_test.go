// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestRolloversCanBeSortedByTheirNextEnd checks that sort=deadline puts first what ends first,
// and last what has no end to come.
func TestRolloversCanBeSortedByTheirNextEnd(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "10h", "rollback_window": "30h"})
	for _, name := range []string{"pending", "over", "later", "soon", "also-later", "two", "settled"} {
		m.key(name, nil)
	}
	m.rotate("over", object{"overlap_period": "1h"})
	m.rotate("two", object{"overlap_period": "9h"})
	m.pass(2 * time.Hour)
	m.rotate("pending", object{"activation_delay": "1h"})
	m.rotate("later", nil)
	m.rotate("also-later", nil)
	m.rotate("soon", object{"overlap_period": "1h"})
	m.rotate("two", object{"overlap_period": "20h"}) // version 1 still ends first, in 7 hours
	for _, c := range []struct {
		query object
		want  string
	}{
		{nil, "also-later later over pending soon two"},
		{object{"sort": "name", "after": "later", "limit": 2}, "over pending"},
		{object{"sort": "deadline"}, "soon two also-later later over pending"},
		{object{"sort": "deadline", "limit": 2}, "soon two"},
	} {
		wantEqual(t, fmt.Sprintf("%v lists", c.query), strings.Join(m.list("rollovers", c.query), " "), c.want)
	}
	m.refused(http.StatusBadRequest, logical.ListOperation, "rollovers", object{"sort": "age"}, "sort must be name, deadline or health")
	m.refused(http.StatusBadRequest, logical.ListOperation, "rollovers", object{"sort": "health", "after": "soon"}, "after needs a list that is sorted by name")
	m.refused(http.StatusBadRequest, logical.ListOperation, "rollovers", object{"sort": "deadline", "after": "soon"}, "after needs a list that is sorted by name")
}

// TestTheListOfRolloversSaysWhichNeedAttention checks the order by health, and what the list says of each
// key, with and without its uses. A version that has ended well needs no attention, whatever was recorded of
// it before.
func TestTheListOfRolloversSaysWhichNeedAttention(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "10h", "rollback_window": "48h"})
	old := map[string]string{}
	for _, name := range []string{"failed", "in-time", "late", "moved", "quiet", "soon"} {
		old[name] = m.key(name, nil)
		m.use(old[name], "eu")
	}
	next := map[string]string{}
	for name := range old {
		period := map[string]string{"failed": "1h", "in-time": "2h", "late": "6h", "soon": "5h"}[name]
		if period == "" {
			period = "10h"
		}
		next[name] = m.rotate(name, object{"overlap_period": period})
	}
	m.use(next["moved"], "eu")
	for range 9 { // after 4.5 hours
		m.pass(30 * time.Minute)
		m.use(old["late"], "eu")
		m.use(old["soon"], "eu")
		if m.clock.Now().Sub(epoch) == 90*time.Minute {
			m.use(next["in-time"], "eu")
			m.use(old["failed"], "eu") // refused
			m.tell()
		}
	}
	m.tick()
	a := m.ok(logical.ListOperation, "rollovers", object{"sort": "health"})
	wantEqual(t, "the order", fmt.Sprint(a["keys"]), "[failed soon late moved quiet in-time]")
	if got := toJSON(a["health"]); got != `{"at_risk":2,"failed":1,"on_track":3}` && got != `{"at_risk":1,"failed":1,"on_track":3,"stalled":1}` && got != `{"failed":1,"on_track":3,"stalled":2}` {
		t.Errorf("the counts are %s", got)
	}
	info := aMap(t, a["key_info"])
	for name := range old {
		r, one := m.read("rollovers/"+name), aMap(t, info[name])
		wantValues(t, "the list, of "+name, one, object{"from": r["from"], "deadline": r["deadline"], "traffic_moved": nil})
	}
	info = aMap(t, m.ok(logical.ListOperation, "rollovers", object{"use": true, "limit": 2})["key_info"])
	for _, name := range []string{"failed", "in-time"} {
		r, one := m.read("rollovers/"+name), aMap(t, info[name])
		if len(info) != 2 || one["traffic_moved"] != r["traffic_moved"] || one["health"] != r["health"] || one["from"] != r["from"] {
			t.Errorf("with its uses, the list says of %s %v, and it is %v", name, one, r)
		}
	}
}
