// SPDX-License-Identifier: MPL-2.0

package world

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// Whoever has an API key can look it up and exchange it, without a token.

// restore forgets the current version, as a restored snapshot does. The caller holds the lock, as for
// all that changes the versions.
func (w *World) restore() {
	w.versions[w.current-1].revoked = true
	w.current = w.previous
	w.versions[w.current-1].ends = time.Time{}
}

// offered returns the number of the version that waits for its first use, or 0.
func (w *World) offered() int {
	return slices.IndexFunc(w.versions, func(v version) bool { return v.pending }) + 1
}

// activate makes a version the current one. The overlap begins for the one before it, and for an offered one.
func (w *World) activate(n int, overlap time.Duration) {
	for i := range w.versions {
		v := &w.versions[i]
		if ends := w.clock().Add(overlap); (i+1 == w.current || v.pending) && (v.ends.IsZero() || ends.Before(v.ends)) {
			v.ends = ends
		}
		v.pending = false
	}
	w.previous, w.current = w.current, n
	if w.versions[n-1].ends = (time.Time{}); w.lifetime > 0 {
		w.versions[n-1].ends = w.clock().Add(w.lifetime)
	}
}

// use notes a request with an accepted version.
func (w *World) use(n int) {
	if w.versions[n-1].pending {
		w.activate(n, w.overlap)
	}
}

// held answers the holder of an API key. All keys that are refused get the same answer.
func (w *World) held(r *http.Request, answer func(n int) (any, int)) (any, int) {
	var body struct {
		APIKey string `json:"api_key"`
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	defer w.wait(r)
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.accepts(body.APIKey)
	if n == 0 || w.overlap == 0 {
		return refusal("api_key is not a key that can be replaced here")
	}
	return answer(n)
}

func refusal(text string) (any, int) {
	return object{"errors": []string{text}}, http.StatusBadRequest
}

func (w *World) lookUp(n int) (any, int) {
	data := object{"valid": true, "code": "VALID", "version": n}
	if n != w.current && n != w.offered() {
		data["superseded_by"] = w.current
	}
	return object{"data": data}, http.StatusOK
}

// exchange answers with the version that takes the place of another one.
func (w *World) exchange(n int) (any, int) {
	got := w.current
	if n == w.current || n == w.offered() {
		if got = w.offered(); got == 0 {
			for i, old := range w.versions {
				if i+1 != n && !old.revoked && w.clock().Before(old.ends) {
					return refusal("this API key is new, and can be replaced after " + old.ends.UTC().Format(time.RFC3339))
				}
			}
			w.versions = append(w.versions, version{pending: true})
			got = len(w.versions)
		}
	}
	if got != n && w.versions[got-1].of == 0 {
		w.versions[got-1].of = n
	}
	return object{"data": object{"api_key": Key(got), "key_id": "WorldKeyOne1", "version": got, "overlap_period": int(w.overlap / time.Second)}}, http.StatusOK
}

// steal lets a thief exchange the current version, and use what it gets first.
func (w *World) steal() {
	w.thief = w.current
	if _, status := w.exchange(w.thief); status == http.StatusOK {
		w.thief = len(w.versions)
		w.use(w.thief)
	}
}

// leaked ends a version and all that its holders have got for it, and makes a new one.
func (w *World) leaked(n int) {
	ended := map[int]bool{n: true}
	for i := range w.versions {
		if v := &w.versions[i]; ended[i+1] || ended[v.of] {
			ended[i+1], v.revoked, v.pending = true, true, false
		}
	}
	w.rotate(w.overlap)
}
