// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// texts returns how many texts the JSON of a request has, including the names of fields.
// OpenBao counts them in this way.
func texts(t testing.TB, request any) (n int) {
	t.Helper()
	body := must(json.Marshal(request))
	tokens := json.NewDecoder(bytes.NewReader(body))
	for {
		token, err := tokens.Token()
		if errors.Is(err, io.EOF) {
			return n
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, is := token.(string); is {
			n++
		}
	}
}

// counting counts reports as the engine does: each number of a start once.
type counting struct {
	*engine
	t testing.TB
	// most is how many texts a request may have, and status the answer to larger ones.
	most, status int
	// bad is a key for which every request is refused. lose has the numbers of the
	// requests, from 1, whose answers are lost.
	bad  string
	lose []int

	seen     map[string]bool
	uses     map[string]uint64 // by key
	requests int
	refused  int
	asked    int
}

func (c *counting) refuses(request any, ids func(func(string) bool) bool) error {
	if texts(c.t, request) <= c.most && !ids(func(id string) bool { return id == c.bad }) {
		return nil
	}
	c.refused++
	return &vaultclient.StatusError{Op: "write", Path: "apikeys/usage", Status: c.status}
}

func (c *counting) Report(ctx context.Context, r verifier.Report) (verifier.ReportAnswer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	if err := c.refuses(r, func(is func(string) bool) bool {
		return slices.ContainsFunc(r.Entries, func(u verifier.Use) bool { return is(u.KeyID) })
	}); err != nil {
		return verifier.ReportAnswer{}, err
	}
	name := r.Boot + " " + time.Duration(r.Sequence).String()
	a := verifier.ReportAnswer{Duplicate: c.seen[name]}
	c.seen[name] = true
	for _, u := range r.Entries {
		if !a.Duplicate {
			c.uses[u.KeyID] += u.Count + u.Refused
		}
	}
	if slices.Contains(c.lose, c.requests) {
		return verifier.ReportAnswer{}, errDown
	}
	return a, ctx.Err()
}

func (c *counting) Lookup(ctx context.Context, r verifier.LookupRequest) (verifier.LookupAnswer, error) {
	c.mu.Lock()
	err := c.refuses(r, func(is func(string) bool) bool { return slices.ContainsFunc(r.KeyIDs, is) })
	c.asked++
	c.mu.Unlock()
	if err != nil {
		return verifier.LookupAnswer{}, err
	}
	return c.engine.Lookup(ctx, r)
}

// TestAReportThatIsTooLargeIsDivided checks that every use counts once if a report has to
// be divided, whatever the answers are, and even if some of them are lost.
func TestAReportThatIsTooLargeIsDivided(t *testing.T) {
	const keys, times = 300, 3
	for name, c := range map[string]struct {
		counting
		later bool // the limit comes after a report was sent and its answer was lost
		lost  uint64
	}{
		"by the limit of OpenBao":          {counting: counting{most: 1000, status: http.StatusBadRequest}},
		"with 413":                         {counting: counting{most: 100, status: http.StatusRequestEntityTooLarge}},
		"with 400":                         {counting: counting{most: 100, status: http.StatusBadRequest}},
		"with 413, some answers lost":      {counting: counting{most: 300, status: http.StatusRequestEntityTooLarge, lose: []int{5, 6, 9}}},
		"with 400, some answers lost":      {counting: counting{most: 300, status: http.StatusBadRequest, lose: []int{4, 5, 7, 11}}},
		"after it was counted":             {counting: counting{most: 1000, status: http.StatusRequestEntityTooLarge, lose: []int{2}}, later: true},
		"for one entry":                    {counting: counting{most: 1000, status: http.StatusBadRequest, bad: "a key"}, lost: times},
		"for one entry, with 413":          {counting: counting{most: 1000, status: http.StatusRequestEntityTooLarge, bad: "a key"}, lost: times},
		"whatever is in it, up to the end": {counting: counting{most: 5, status: http.StatusBadRequest}, lost: keys * times},
	} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e := newEngine()
			ids, tokens := e.manyKeys(t, keys)
			proxy := c.counting
			proxy.engine, proxy.t, proxy.seen, proxy.uses = e, t, map[string]bool{}, map[string]uint64{}
			v := start(t, e, func(config *verifier.Config) { config.Engine, config.FirstFill = &proxy, true })
			time.Sleep(poll)
			synctest.Wait()
			if c.bad != "" {
				e.set(func() { proxy.bad = ids[keys/2] })
			}
			for range times {
				v.acceptsAll(tokens)
			}
			if c.later {
				time.Sleep(11 * time.Second)
				e.set(func() { proxy.most = 200 })
			}
			time.Sleep(3 * time.Minute)
			v.hasReportedAllBut(c.lost)
			e.set(func() {
				total := uint64(0)
				for id, n := range proxy.uses {
					if total += n; n != times {
						t.Errorf("%d uses of %s were counted, want %d", n, id, times)
					}
				}
				if total != keys*times-c.lost {
					t.Errorf("%d uses were counted of %d", total, keys*times)
				}
				if limited := c.most != 1000 || c.bad != "" || c.later; limited != (proxy.refused > 0) || proxy.refused > 100 {
					t.Errorf("%d of %d requests were refused", proxy.refused, proxy.requests)
				}
			})
		})
	}
}

// TestAReportIsMadeAsSmallAsTheLastOneHadToBe checks that after the first refusal, all
// reports are small enough.
func TestAReportIsMadeAsSmallAsTheLastOneHadToBe(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, tokens := e.manyKeys(t, 1000)
		proxy := &counting{engine: e, t: t, most: 300, status: http.StatusRequestEntityTooLarge, seen: map[string]bool{}, uses: map[string]uint64{}}
		v := start(t, e, func(config *verifier.Config) { config.Engine, config.FirstFill = proxy, true })
		time.Sleep(poll)
		for range 5 {
			v.acceptsAll(tokens)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(10 * time.Second)
		e.set(func() {
			if len(proxy.uses) != len(tokens) || proxy.refused > 2 {
				t.Errorf("use of %d keys was counted, and %d of %d requests were refused", len(proxy.uses), proxy.refused, proxy.requests)
			}
		})
	})
}

// TestALookupThatIsTooLargeIsDivided checks this for the lookup after a reset, which
// fetches all keys in use together.
func TestALookupThatIsTooLargeIsDivided(t *testing.T) {
	for name, status := range map[string]int{"with 413": http.StatusRequestEntityTooLarge, "with 400": http.StatusBadRequest} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e := newEngine()
			_, tokens := e.manyKeys(t, 400)
			proxy := &counting{engine: e, t: t, most: 60, status: status, seen: map[string]bool{}, uses: map[string]uint64{}}
			v := polled(t, e, func(config *verifier.Config) { config.Engine = proxy })
			time.Sleep(5 * poll)
			for range 2 { // the second use comes from the cache, and shows that the key is in use
				v.acceptsAll(tokens)
			}
			e.restart()
			e.set(func() { proxy.asked = 0 })
			time.Sleep(2 * poll)
			synctest.Wait()
			before := 0
			e.set(func() {
				if before = proxy.asked; proxy.refused == 0 || before > 40 {
					t.Errorf("%d lookups, %d were refused", before, proxy.refused)
				}
			})
			v.acceptsAll(tokens)
			e.set(func() {
				if proxy.asked != before {
					t.Errorf("%d keys had to be asked for again", proxy.asked-before)
				}
			})
			// If a lookup of a single key is refused, the others are not tried one by
			// one.
			e.set(func() { proxy.most, proxy.asked = 0, 0 })
			e.restart()
			time.Sleep(2 * poll)
			e.set(func() {
				if proxy.asked > 60 {
					t.Errorf("%d lookups, all of them in vain", proxy.asked)
				}
			})
		})
	}
}

// TestRefusalsAreReportedByCode checks that refusals have entries of their own in reports.
func TestRefusalsAreReportedByCode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, first := withKey(t)
		second := e.rotate(t, id, time.Minute)
		time.Sleep(2 * time.Minute)
		v.accepts(second)
		for range 3 {
			v.refuses(record.CodeRetired, first, verifier.Check{})
		}
		v.refuses(record.CodeInsufficientScope, second, verifier.Check{Scopes: []string{"admin"}})
		v.stop()
		got := map[verifier.Use][2]uint64{} // accepted and refused; a report may be due between two requests
		for _, u := range e.entries() {
			of := verifier.Use{KeyID: u.KeyID, Version: u.Version, Source: u.Source, Code: u.Code}
			got[of] = [2]uint64{got[of][0] + u.Count, got[of][1] + u.Refused}
		}
		want := map[verifier.Use][2]uint64{
			{KeyID: id, Version: 2, Source: "eu"}:                                     {1, 0},
			{KeyID: id, Version: 1, Source: "eu", Code: record.CodeRetired}:           {0, 3},
			{KeyID: id, Version: 2, Source: "eu", Code: record.CodeInsufficientScope}: {0, 1},
		}
		if !maps.Equal(got, want) {
			t.Errorf("reported %+v, want %+v", got, want)
		}
	})
}
