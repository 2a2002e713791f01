// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

func TestNoRequestFailsThroughRotations(t *testing.T) {
	for name, overlap := range map[string]time.Duration{"without overlap": 0, "with overlap": 300 * time.Millisecond} {
		for name2, test := range map[string]struct {
			lag   time.Duration
			every time.Duration
		}{
			"an origin that follows at once": {0, 500 * time.Millisecond},
			"an origin that is late":         {800 * time.Millisecond, 3 * time.Second},
		} {
			t.Run(name+" and "+name2, func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
					w.lag = test.lag
					w.fetchTakes, w.requestTakes = upTo(20*time.Millisecond), upTo(30*time.Millisecond)
					time.Sleep(test.lag) // until the origin has the first version
					run(t, s)
					ctx, stop := context.WithCancel(t.Context())
					var wg sync.WaitGroup
					var sent atomic.Int64
					for worker := range 10 {
						wg.Go(func() {
							for n := 0; ctx.Err() == nil; n++ {
								equal(t, "status %d", post(t, api, fmt.Sprintf("%d/%d", worker, n)), http.StatusOK)
								sent.Add(1)
							}
						})
					}
					for range 100 {
						time.Sleep(upTo(test.every)() + time.Millisecond)
						w.rotate(overlap)
					}
					stop()
					wg.Wait()
					t.Logf("%d requests, %d refusals, %d looks", sent.Load(), w.refusals, w.fetches)
					if w.refusals < 50 && overlap == 0 {
						t.Error("hardly a request was refused: this proves nothing")
					}
					equal(t, "%d bodies were left open", w.open, 0)
				})
			})
		}
	}
}

// TestALookThatBeganBeforeTheRefusalIsNotTrusted checks that a Fetch that began before the
// rotation does not end the search for the new key, because it returns the old one.
func TestALookThatBeganBeforeTheRefusalIsNotTrusted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.see(func() { w.fetchTakes = func() time.Duration { return time.Second } })
		go func() { _ = s.Refresh(t.Context()) }()
		time.Sleep(1500 * time.Millisecond) // it has read version 1, and its answer is on the way
		w.rotate(0)
		accepted(t, api)
	}, func(c *consumer.Config) { c.Patience = time.Nanosecond })
}

func TestAKeyThatIsNewerAlreadyCostsNoLook(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.see(func() { w.requestTakes = func() time.Duration { return time.Second } })
		var wg sync.WaitGroup
		wg.Go(func() { accepted(t, api) })
		time.Sleep(500 * time.Millisecond) // the request is on its way with version 1
		w.rotate(0)
		must(t, s.Refresh(t.Context()))
		before := w.fetched()
		wg.Wait()
		if w.refusals != 1 || w.fetched() != before {
			t.Errorf("%d refusals, %d looks", w.refusals, w.fetched()-before)
		}
	})
}

func TestABodyThatCannotBeSentAgainGetsItsAnswer(t *testing.T) {
	for name, getBody := range map[string]func() (io.ReadCloser, error){
		"without GetBody":      nil,
		"with a GetBody fault": func() (io.ReadCloser, error) { return nil, errors.New("gone") },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
				post(t, api, "first")
				w.rotate(0)
				body := &closing{Reader: strings.NewReader("once")}
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://api.test/", body)
				req.GetBody = getBody
				resp, err := api.Do(req)
				must(t, err)
				answer, _ := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusUnauthorized || string(answer) != "answer" || !body.closed {
					t.Errorf("status %d, %q, closed: %t", resp.StatusCode, answer, body.closed)
				}
				equal(t, "%d requests", w.requests, 2)
				synctest.Wait()
				equal(t, "the next request would be sent with version %d", s.Current().Version(), 2)
			})
		})
	}
}

func TestARefusalDuringAnOlderLookStartsAnother(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
		post(t, api, "first")
		synctest.Wait()
		w.see(func() { w.fetchTakes = func() time.Duration { return time.Second } })
		go func() { _ = s.Refresh(t.Context()) }()
		time.Sleep(1500 * time.Millisecond) // it has read version 1, and its answer is on the way
		w.rotate(0)
		resp, err := api.Post("https://api.test/", "", &closing{Reader: strings.NewReader("once")})
		must(t, err)
		_ = resp.Body.Close()
		time.Sleep(time.Minute)
		if v := s.Current().Version(); v != 2 || w.fetched() != 3 {
			t.Errorf("after %d looks, the next request would be sent with version %d", w.fetched(), v)
		}
	})
}

type closing struct {
	io.Reader
	closed bool
}

func (c *closing) Close() error {
	c.closed = true
	return nil
}

// TestOnlyARefusalIsRepeated checks that a request is sent again only after status 401.
// Repeating any other one could do something twice.
func TestOnlyARefusalIsRepeated(t *testing.T) {
	const lost = 0
	for _, status := range []int{lost, 200, 204, 302, 400, 402, 403, 404, 407, 429, 500, 502, 503, 504} {
		requests := 0
		base := roundTrip(func(r *http.Request) (*http.Response, error) {
			if requests++; status == lost {
				return nil, errors.New("connection reset")
			}
			return &http.Response{StatusCode: status, Body: http.NoBody, Header: http.Header{}, Request: r}, nil
		})
		api := newClient(t, newWorld(t).source(), consumer.TransportConfig{Hosts: []string{"api.test"}, Base: base})
		if got, err := get(t.Context(), api, "https://api.test/"); requests != 1 || got != status {
			t.Errorf("status %d: %d requests, answered %d, %v", status, requests, got, err)
		}
	}
}

// get returns the status of the answer to a request without a body.
func get(ctx context.Context, api *http.Client, url string) (int, error) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	resp, err := api.Do(req)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestAKeyThatIsRefusedForGoodCostsLittle checks that requests stop waiting for a new key
// if there is none.
func TestAKeyThatIsRefusedForGoodCostsLittle(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.revoke()
		before := w.fetched()
		equal(t, "the first request waited %s", refused(t, api, "/orders"), 2*time.Second)
		if looks := w.fetched() - before; looks > 7 {
			t.Errorf("%d looks for the first request", looks)
		}
		before, began := w.fetched(), time.Now()
		for range 20 {
			refused(t, api, "/orders")
		}
		took, looks := time.Since(began), w.fetched()-before
		if took > 20*time.Second || looks > 20 {
			t.Errorf("20 more requests took %s and %d looks", took, looks)
		}
		// The client still notices the next rotation.
		w.rotate(0)
		accepted(t, api)
		equal(t, "%d bodies were left open", w.open, 0)
	})
}

// TestA401OfItsOwnMakesNoOtherRequestMissARotation has an endpoint that answers 401 for
// other reasons than the key. That must not keep other requests from finding a new key.
func TestA401OfItsOwnMakesNoOtherRequestMissARotation(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.odd, w.lag = "/odd", 400*time.Millisecond
		time.Sleep(w.lag) // until the origin has the first version
		for i, atMost := range []time.Duration{2 * time.Second, time.Second} {
			if took := refused(t, api, "/odd"); took > atMost {
				t.Errorf("request %d took %s", i, took)
			}
		}
		time.Sleep(5 * time.Second) // after this, the next Fetch is made at once
		w.rotate(0)
		accepted(t, api)
		// With the new key, the endpoint is tried again in vain, and once more after half a
		// minute.
		for range 2 {
			equal(t, "it took %s", refused(t, api, "/odd"), 2*time.Second)
			time.Sleep(30 * time.Second)
		}
	})
}

// refusedAtManyPaths lets the key be accepted once, and then refused at a hundred paths at once.
func refusedAtManyPaths(t *testing.T, w *world, api *http.Client) {
	post(t, api, "first")
	w.odd = "/odd"
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() { refused(t, api, fmt.Sprint("/odd/", i)) })
	}
	all.Wait()
}

// TestAKeyThatIsRefusedEverywhereCostsLittle checks that requests soon stop waiting for a
// new key if this one is refused on every path. Once any path accepts it, they wait again.
func TestAKeyThatIsRefusedEverywhereCostsLittle(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		refusedAtManyPaths(t, w, api)
		if took := refused(t, api, "/odd/1000"); took > time.Second {
			t.Errorf("after a hundred refusals one more waited %s", took)
		}
		w.lag = 400 * time.Millisecond
		accepted(t, api)
		equal(t, "the key is accepted, and a request waited %s", refused(t, api, "/odd/1001"), 2*time.Second)
		time.Sleep(5 * time.Second)
		w.rotate(0)
		accepted(t, api)
	})
}

// TestAPlaceThatAcceptedTheKeyWaitsHoweverManyRefuseIt checks that a path that has accepted
// the key waits for a new one, even if many others refuse it. Once the key is refused
// there, too, requests soon stop waiting.
func TestAPlaceThatAcceptedTheKeyWaitsHoweverManyRefuseIt(t *testing.T) {
	for name, revoked := range map[string]bool{"rotated": false, "revoked": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
				refusedAtManyPaths(t, w, api)
				w.lag = 400 * time.Millisecond
				time.Sleep(5 * time.Second) // after this, the next Fetch is made at once
				if !revoked {
					w.rotate(0)
					accepted(t, api)
					return
				}
				w.revoke()
				for i, atMost := range []time.Duration{2 * time.Second, time.Second} {
					if took := refused(t, api, "/orders"); took > atMost {
						t.Errorf("request %d after the revocation took %s", i, took)
					}
				}
			})
		})
	}
}

// TestTheWholeBodyIsSentAgainAfterASlowLook also checks that a request waits for the answer to a
// Fetch that has begun, even if that takes longer than Patience.
func TestTheWholeBodyIsSentAgainAfterASlowLook(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.rotate(0)
		w.see(func() { w.fetchTakes = func() time.Duration { return 4 * time.Second } })
		body := strings.Repeat("0123456789", 1000)
		if status := post(t, api, body); status != http.StatusOK || !slices.Equal(w.bodies[1:], []string{body, body}) {
			t.Errorf("status %d, or the server has not seen the body twice", status)
		}
	})
}

func TestAWaitingRequestEndsWithItsContext(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		post(t, api, "first")
		w.revoke()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		status, err := get(ctx, api, "https://api.test/")
		if took := time.Since(began); took != 3*time.Second || status != http.StatusUnauthorized {
			t.Errorf("status %d after %s: %v", status, took, err)
		}
	}, func(c *consumer.Config) { c.Patience = time.Hour })
}

func TestTheFirstRequestWaitsForTheFirstKey(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _ *consumer.Source, api *http.Client) {
		w.fetchErr = errors.New("vault is sealed")
		time.AfterFunc(5*time.Second, func() { w.fails(nil) })
		accepted(t, api)
		if looks := w.fetched(); looks > 12 {
			t.Errorf("%d looks in 5 seconds", looks)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fetchErr = errors.New("vault is sealed")
		began := time.Now()
		body := &closing{Reader: strings.NewReader("x")}
		_, err := w.client(w.source()).Post("https://api.test/", "text/plain", body) //nolint:bodyclose // there is none
		if err == nil || !strings.Contains(err.Error(), "there is no API key yet: vault is sealed") || time.Since(began) != 10*time.Second || !body.closed {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestTheKeyGoesToNamedHostsOnly(t *testing.T) {
	t.Parallel()
	var got []string // host and key of each request
	var mu sync.Mutex
	serve := func(name string) *httptest.Server {
		mux := http.NewServeMux()
		mux.HandleFunc("/to", func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, r.URL.Query().Get("url"), http.StatusTemporaryRedirect) //nolint:gosec // an open redirect is what is tested
		})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			got = append(got, name+" "+r.Header.Get("X-API-Key"))
			mu.Unlock()
			mux.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		return server
	}
	mine, other := serve("mine"), serve("other")
	api := newClient(t, newWorld(t).source(), consumer.TransportConfig{Hosts: []string{mine.URL}, SetKey: consumer.Header("X-API-Key")})
	t.Cleanup(api.CloseIdleConnections)
	for name, test := range map[string]struct {
		url  string
		want string
	}{
		"direct":               {mine.URL + "/", "mine " + at(1)},
		"redirect to itself":   {mine.URL + "/to?url=/", "mine " + at(1) + ", mine " + at(1)},
		"redirect elsewhere":   {mine.URL + "/to?url=" + other.URL, "mine " + at(1) + ", other "},
		"redirect and back":    {mine.URL + "/to?url=" + other.URL + "/to?url=" + mine.URL, "mine " + at(1) + ", other , mine "},
		"upper case is itself": {strings.Replace(mine.URL, "http://", "HTTP://", 1), "mine " + at(1)},
	} {
		got = nil
		if _, err := get(t.Context(), api, test.url); err != nil || strings.Join(got, ", ") != test.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
	for _, url := range []string{other.URL, strings.Replace(mine.URL, "http://", "https://", 1), strings.Replace(mine.URL, "127.0.0.1", "localhost", 1)} {
		got = nil
		if _, err := get(t.Context(), api, url); err == nil || !strings.Contains(err.Error(), "is not one of the hosts that may be given the API key") || len(got) > 0 {
			t.Errorf("%s: %v, %v", url, got, err)
		}
	}
}

func TestHostsAreExact(t *testing.T) {
	w := newWorld(t)
	for host, test := range map[string]struct{ yes, no []string }{
		"api.example.com":         {[]string{"https://api.example.com/x", "https://API.example.com:443/", "https://api.example.com./"}, []string{"http://api.example.com/", "https://api.example.com:8443/", "https://example.com/", "https://x.api.example.com/", "https://api.example.com.evil.com/"}},
		"api.example.com:8443":    {[]string{"https://api.example.com:8443/"}, []string{"https://api.example.com/"}},
		"http://127.0.0.1:8080":   {[]string{"http://127.0.0.1:8080/"}, []string{"http://127.0.0.1/", "http://127.0.0.1.example.com:8080/", "http://localhost:8080/"}},
		"http://[::1]:8080":       {[]string{"http://[::1]:8080/"}, []string{"http://[::1]/", "https://[::1]:8080/"}},
		"https://api.example.com": {[]string{"https://api.example.com/"}, []string{"http://api.example.com/"}},
	} {
		base := roundTrip(func(r *http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 200, Body: http.NoBody, Request: r}, nil
		})
		api := newClient(t, w.source(), consumer.TransportConfig{Hosts: []string{host}, Base: base})
		for i, urls := range [][]string{test.yes, test.no} {
			for _, url := range urls {
				if _, err := get(t.Context(), api, url); (err == nil) != (i == 0) {
					t.Errorf("host %s, %s: %v", host, url, err)
				}
			}
		}
	}
	for _, host := range []string{"", "*", "*.example.com", "ftp://x", "http://", "user@api.example.com", "api.example.com/path", "https://api.example.com?x", "a b"} {
		if _, err := consumer.NewTransport(w.source(), consumer.TransportConfig{Hosts: []string{host}}); err == nil {
			t.Errorf("host %q is taken", host)
		}
	}
	if _, err := consumer.NewTransport(w.source(), consumer.TransportConfig{}); err == nil {
		t.Error("no hosts are taken")
	}
}

func TestTheRequestOfTheCallerIsLeftAlone(t *testing.T) {
	w := newWorld(t)
	api := w.client(w.source())
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://api.test/", nil)
	req.Header.Set("Accept", "text/plain")
	resp, err := api.Do(req)
	must(t, err)
	_ = resp.Body.Close()
	if len(req.Header) != 1 || resp.Request != req {
		t.Errorf("headers %v", req.Header)
	}
}

// TestRotationsOverRealConnections checks the same as TestNoRequestFailsThroughRotations,
// with real connections and for the race detector.
func TestRotationsOverRealConnections(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var ok bool
		w.see(func() { ok = w.accepted[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")] })
		if !ok {
			w.see(func() { w.refusals++ })
			rw.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = rw.Write(body)
	}))
	t.Cleanup(server.Close)
	s := w.source()
	run(t, s)
	api := newClient(t, s, consumer.TransportConfig{Hosts: []string{server.URL}})
	t.Cleanup(api.CloseIdleConnections)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var sent atomic.Int64
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil {
				resp, err := api.Post(server.URL, "text/plain", strings.NewReader("echo"))
				if err != nil {
					t.Error(err)
					return
				}
				body, _ := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusOK || string(body) != "echo" {
					t.Errorf("status %d, %q", resp.StatusCode, body)
				}
				sent.Add(1)
			}
		})
	}
	for range 100 {
		// The next rotation comes after some requests. Otherwise rotations could overtake
		// requests on a busy machine.
		for seen := sent.Load(); sent.Load() < seen+8; {
			time.Sleep(time.Millisecond)
		}
		w.rotate(0)
	}
	stop()
	wg.Wait()
	t.Logf("%d requests, %d refusals, %d looks", sent.Load(), w.refusals, w.fetched())
}
