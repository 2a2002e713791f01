// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// affectedKeys returns at most n of the keys that an incident is about.
func (m *mount) affectedKeys(id string, n int) []any {
	m.t.Helper()
	return list(m.t, m.ok(logical.ReadOperation, "incidents/"+id, object{"affected": n})["affected"])
}

// TestAnIncidentNamesItsKeysWhereItIsAsked checks that an incident lists its keys if the
// request asks for them, with what became of each.
func TestAnIncidentNamesItsKeysWhereItIsAsked(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		mode object
		// versions, accepted and successor of acme, before and after an hour.
		want, later string
	}{
		{object{"mode": "replace"}, "[1 2] false 3", "[1 2] false 3"},
		{object{"mode": "end"}, "[1 2] false <nil>", "[1 2] false <nil>"},
		{object{"mode": "rotate", "overlap_period": "10m"}, "[1 2] true 3", "[1 2] false 3"},
		{object{"mode": "decide"}, "[1 2] true <nil>", "[1 2] true <nil>"},
	} {
		m, _ := mountWithAcme(t, object{"overlap_period": "30m"})
		m.key("globex", nil)
		m.rotate("acme", nil)
		m.write("incidents/i", join2(object{"keys": "acme,globex", "reason": "x"}, tc.mode))
		wantEqual(t, fmt.Sprintf("%v: keys that nobody has asked for", tc.mode), m.read("incidents/i")["affected"], nil)
		look := func(want string, later bool) {
			t.Helper()
			all := m.affectedKeys("i", 5)
			if len(all) != 2 {
				t.Fatalf("%v: it answers %v", tc.mode, all)
			}
			for _, one := range all {
				if k := aMap(t, one); k["name"] == "acme" {
					if got := fmt.Sprint(k["versions"], " ", k["accepted"], " ", k["successor"]); got != want || (k["accepted_until"] != nil) != (k["accepted"] == true && !later) {
						t.Errorf("%v: it is %v, want %s", tc.mode, k, want)
					}
				}
			}
		}
		look(tc.want, false)
		m.pass(time.Hour)
		look(tc.later, true)
		wantEqual(t, "keys, of one that is asked for", len(m.affectedKeys("i", 1)), 1)
		m.refused(badStatus, logical.ReadOperation, "incidents/i", object{"affected": 1001}, "affected must be from 0 to 1000")
	}
}

// TestAPausedIncidentSaysWhatIsAccepted checks that an incident whose work has not come to a key shows
// that the key is still accepted, but no version that was made since.
func TestAPausedIncidentSaysWhatIsAccepted(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(object{"overlap_period": "1h"})
	m.key("acme", nil)
	storage.Inject(storetest.Fault{At: 1, Only: puts("key/")})
	m.send(logical.UpdateOperation, "incidents/i", object{"keys": "acme", "mode": "replace"})
	storage.Heal()
	m.write("incidents/i", object{"action": "pause"})
	m.clock.Advance(time.Second)
	m.rotate("acme", nil)
	wantValues(t, "the affected key", aMap(t, m.affectedKeys("i", 1)[0]), object{"accepted": true, "versions": []int{1}})
}

// TestAnIncidentSaysThatItsKeysAreDisabled checks that an incident does not count a leaked version as
// accepted while its key or its role is disabled.
func TestAnIncidentSaysThatItsKeysAreDisabled(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "decide"})
	for _, tc := range []struct {
		path    string
		enabled bool
		want    string
	}{
		{"keys/acme", false, "false true"}, {"roles/r", false, "false true"}, {"keys/acme", true, "false true"}, {"roles/r", true, "true <nil>"},
	} {
		m.write(tc.path, object{"enabled": tc.enabled})
		k := aMap(t, m.affectedKeys("i", 1)[0])
		wantEqual(t, fmt.Sprintf("after %s enabled=%v", tc.path, tc.enabled), fmt.Sprint(k["accepted"], " ", k["disabled"]), tc.want)
	}
}

// TestAnIncidentNamesTheSuccessorThatAnotherOneMade reports a leaked token again, while another incident replaces
// its key and after that.
func TestAnIncidentNamesTheSuccessorThatAnotherOneMade(t *testing.T) {
	t.Parallel()
	m, token := mountWithAcme(t, object{"overlap_period": "1h"})
	look := func(id, want string) {
		t.Helper()
		k := aMap(t, m.affectedKeys(id, 1)[0])
		wantEqual(t, id, fmt.Sprint(k["versions"], " ", k["accepted"], " ", k["successor"], " ", k["ended_by"]), want)
	}
	m.write("incidents/undecided", object{"tokens": token, "mode": "decide"})
	look("undecided", "[1] true <nil> <nil>")
	m.write("incidents/rotates", object{"tokens": token, "mode": "rotate", "overlap_period": "10m"})
	look("undecided", "[1] true 2 <nil>")
	m.pass(time.Hour)
	look("undecided", "[1] false 2 rotates")
	m.write("incidents/again", object{"tokens": token, "mode": "replace"})
	look("again", "[1] false 2 <nil>")
}
