// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const (
	// maxRetries bounds how often a request is sent again, each time with a newer key
	// than the one that was refused. The key may rotate several times while a request
	// is under way, but an origin may also keep bringing new keys that no server knows.
	maxRetries = 30
	// maxDrain is how much of the body of a refusal is read, so that the connection can
	// be used again.
	maxDrain = 64 << 10
	// endsHeader is the header field in which the gateway and sdk/verifier say when the
	// key of a request will be refused: another one has replaced it, or it has an end
	// of its own.
	endsHeader = "X-Key-Ends"
)

// TransportConfig says which requests carry the key, and how.
type TransportConfig struct {
	// Hosts are the only hosts that the key is sent to: api.example.com for https on
	// its usual port, api.example.com:8443, or https://api.example.com:8443. Plain http
	// must be written out, as in http://127.0.0.1:8080. At least one is required.
	Hosts []string
	// SetKey puts the key into the headers of a request, of which it gets a copy. Nil
	// is [Bearer]; use [Header] for another header, or your own function.
	SetKey func(header http.Header, apiKey string)
	// Base sends the requests; http.DefaultTransport if it is nil.
	Base http.RoundTripper
}

// Transport is an http.RoundTripper that adds the current key to each request. If a
// server refuses the key with 401, it sends the request again with a newer one. This
// needs a request without a body, or one with GetBody, which http.NewRequest sets for
// bytes.Buffer, bytes.Reader and strings.Reader. It repeats a request for no other
// reason.
//
// A request to a host that is not in Hosts is an error. If a redirect leads to such a
// host, the request goes there without the key, and so does every redirect after it,
// even one that leads back.
type Transport struct {
	source *Source
	base   http.RoundTripper
	set    func(http.Header, string)
	hosts  map[origin]struct{}
}

// origin is a scheme, a host in lower case and a port.
type origin struct{ scheme, host, port string }

// NewTransport returns a Transport that takes its keys from s.
func NewTransport(s *Source, c TransportConfig) (*Transport, error) {
	if s == nil {
		return nil, errors.New("consumer: a Transport needs a Source")
	}
	if len(c.Hosts) == 0 {
		return nil, errors.New("consumer: TransportConfig.Hosts is required: the hosts that may be given the key")
	}
	t := &Transport{source: s, base: cmp.Or(c.Base, http.DefaultTransport), set: c.SetKey, hosts: map[origin]struct{}{}}
	if t.set == nil {
		t.set = Bearer
	}
	for _, host := range c.Hosts {
		o, err := parseHost(host)
		if err != nil {
			return nil, err
		}
		t.hosts[o] = struct{}{}
	}
	return t, nil
}

// Bearer sets Authorization to Bearer and the key.
func Bearer(header http.Header, apiKey string) { header.Set("Authorization", "Bearer "+apiKey) }

// Header returns a function that sets the header of this name, such as X-API-Key, to
// the key.
func Header(name string) func(header http.Header, apiKey string) {
	return func(header http.Header, apiKey string) { header.Set(name, apiKey) }
}

// RoundTrip sends a request with the current key. Neither its error nor the Request of
// the response has the key: that Request is r.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	carries, err := t.carries(r)
	if err != nil {
		closeBody(r)
		return nil, err
	}
	if !carries {
		return t.base.RoundTrip(r)
	}
	held, err := t.source.held(r.Context())
	if err != nil {
		closeBody(r)
		return nil, err
	}
	body := r.Body
	var refused []string // each key is tried once
	for tries := 0; ; tries++ {
		attempt := r.Clone(r.Context())
		attempt.Body = body
		t.set(attempt.Header, held.secret)
		resp, err := t.base.RoundTrip(attempt)
		if err != nil {
			return nil, err
		}
		resp.Request = r
		if ends, err := http.ParseTime(resp.Header.Get(endsHeader)); err == nil {
			t.source.ending(r.Context(), held, ends)
		}
		if resp.StatusCode != http.StatusUnauthorized {
			if resp.StatusCode < http.StatusBadRequest {
				t.source.accepted(held, endpointOf(r.URL), isSuccess(r, resp))
			}
			return resp, nil
		}
		if !replayable(r) {
			t.source.refused(held)
			return resp, nil
		}
		if tries == maxRetries {
			t.source.gaveUp(held, r.URL.Host)
			return resp, nil
		}
		next := t.source.successor(r.Context(), held, endpointOf(r.URL))
		if refused = append(refused, held.secret); next == nil || slices.Contains(refused, next.secret) {
			if r.Context().Err() == nil { // else there was no time to look for another key
				t.source.gaveUp(held, r.URL.Host)
			}
			return resp, nil
		}
		if r.GetBody != nil && body != nil && body != http.NoBody {
			if body, err = r.GetBody(); err != nil {
				return resp, nil //nolint:nilerr // then the refusal is the answer
			}
		}
		held = next
		_, _ = io.CopyN(io.Discard, resp.Body, maxDrain)
		_ = resp.Body.Close()
	}
}

// CloseIdleConnections closes the idle connections of Base. http.Client calls it.
func (t *Transport) CloseIdleConnections() {
	if base, ok := t.base.(interface{ CloseIdleConnections() }); ok {
		base.CloseIdleConnections()
	}
}

// carries reports whether a request should carry the key: it goes to one of the hosts,
// and so did each request that redirected to it.
func (t *Transport) carries(r *http.Request) (bool, error) {
	if _, ok := t.hosts[originOf(r.URL)]; !ok && r.Response == nil {
		host := r.URL.Scheme + "://" + r.URL.Host
		return false, fmt.Errorf("consumer: %s is not one of the hosts that may be given the API key. If it may, add %q to Hosts", host, host)
	}
	for hop := r; hop != nil; hop = hop.Response.Request {
		if _, ok := t.hosts[originOf(hop.URL)]; !ok {
			return false, nil
		}
		if hop.Response == nil {
			return true, nil
		}
	}
	return false, nil // a redirect from an unknown place
}

// isSuccess reports whether an answer shows that the key works. A redirect does not,
// and neither does the page that it leads to: that may be a login page, which answers
// everybody.
func isSuccess(r *http.Request, resp *http.Response) bool {
	return r.Response == nil && (resp.StatusCode < http.StatusMultipleChoices || resp.StatusCode == http.StatusNotModified)
}

func replayable(r *http.Request) bool {
	return r.Body == nil || r.Body == http.NoBody || r.GetBody != nil
}

func closeBody(r *http.Request) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
}

func originOf(u *url.URL) origin {
	if u == nil {
		return origin{}
	}
	port := cmp.Or(u.Port(), map[string]string{"https": "443", "http": "80"}[u.Scheme])
	return origin{scheme: u.Scheme, host: strings.TrimSuffix(strings.ToLower(u.Hostname()), "."), port: port}
}

func parseHost(host string) (origin, error) {
	bad := fmt.Errorf("consumer: host %q must be like api.example.com, api.example.com:8443 or http://127.0.0.1:8080", shown(host))
	full := host
	if !strings.Contains(host, "://") {
		full = "https://" + host
		if ip := net.ParseIP(host); ip != nil && ip.To4() == nil {
			full = "https://[" + host + "]"
		}
	}
	u, err := url.Parse(full)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.User != nil ||
		u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" || strings.ContainsAny(u.Host, "*") {
		return origin{}, bad
	}
	return originOf(u), nil
}
