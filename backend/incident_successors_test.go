// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// leftWithout returns a mount with an incident about acme and beta, which had to be left without
// successors, because nobody could have read them.
func leftWithout(t *testing.T) *mount {
	t.Helper()
	m, _ := mountWithAcme(t, object{"retrievable": false})
	m.key("beta", nil)
	m.wantMissingSuccessors("opened", m.write("incidents/i", object{"keys": "acme,beta", "mode": "replace"}), 0, "acme", "beta")
	return m
}

// wantMissingSuccessors checks which keys still have no successor, and how many have got one, by what an
// incident answers.
func (m *mount) wantMissingSuccessors(when string, i object, made int, names ...string) {
	m.t.Helper()
	var described []string
	for _, f := range list(m.t, i["failures"]) {
		described = append(described, text(m.t, aMap(m.t, f)["key"]))
	}
	slices.Sort(described)
	if got, want := fmt.Sprint(i["successors"], i["failed"], described), fmt.Sprint(made, len(names), names); got != want {
		m.t.Errorf("%s, the incident says of successors, failed and failures %s, want %s", when, got, want)
	}
	if says := strings.Contains(toJSON(i["checklist"]), "left without a new one"); i["state"] != "closed" && says != (len(names) > 0) {
		m.t.Errorf("%s, the checklist is %v", when, i["checklist"])
	}
}

// TestAnIncidentNoticesARotationByHand checks that an incident counts the successor that an
// operator has made for it, whoever asks first, and also if the process was killed right after
// the rotation.
func TestAnIncidentNoticesARotationByHand(t *testing.T) {
	t.Parallel()
	for name, killed := range map[string]bool{"the same process": false, "another process": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := leftWithout(t)
			next := func() {
				if killed {
					memory := m.memory.Clone()
					m = newMountOn(t, memory, memory, clock.NewManual(m.clock.Now()))
					if err := m.engineNow().incidents.Count(t.Context(), "i", true); err != nil { // as in the background
						t.Fatal(err)
					}
				}
			}
			m.rotate("acme", nil)
			next()
			m.wantMissingSuccessors("after a rotation", m.read("incidents/i"), 1, "beta")
			wantSaid(t, "nobody has given the key to its client", evidenceOfItem(t, m.read("incidents/i"), "told"), "0 of 2 holders")
			m.rotate("acme", nil)
			next()
			m.wantMissingSuccessors("after a second one", m.read("incidents/i"), 1, "beta")
			m.rotate("beta", nil)
			next()
			stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
			m.wantMissingSuccessors("after a tick", m.write("incidents/i", object{"action": "note", "reason": "x"}), 2)
			m.wantMissingSuccessors("resumed all the same", m.write("incidents/i", object{"action": "resume"}), 2)
		})
	}
}

// TestAClosedIncidentHasCountedTheLastRotation checks that closing an incident counts the
// successors that were made just before.
func TestAClosedIncidentHasCountedTheLastRotation(t *testing.T) {
	t.Parallel()
	m := leftWithout(t)
	m.rotate("acme", nil)
	m.wantMissingSuccessors("closed", m.write("incidents/i", object{"action": "close", "force": true, "reason": "a drill"}), 1, "beta")
}

// TestADeletedKeyNeedsNoSuccessor checks that an incident asks nobody to rotate a key that was
// deleted, and does not say that it had got a successor.
func TestADeletedKeyNeedsNoSuccessor(t *testing.T) {
	t.Parallel()
	m := leftWithout(t)
	m.remove("keys/acme")
	m.wantMissingSuccessors("after a deletion", m.read("incidents/i"), 0, "beta")
	m.wantMissingSuccessors("resumed", m.write("incidents/i", object{"action": "resume"}), 0, "beta")
	m.rotate("beta", nil)
	m.wantMissingSuccessors("after a rotation", m.read("incidents/i"), 1)
}

// TestANoteFromABitmapIsTakenOver checks that an incident which commit 433cc90 has stored still knows
// that a client was told by phone, and is counted from its keys apart from that.
func TestANoteFromABitmapIsTakenOver(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.key("beta", nil)
	m.write("incidents/i", object{"keys": "acme,beta", "mode": "replace"})
	var mark string
	m.editStored("incident/i", func(i object) {
		mark = text(t, i["mark"])
		i["counts_made"], i["unmade_known"] = true, true
		delete(i, "as_of")
	})
	for place, name := range []string{"acme", "beta"} {
		m.editStored("key/"+m.keyID(name), func(k object) {
			job := aMap(t, list(t, k["jobs"])[0])
			job["place"] = place
			delete(job, "versions")
			delete(job, "needs")
		})
	}
	told := make([]byte, 1<<12)
	told[0] = 0b10
	m.put("incidentpart/"+mark+"/page-0", []byte(toJSON(object{"schema": 1, "made": told, "told": told, "adopted": make([]byte, 1<<12)})))
	m = newMountOn(t, m.memory, m.memory, clock.NewManual(m.clock.Now()))
	m.clock.Advance(time.Second)
	eventually(t, "the keys counted", func() bool { return m.read("incidents/i")["as_of"] != nil })
	if why := evidenceOfItem(t, m.read("incidents/i"), "told"); !strings.Contains(why, "1 of 2 holders") || !strings.HasSuffix(why, "waiting for acme") {
		t.Errorf("one client was told by phone, and the evidence is %q", why)
	}
	if i := m.read("incidents/i"); itemsOf(t, i)["ended"] != "passed" || number(t, i["successors"]) != 2 {
		t.Errorf("the incident is %v", i)
	}
}

// TestIncidentsCostARotationNothing checks that a rotation accesses storage for no incident, also if
// it makes the successor that one waits for. Reading an incident costs nothing as long as nothing has
// failed.
func TestIncidentsCostARotationNothing(t *testing.T) {
	t.Parallel()
	m := leftWithout(t)
	m.key("other", nil)
	counting := storetest.NewCounting(m.memory)
	m = newMountOn(t, m.memory, counting, clock.NewManual(m.clock.Now()))
	for _, name := range []string{"acme", "beta", "other"} {
		m.read("keys/" + name)
	}
	stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
	m.engineNow().incidents.Stop()
	counting.Reset()
	if m.read("incidents/i"); counting.Total().All() != 0 {
		t.Errorf("reading an incident costs %v", counting.Ops())
	}
	for _, name := range []string{"other", "acme"} {
		m.rotate(name, nil)
		for _, op := range counting.Ops() {
			if strings.HasPrefix(op.Path, "incident") {
				t.Errorf("a rotation of %s costs %v", name, op)
			}
		}
	}
}

// TestARotationThatFailsIsNoSuccessor checks that an incident counts a rotation only once it is
// stored.
func TestARotationThatFailsIsNoSuccessor(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(object{"retrievable": false})
	m.key("acme", nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	m.failsAt(storage, storetest.Fault{At: 1, Only: puts("key/")}, "rotate/acme", nil)
	m.wantMissingSuccessors("after a rotation that has failed", m.read("incidents/i"), 0, "acme")
	m.rotate("acme", nil)
	m.wantMissingSuccessors("after the next one", m.read("incidents/i"), 1)
}

// TestEachKeyWithoutASuccessorIsNamedInTime checks that somebody who rotates the keys that an incident names
// as failures gets to the end of them, although it names only some at a time.
func TestEachKeyWithoutASuccessorIsNamedInTime(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"retrievable": false})
	m.numberedKeys(130) // an incident remembers 100
	m.write("incidents/i", object{"role": "r", "mode": "replace"})
	for left := 130; left > 0; {
		m.sweepIncidents()
		i := m.read("incidents/i")
		named := list(t, i["failures"])
		if number(t, i["failed"]) != left || len(named) != min(left, 20) {
			t.Fatalf("%d keys have no successor, and the incident says %v and names %d", left, i["failed"], len(named))
		}
		for _, f := range named {
			m.code(m.rotate(text(t, aMap(t, f)["key"]), nil))
			left--
		}
		m.tell()
	}
	m.wantItems("all were rotated and used", "i", map[string]string{"told": "passed", "adopted": "passed"})
}

// TestEachClientIsNamedUntilItWasTold checks that clients who have fetched their key, and do not use it yet, take no
// place from those who were not told, nor these from the failures.
func TestEachClientIsNamedUntilItWasTold(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/hidden", object{"retrievable": false})
	var all []string
	for n := range 160 { // an incident remembers 100
		name, role := fmt.Sprint("key-", n), "r"
		if n >= 130 {
			name, role = fmt.Sprint("hidden-", n), "hidden"
		}
		m.key(name, object{"role": role})
		all = append(all, name)
	}
	m.write("incidents/i", object{"keys": strings.Join(all, ","), "mode": "replace"})
	for left := len(all); left > 0; {
		m.sweepIncidents()
		i := m.read("incidents/i")
		_, waiting, _ := strings.Cut(evidenceOfItem(t, i, "told"), "waiting for ")
		waiting, _, _ = strings.Cut(waiting, ";")
		waiting, _, _ = strings.Cut(waiting, " and ")
		names := strings.Split(waiting, ", ")
		if failed := number(t, i["failed"]); len(names) != min(left, 20) || len(list(t, i["failures"])) != min(failed, 20) {
			t.Fatalf("%d clients were not told, and %d keys have failed: the incident is %v", left, failed, toJSON(i))
		}
		for _, name := range names {
			if strings.HasPrefix(name, "hidden-") {
				m.code(m.rotate(name, nil))
			} else {
				m.read("static-creds/" + name)
			}
			left--
		}
		m.tell()
	}
	m.wantItems("all were told", "i", map[string]string{"told": "passed", "adopted": "waiting"})
}
