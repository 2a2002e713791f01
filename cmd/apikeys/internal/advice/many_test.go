// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// rollingKey is a key of a crowd.
type rollingKey struct {
	name, health string
	ends         time.Time // when its old version ends or has ended
}

// clientsOf says how the clients of a rollover are, if it has a health.
var clientsOf = map[string]string{
	"on_track": engine.ClientsSafe, "stalled": engine.ClientsLate, "at_risk": engine.ClientsLate, "failed": engine.ClientsRefused,
}

// crowd is an engine that has only keys with a rollover under way.
type crowd struct {
	now  time.Time
	keys []rollingKey
	// old is set for an engine that cannot sort rollovers.
	old  bool
	asks int
}

func (c *crowd) answer(path string, data, out any) error {
	c.asks++
	if data == nil {
		return &vaultclient.StatusError{Status: http.StatusNotFound, Path: "apikeys/" + path}
	}
	text, err := json.Marshal(data)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, out)
}

func (c *crowd) Read(_ context.Context, path string, query url.Values, out any) error {
	switch path {
	case "inventory":
		return c.answer(path, map[string]any{"keys": []engine.Key{}}, out)
	case "rollovers":
		return c.list(query.Get("sort"), out)
	}
	for _, k := range c.keys {
		if path == "rollovers/"+k.name {
			r := engine.Rollover{From: 1, To: 2, Health: k.health, Deadline: k.ends}
			if !c.old {
				r.Clients, r.HelpVersion, r.HelpDeadline = clientsOf[k.health], 1, k.ends
				r.Attention = attentionIn(k.ends.Sub(c.now))
			}
			return c.answer(path, r, out)
		}
	}
	return c.answer(path, nil, out)
}

func (c *crowd) Write(_ context.Context, path string, _, out any) error {
	return c.answer(path, nil, out)
}

func (c *crowd) List(context.Context, string, url.Values) ([]string, error) {
	c.asks++
	return nil, nil
}

// list answers the keys sorted by health, or by name if order is empty.
func (c *crowd) list(order string, out any) error {
	if c.old && order != "" {
		return &vaultclient.StatusError{Status: http.StatusBadRequest, Reason: "sort is not a field of this path"}
	}
	place, counts := map[string]int{"failed": 0, "at_risk": 1, "stalled": 1, "on_track": 2}, map[string]int{}
	names := make([]string, len(c.keys))
	for i, k := range slices.SortedFunc(slices.Values(c.keys), func(a, b rollingKey) int {
		if order == "" {
			return strings.Compare(a.name, b.name)
		}
		return cmp.Or(place[a.health]-place[b.health], a.ends.Compare(b.ends))
	}) {
		names[i] = k.name
		counts[k.health]++
	}
	if c.old {
		return c.answer("rollovers", map[string]any{"keys": names}, out)
	}
	return c.answer("rollovers", map[string]any{"keys": names, "health": counts}, out)
}

// add adds n keys whose old versions end one minute after the other, from left on.
func (c *crowd) add(n int, name, health string, left time.Duration) {
	for i := range n {
		c.keys = append(c.keys, rollingKey{fmt.Sprintf("%s-%05d", name, i), health, c.now.Add(left + time.Duration(i)*time.Minute)})
	}
}

// TestWhatEndsFirstIsNamedAmongAnyNumberOfRollovers checks that a stalled rollover that is about
// to end is named, however many others need somebody, and that at most ten refused clients stand
// before it. The report has the number of those that are not named.
func TestWhatEndsFirstIsNamedAmongAnyNumberOfRollovers(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, tt := range map[string]struct {
		fill   func(c *crowd)
		before int    // findings that stand before the one that is about to end
		rest   string // about those that are not named
		by     time.Duration
		urgent bool
	}{
		"many are at risk": {
			func(c *crowd) { c.add(5000, "at-risk", "at_risk", 5*day) }, 0, "4801 more rollovers need attention, too", 5*day + 199*time.Minute, false,
		},
		"many have stalled and end today": {
			func(c *crowd) { c.add(300, "stalled", "stalled", time.Hour) }, 0, "101 more rollovers need attention, too", time.Hour + 199*time.Minute, true,
		},
		"many have failed": {
			func(c *crowd) { c.add(5000, "failed", "failed", -10*day) }, maxListed, "4801 more rollovers need attention, too: their clients are refused, or were", 0, true,
		},
		"many have failed and many are at risk": {
			func(c *crowd) {
				c.add(300, "failed", "failed", -day)
				c.add(300, "at-risk", "at_risk", 5*day)
			}, maxListed, "401 more rollovers need attention, too: the clients of 200 of them are refused, or were", 5*day + 99*time.Minute, true,
		},
		"all others are well": {
			func(c *crowd) { c.add(5000, "fine", "on_track", time.Minute) }, 0, "", 0, false,
		},
	} {
		for _, old := range []bool{false, true} {
			c := &crowd{now: now, old: old}
			tt.fill(c)
			c.keys = append(c.keys, rollingKey{"zeta", "stalled", now.Add(10 * time.Minute)})
			a := &Advisor{Engine: engine.New(c), Commands: Commands{Mount: "apikeys"}, Now: func() time.Time { return now }}
			r, err := a.Examine(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if old {
				if len(r.Findings) > 0 || len(r.Unseen) == 0 || !strings.Contains(strings.Join(r.Unseen, "\n"), "rollovers: the plugin on the server is older than this command, and does not support this check. This reads them one by one: apikeys keys -left-behind") {
					t.Errorf("%s, old engine: %+v", name, r)
				}
				continue
			}
			at := slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Key == "zeta" })
			if at != tt.before || r.Findings[at].Urgency != Urgent {
				t.Errorf("%s: of %d findings, the one that ends first has the place %d, want %d", name, len(r.Findings), at, tt.before)
			}
			rest := slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Key == "" })
			switch {
			case tt.rest == "" && rest < 0:
			case tt.rest == "" || rest < 0:
				t.Errorf("%s: about the others it says %v", name, r.Findings[len(r.Findings)-1])
			default:
				f := r.Findings[rest]
				if !strings.HasPrefix(f.Text, tt.rest+". ") || f.Command != "apikeys keys -left-behind" || (f.Urgency == Urgent) != tt.urgent {
					t.Errorf("%s: about the others it says %+v", name, f)
				}
				if want := now.Add(tt.by); tt.by > 0 && !f.By.Equal(want) || tt.by == 0 && !f.By.IsZero() {
					t.Errorf("%s: the first of the others ends at %s, want %s", name, f.By, want)
				}
			}
			if c.asks > 2*manyRollovers+15 {
				t.Errorf("%s: %d requests", name, c.asks)
			}
		}
	}
}
