// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// TestACacheReportsUses checks which reports are counted, and that a client cannot send one
// in the query that its proxy passes on.
func TestACacheReportsUses(t *testing.T) {
	t.Parallel()
	const id = "0aB3dE6gH9jK"
	g := newTestGateway(t, testConfig)
	var counted []reported
	g.addUses = func(keyID string, version int, source string, n uint64) {
		counted = append(counted, reported{keyID: keyID, version: version, source: source, count: n})
	}
	for body, c := range map[string]struct {
		peer   string
		status int
		want   []reported
	}{
		"3 " + id + " 1 shop\n20 " + id + " 2 \n": {"127.0.0.1:5555", http.StatusNoContent, []reported{{id, "shop", 1, 3}, {id, "", 2, 20}}},
		"":                             {"127.0.0.1:5555", http.StatusNoContent, nil},
		"4 " + id + " 1 \n":            {"198.51.100.7:5555", http.StatusForbidden, nil},
		"5 " + id + " 1 \n5 " + id:     {"127.0.0.1:5555", http.StatusBadRequest, nil},
		"-1 " + id + " 1 \n":           {"127.0.0.1:5555", http.StatusBadRequest, nil},
		"1 " + id + " 0 \n":            {"127.0.0.1:5555", http.StatusBadRequest, nil},
		"1 " + goodKey + " 1 source\n": {"127.0.0.1:5555", http.StatusBadRequest, nil},
	} {
		counted = nil
		w := g.from(c.peer, httptest.NewRequest(http.MethodPost, UsesPath, strings.NewReader(body)))
		if w.StatusCode != c.status || !slices.Equal(counted, c.want) {
			t.Errorf("%q from %s: %d, counted %v; want %d, %v", body, c.peer, w.StatusCode, counted, c.status, c.want)
		}
	}
}

func TestACacheIsToldWhatAnAnswerDependsOn(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig)
	for query, want := range map[string][2]string{"": {}, "?" + forCache: {"authorization,x-api-key,?", "shop"}} {
		w := g.from("127.0.0.1:5555", ordersRequest(AuthPath+query))
		if got := [2]string{w.Header.Get(fieldPlaces), w.Header.Get(fieldSource)}; w.StatusCode != http.StatusOK || got != want {
			t.Errorf("%q: %d with %q, want %q", query, w.StatusCode, got, want)
		}
	}
}
