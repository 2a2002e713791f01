// SPDX-License-Identifier: MPL-2.0

package world

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Name is the name of the one key in a world.
const Name = "acme"

// World is an engine with one key, and an API that accepts this key. It serves the
// engine below /v1/ and the API everywhere else.
type World struct {
	clock func() time.Time

	mu       sync.Mutex
	versions []version
	current  int // the number of the current version
	previous int // and of the one that was current before it
	ttl      time.Duration
	odd      string // the path that refuses every key
	foreign  string // the path that redirects to another host
	signIn   string // the path that redirects to a login page
	announce bool
	away     bool
	paused   chan struct{} // closed when looks may be answered; nil answers them at once
	lose     map[string]int
	codes    map[string]int // claim codes and their versions
	made     int            // codes so far

	overlap  time.Duration // with which holders replace their keys; zero refuses them
	lifetime time.Duration // of each new version; zero for ever
	leads    bool          // whether the engine redirects to another host
	thief    int           // the version that a thief has
	onPage   int           // the version that a person got on the page last
	old      int           // the last version from before a precaution
	seen     int           // the current version at the last check of rotated

	looks     int
	confirmed []int
	used      []int    // the versions that the API has accepted since takeUsed
	faults    []string // things that the client did and must never do
}

// version is one version of the key.
type version struct {
	ends    time.Time // zero: not known
	revoked bool
	pending bool // whether it waits for its first use
	of      int  // the version whose holder has asked for it; 0 for none
}

// NewWorld returns a world with version 1 of its key. clock returns the time there.
func NewWorld(clock func() time.Time) *World {
	return &World{clock: clock, versions: []version{{}}, current: 1, ttl: time.Hour, lose: map[string]int{}, codes: map[string]int{}}
}

// Key returns the API key of a version.
func Key(version int) string { return fmt.Sprintf("world-secret-of-version-%d", version) }

// rotate makes the next version, and accepts the former one for the overlap. The caller holds the lock.
func (w *World) rotate(overlap time.Duration) {
	w.versions = append(w.versions, version{})
	w.activate(len(w.versions), overlap)
}

// revoke ends all versions, or only the current one, which gets a successor.
func (w *World) revoke(current bool) {
	if current {
		w.versions[w.current-1].revoked = true
		w.rotate(w.overlap)
		return
	}
	for i := range w.versions {
		w.versions[i].revoked = true
	}
}

// accepts returns the number of the version that an API key belongs to, or 0 if it is
// refused. The caller holds the lock.
func (w *World) accepts(apiKey string) int {
	for i, v := range w.versions {
		if apiKey == Key(i+1) && !v.revoked && (v.ends.IsZero() || w.clock().Before(v.ends)) {
			return i + 1
		}
	}
	return 0
}

// ServeHTTP answers as the engine and as the API.
func (w *World) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.URL.String(), "secret") {
		w.fault("a key stood in the URL of a request")
	}
	if path, ok := strings.CutPrefix(r.URL.Path, "/v1/"); ok {
		w.vault(rw, r, path)
		return
	}
	w.api(rw, r)
}

func (w *World) fault(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = append(w.faults, what)
}

// losing reports whether an answer of side, api or vault, must be cut off.
func (w *World) losing(side string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lose[side] == 0 {
		return false
	}
	w.lose[side]--
	return true
}

func (w *World) api(rw http.ResponseWriter, r *http.Request) {
	apiKey, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if strings.HasPrefix(r.Host, "localhost") && apiKey != "" {
		w.fault("the key was sent to a host that it is not for")
	}
	if w.losing("api") {
		panic(http.ErrAbortHandler)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.foreign != "" && r.URL.Path == w.foreign {
		_, port, _ := strings.Cut(r.Host, ":")
		http.Redirect(rw, r, "http://localhost:"+port+"/elsewhere", http.StatusTemporaryRedirect) //nolint:gosec // for tests alone, on this machine
		return
	}
	if w.signIn != "" && r.URL.Path == w.signIn {
		http.Redirect(rw, r, "/login", http.StatusFound)
		return
	}
	if r.URL.Path == "/elsewhere" || r.URL.Path == "/login" {
		return
	}
	used := w.accepts(apiKey)
	if used == 0 || w.odd != "" && r.URL.Path == w.odd {
		rw.WriteHeader(http.StatusUnauthorized)
		return
	}
	w.use(used)
	if ends := w.versions[used-1].ends; w.announce && !ends.IsZero() {
		rw.Header().Set("X-Key-Ends", ends.UTC().Format(http.TimeFormat))
	}
	w.used = append(w.used, used)
	_, _ = fmt.Fprintln(rw, "done")
}

func (w *World) vault(rw http.ResponseWriter, r *http.Request, path string) {
	w.mu.Lock()
	away := w.away
	w.mu.Unlock()
	if away {
		panic(http.ErrAbortHandler)
	}
	if strings.HasPrefix(r.Host, "localhost") {
		w.fault("a secret followed a redirect of the engine")
	}
	if w.leads {
		_, port, _ := strings.Cut(r.Host, ":")
		http.Redirect(rw, r, "http://localhost:"+port+r.URL.Path, http.StatusTemporaryRedirect) //nolint:gosec // for tests alone, on this machine
		return
	}
	answer, status := w.engine(r, path)
	if w.losing("vault") || w.losing(path[strings.LastIndex(path, "/")+1:]) {
		panic(http.ErrAbortHandler)
	}
	rw.Header().Set("Content-Type", "application/json")
	rw.WriteHeader(status)
	if status != http.StatusNoContent {
		_ = json.NewEncoder(rw).Encode(answer)
	}
}

// open has the paths that need no token.
var open = map[string]bool{"apikeys/claim": true, "apikeys/rotate-self": true, "apikeys/lookup-self": true}

// engine answers as the engine, and as Vault's own paths for tokens do.
func (w *World) engine(r *http.Request, path string) (answer any, status int) {
	if !open[path] && r.Header.Get("X-Vault-Token") == "" {
		return object{"errors": []string{"permission denied"}}, http.StatusForbidden
	}
	switch path {
	case "apikeys/static-creds/" + Name:
		return w.creds(r), http.StatusOK
	case "apikeys/confirm/" + Name:
		var body struct{ Version int }
		if json.NewDecoder(r.Body).Decode(&body) != nil || body.Version < 1 {
			return object{"errors": []string{"version is required"}}, http.StatusBadRequest
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.confirmed = append(w.confirmed, body.Version)
		return object{"data": object{}}, http.StatusOK
	case "apikeys/claim":
		return w.claim(r)
	case "apikeys/rotate-self":
		return w.held(r, w.exchange)
	case "apikeys/lookup-self":
		return w.held(r, w.lookUp)
	case "auth/token/lookup-self", "auth/token/renew-self":
		return object{"data": object{"ttl": 0, "renewable": false}, "auth": object{"lease_duration": 0, "renewable": false}}, http.StatusOK
	}
	return object{"errors": []string{}}, http.StatusNotFound
}

type object = map[string]any

// creds answers a look with what was true when it arrived.
func (w *World) creds(r *http.Request) object {
	w.mu.Lock()
	w.looks++
	current, ttl := w.current, int(w.ttl/time.Second)
	w.mu.Unlock()
	w.wait(r)
	return object{"data": object{"api_key": Key(current), "key_id": "WorldKeyOne1", "version": current, "ttl": ttl, "overlap_period": 3600}}
}

// wait holds an answer back until looks may be answered.
func (w *World) wait(r *http.Request) {
	w.mu.Lock()
	paused := w.paused
	w.mu.Unlock()
	if paused == nil {
		return
	}
	select {
	case <-paused:
	case <-r.Context().Done():
	}
}

func (w *World) claim(r *http.Request) (answer any, status int) {
	var body struct{ Code string }
	_ = json.NewDecoder(r.Body).Decode(&body)
	w.mu.Lock()
	defer w.mu.Unlock()
	version, known := w.codes[body.Code]
	if !known {
		return object{"errors": []string{"code is not a claim that can be redeemed"}}, http.StatusBadRequest
	}
	delete(w.codes, body.Code)
	return object{"data": object{"api_key": Key(version), "key_id": "WorldKeyOne1", "version": version}}, http.StatusOK
}

// code makes a claim code for the current version. That of a link is for the offered one, if there is one.
func (w *World) code(link bool) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.made++
	n := w.current
	if link && w.offered() > 0 {
		n = w.offered()
	}
	code := fmt.Sprintf("claim_%d_%d", n, w.made)
	w.codes[code] = n
	return code
}

// takeUsed returns the versions that the API has accepted since the last call, each
// once.
func (w *World) takeUsed() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	used := slices.Compact(slices.Sorted(slices.Values(w.used)))
	w.used = nil
	return used
}
