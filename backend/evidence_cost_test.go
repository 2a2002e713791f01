// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"testing"
	"time"
)

// TestEvidenceCostsLittle checks what evidence costs: one write for each commit that ends
// versions, one deletion later, and one page for many lines. Other commits cost nothing.
func TestEvidenceCostsLittle(t *testing.T) {
	t.Parallel()
	m, counting := countedMount(t)
	m.role(object{"overlap_period": "1h"})
	tend := func() { noErr(t, m.engineNow().evidence.Tick(t.Context())) }
	costs := func(what, ended, pages string) {
		t.Helper()
		if e, p := counting.Under("ended/").String(), counting.Under("evidence/").String(); e != ended || p != pages {
			t.Errorf("%s takes %s for what waits and %s for pages, want %s and %s", what, e, p, ended, pages)
		}
		counting.Reset()
	}
	const none = "0 gets, 0 puts, 0 deletes, 0 lists"
	counting.Reset()
	tend()
	costs("the first tick", "0 gets, 0 puts, 0 deletes, 1 lists", none)
	const keys = 600
	for i := range keys {
		m.key(fmt.Sprint("k", i), nil)
		m.rotate(fmt.Sprint("k", i), nil)
	}
	costs("a rotation with an overlap", none, none)
	for i := range 10 {
		m.write(fmt.Sprint("revoke/k", i), object{fieldVersion: 1})
	}
	costs("10 revocations", "0 gets, 10 puts, 0 deletes, 0 lists", none)
	for range 50 {
		m.clock.Advance(time.Minute)
		tend()
	}
	costs("an hour of ticks", none, none)
	m.clock.Advance(10 * time.Minute)
	tend()
	costs("to file 10 versions", "0 gets, 0 puts, 10 deletes, 0 lists", "1 gets, 1 puts, 0 deletes, 1 lists")
	m.tick() // the other overlaps are over
	costs("a tick that ends 590 versions", "0 gets, 590 puts, 0 deletes, 0 lists", none)
	m.clock.Advance(2 * time.Minute)
	tend()
	costs("to file 590 versions", "0 gets, 0 puts, 590 deletes, 0 lists", "1 gets, 1 puts, 0 deletes, 0 lists")
	if lines, _ := m.evidence(nil); len(lines) != keys {
		t.Errorf("%d versions of %d are told", len(lines), keys)
	}
	counting.Reset()
	m.reopen()
	costs("a start", none, none)
}
