// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"hash/fnv"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// user is one client of a key. It presents the same version until switchOver gives it
// the current one.
type user struct {
	key      string
	source   string
	instance string
	apiKey   string
	// down is set while the client sends no requests.
	down bool
}

// fleet are the clients of several keys.
type fleet struct {
	m     *mount
	users []*user
}

// present lets every user that is up present its key once, in one batch. A key
// must be accepted as long as its accepted_until is not over, and no longer.
func (f *fleet) present() {
	f.m.t.Helper()
	var up []*user
	var batch []any
	for _, u := range f.users {
		if !u.down {
			up = append(up, u)
			batch = append(batch, fields("api_key", u.apiKey, "source", u.source))
		}
	}
	asked := time.Now()
	data := f.m.write("verify", fields("batch_input", batch))
	answered := time.Now()
	results, err := convert[struct {
		Results []verdict `json:"batch_results"`
	}](data)
	if err != nil || len(results.Results) != len(batch) {
		f.m.t.Fatalf("verify answered %d of %d: %v", len(results.Results), len(batch), err)
	}
	for i, v := range results.Results {
		switch {
		case v.Valid && !v.AcceptedUntil.IsZero() && asked.After(v.AcceptedUntil.Add(time.Second)):
			f.m.t.Errorf("%s in %s: version %d accepted %s past its accepted_until", up[i].key, up[i].source, v.Version, asked.Sub(v.AcceptedUntil))
		case !v.Valid && (v.AcceptedUntil.IsZero() || answered.Before(v.AcceptedUntil)):
			f.m.t.Errorf("%s in %s: version %d refused with %s before its accepted_until", up[i].key, up[i].source, v.Version, v.Code)
		}
	}
}

// switchOver has the users that the function which selects change to the current
// version of their key, and confirm it. It reads each key once.
func (f *fleet) switchOver(which func(*user) bool) {
	f.m.t.Helper()
	type current struct {
		apiKey  string
		version float64
	}
	read := map[string]current{}
	for _, u := range f.users {
		if !which(u) {
			continue
		}
		now, ok := read[u.key]
		if !ok {
			creds := f.m.read("static-creds/" + u.key)
			now.apiKey, _ = creds["api_key"].(string)
			now.version, _ = creds["version"].(float64)
			read[u.key] = now
		}
		u.apiKey, u.down = now.apiKey, false
		f.m.write("confirm/"+u.key, fields("version", now.version, "instance", u.instance))
	}
}

// flaky fails the first attempt at one message in nine, by hanging up or with an error.
// Later attempts succeed.
func flaky(m message, attempt int) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(m.ID))
	switch n := h.Sum32() % 18; {
	case attempt > 1:
	case n == 0:
		return harness.HangUp
	case n == 1:
		return http.StatusInternalServerError
	}
	return http.StatusNoContent
}

// Twenty keys have ten clients each, in three sources. Most clients change to the new
// version at once. Of the keys late-*, those in ap change only after the overlap. Of
// stuck-*, those in us never do. Of crash-*, the only client in ap crashes before it
// has changed, and comes back.
func TestARolloverOfTwoHundredClientsIsWatched(t *testing.T) {
	t.Parallel()
	m := enable(t, ownRaft(t), "apikeys")
	receiver := startReceiver(t, flaky)
	receiver.hook(m, "all")
	const overlap, longest = 10 * time.Second, 35 * time.Second
	role := []any{"overlap_period", overlap.String(), "extend_until_drained", true, "drain_quiet_period", "1s", "reminders", []int{80}, "rollback_window", "1h"}
	m.role("fleet", append(role, "max_overlap_period", "1h")...)
	m.role("stuck", append(role, "max_overlap_period", longest.String())...)

	f := &fleet{m: m}
	kinds := map[string]string{} // by name of the key
	var names []string
	for i := range 20 {
		kind := []string{"prompt", "late", "stuck", "crash"}[[]int{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3}[i]]
		name, roleName := fmt.Sprintf("%s-%02d", kind, i), "fleet"
		if kind == "stuck" {
			roleName = "stuck"
		}
		names, kinds[name] = append(names, name), kind
		apiKey := m.key(name, roleName)
		for c := range 10 {
			u := &user{key: name, source: []string{"eu", "us", "ap"}[c%3], instance: fmt.Sprintf("host-%d", c), apiKey: apiKey}
			if kind == "crash" && c != 0 {
				u.source = []string{"eu", "us"}[c%2] // client 0 is alone in ap
			} else if kind == "crash" {
				u.source = "ap"
			}
			f.users = append(f.users, u)
		}
	}
	slices.Sort(names)
	crasher := f.users[slices.IndexFunc(f.users, func(u *user) bool { return u.source == "ap" && kinds[u.key] == "crash" })]
	f.present()
	m.write("confirm/"+crasher.key, fields("version", 1, "instance", crasher.instance))

	for _, name := range []string{"fleet", "stuck"} {
		m.write("roles/"+name+"/rotate", nil)
	}
	eventually(t, 30*time.Second, func() error {
		m.write("sweep", nil)
		for _, name := range names {
			if got := m.info(name).CurrentVersion; got != 2 {
				return fmt.Errorf("the current version of %s is %d", name, got)
			}
		}
		return nil
	})
	lags := func(u *user) bool {
		return kinds[u.key] == "late" && u.source == "ap" || kinds[u.key] == "stuck" && u.source == "us" || u == crasher
	}
	crasher.down = true
	f.switchOver(func(u *user) bool { return !lags(u) })
	f.present()

	// The rollovers name exactly the clients that are left behind.
	wants := map[string][]string{"prompt": {}, "late": {"ap"}, "stuck": {"us"}, "crash": {"[host-0]", "ap"}}
	settled := time.Now().Add(overlap / 8) // what was used a moment ago still counts as in use
	reaches(t, settled)
	f.present()
	if got := m.list("rollovers"); !slices.Equal(got, names) {
		t.Errorf("rollovers under way: %v, want %v", got, names)
	}
	m.leaves(names, kinds, wants)

	// After the end of the overlap that clients were told, all are still accepted.
	// Nobody may be refused between that moment and the next tick, which can extend the overlap.
	for _, name := range names {
		reaches(t, m.info(name).version(1).OverlapEnds)
	}
	f.present()
	m.write("sweep", nil)
	for _, name := range names {
		info := m.info(name).version(1)
		if kinds[name] == "prompt" && (info.State != "retired" || !strings.HasPrefix(info.Reason, "drained: ")) {
			t.Errorf("%s has drained, and is %s: %q", name, info.State, info.Reason)
		}
		if kinds[name] != "prompt" && (info.State != "retiring" || info.AcceptedUntil.Before(info.OverlapEnds.Add(time.Second)) || !strings.Contains(info.Reason, "not drained")) {
			t.Errorf("%s has laggards, and is %s until %s: %q", name, info.State, info.AcceptedUntil, info.Reason)
		}
	}

	// The late clients change now, and so does the one that crashed.
	f.switchOver(func(u *user) bool { return lags(u) && kinds[u.key] != "stuck" })
	f.present()
	wants["late"], wants["crash"] = []string{}, []string{}
	reaches(t, time.Now().Add(overlap/8))
	m.leaves(slices.DeleteFunc(slices.Clone(names), func(n string) bool { return kinds[n] == "prompt" }), kinds, wants)
	for _, name := range []string{"late-11", "crash-19"} {
		// Once the quiet period is over, the old version can be retired without force.
		eventually(t, 20*time.Second, func() error {
			if a := m.call(http.MethodPost, "retire/"+name, fields("version", 1)); !a.ok() {
				return fmt.Errorf("retire %s: %d %v", name, a.status, a.errs)
			}
			return nil
		})
	}

	// The clients left in stuck-* never change. Their old version is accepted until
	// max_overlap_period is over.
	eventually(t, longest+20*time.Second, func() error {
		f.present()
		for _, name := range names {
			if v := m.info(name).version(1); kinds[name] == "stuck" && v.State != "retired" {
				return fmt.Errorf("%s is %s until %s", name, v.State, v.AcceptedUntil)
			}
		}
		return nil
	})
	m.write("sweep", nil)
	f.present() // the clients of stuck-* in us are refused now
	for _, name := range names {
		history, kind := m.history(name), kinds[name]
		v := m.info(name).version(1)
		promoted := activations(history)[1].Time
		if by := activations(history)[1].Actor; by != "root" {
			t.Errorf("%s was rotated by %s, not by who has started the job", name, by)
		}
		if most := promoted.Add(longest); kind == "stuck" && !v.AcceptedUntil.Equal(most) {
			t.Errorf("%s was accepted until %s, want %s", name, v.AcceptedUntil, most)
		}
		told := map[string]string{}
		for _, e := range history {
			told[e.Type] = e.Detail
		}
		reminder, extension := told["rollover.reminder"], told["overlap.extended"]
		switch left := map[string]string{"late": "ap", "stuck": "us", "crash": "ap"}[kind]; {
		case kind == "prompt" && (reminder != "" || extension != "" || told["version.drained"] == "" || told["rollover.completed"] == ""):
			t.Errorf("%s: reminder %q, extended %q, drained %q, completed %q", name, reminder, extension, told["version.drained"], told["rollover.completed"])
		case kind == "stuck" && told["rollover.completed"] != "":
			t.Errorf("%s has completed: %s", name, told["rollover.completed"])
		case kind != "prompt" && (!strings.HasPrefix(extension, "not drained: ") || !strings.Contains(reminder, left+" (")):
			t.Errorf("%s: extended %q, reminder %q, which should name %s", name, extension, reminder, left)
		}
		if kind == "stuck" {
			eventually(t, 10*time.Second, func() error {
				r := m.rollover(name)
				if r.Health != "failed" || !slices.Equal(r.left(), []string{"us"}) || !strings.Contains(strings.Join(r.Evidence, "; "), "version 1 was refused after its end") {
					return fmt.Errorf("%s is %s: %v; left behind %v", name, r.Health, r.Evidence, r.left())
				}
				if !slices.ContainsFunc(m.history(name), func(e transition) bool { return e.Type == "rollover.failed" }) {
					return fmt.Errorf("%s: nobody was told how its rollover ended", name)
				}
				return nil
			})
		}
	}

	// Each event has reached the receiver under one id, in order.
	receiver.tellsHistoryOf(m, 60*time.Second, names...)
	eventually(t, 10*time.Second, func() error {
		if h := m.hookInfo("all"); h.Pending != 0 || h.Failed != 0 || h.Dropped != 0 || !h.Enabled {
			return fmt.Errorf("the webhook: %+v", h)
		}
		return nil
	})
	events := 0
	for _, name := range names {
		events += len(m.history(name))
	}
	if got := len(receiver.messages()); got != events {
		t.Errorf("the receiver was told %d events, there were %d", got, events)
	}
}

// leaves checks which clients the rollovers of keys name as left behind. kinds has the
// kind of each key, and wants the clients by kind.
func (m *mount) leaves(names []string, kinds map[string]string, wants map[string][]string) {
	m.t.Helper()
	for _, name := range names {
		r := m.rollover(name)
		if want := wants[kinds[name]]; !slices.Equal(r.left(), want) || r.From != 1 || r.To != 2 || len(r.Sources) != 3 {
			m.t.Errorf("%s: from %d to %d, %d sources; left behind %v, want %v", name, r.From, r.To, len(r.Sources), r.left(), want)
		}
	}
}
