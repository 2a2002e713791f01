// SPDX-License-Identifier: MPL-2.0

package scale

import (
	"fmt"
	"net/http"
	"time"
)

// manyDue is how many keys become due at once, on servers that have as many.
const manyDue = 100_000

// sweep has the engine sweep, and returns how many keys that changed.
func (l *load) sweep() int {
	l.t.Helper()
	return l.number(l.must(http.MethodPost, "apikeys/sweep", fields{}), "keys")
}

// due measures one sweep in each of so many minutes. Each time n keys are due at once.
func (m *meter) due(n, minutes int) {
	m.t.Helper()
	m.dueKeys("each-minute", n)
	m.sweepDue(opDue, "each-minute", n, minutes, func() {
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute + 50*time.Millisecond)))
	})
}

// becomeDue imports n keys that are to rotate each minute, and returns when all of them
// are due unless something rotates them before. One minute of the engine's index takes
// 5,000 keys, and the others go into later ones. A schedule with longer intervals would
// not do: keys that are late by minutes are spread over a tenth of an interval, and not
// rotated at once.
func (m *meter) becomeDue(n int) time.Time {
	m.t.Helper()
	m.dueKeys("at-once", n)
	const aMinute = 5_000
	return time.Now().Add(time.Duration(n/aMinute+2) * time.Minute)
}

// dueKeys imports keys of a role of their own, which rotate each minute.
func (m *meter) dueKeys(role string, n int) {
	m.t.Helper()
	m.must(http.MethodPost, "apikeys/roles/"+role, fields{"rotation_schedule": "* * * * *", "overlap_period": "0", "max_accepted_versions": 2})
	m.importKeys(role, role, n)
}

// sweepDue measures sweeps that find all n keys of a role due, each after a call of
// wait. Then it ends the role's schedule. The plugin's own tick may rotate some of the
// keys first, so the cost is divided by the number that the sweep rotated. Sweeps with
// less than half of the keys are left out.
func (m *meter) sweepDue(operation, role string, n, rounds int, wait func()) {
	m.t.Helper()
	some := []int{0, n / 2, n - 1}
	versions := func() (all []int) {
		for _, i := range some {
			all = append(all, m.number(m.must(http.MethodGet, fmt.Sprintf("apikeys/keys/%s-%07d", role, i), nil), "current_version"))
		}
		return all
	}
	var all []cost
	for try := 0; len(all) < rounds && try < 10*rounds; try++ {
		wait()
		earlier := versions()
		before, began := m.cpu(), time.Now()
		keys := m.sweep()
		took, busy := time.Since(began), m.cpu().since(before)
		if keys*2 < n {
			continue
		}
		for i, version := range versions() {
			if version <= earlier[i] {
				m.t.Errorf("%s: a sweep that changed %d keys left key %d at version %d", operation, keys, some[i], version)
			}
		}
		all = append(all, cost{units: keys, took: took, busy: busy})
	}
	m.must(http.MethodPost, "apikeys/roles/"+role, fields{"disable_automated_rotation": true})
	m.untilIdle() // a job moves the keys in the due index
	if len(all) < rounds {
		m.t.Errorf("%s: %d of %d sweeps took half of the keys", operation, len(all), rounds)
		return
	}
	m.note(operation, "key due", all)
}
