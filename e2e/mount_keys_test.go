// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// role writes a role; pairs are its fields.
func (m *mount) role(name string, pairs ...any) {
	m.t.Helper()
	m.write("roles/"+name, fields(pairs...))
}

// key makes a key and returns its first API key.
func (m *mount) key(name, role string, pairs ...any) string {
	m.t.Helper()
	body := fields(pairs...)
	body["role"] = role
	apiKey, _ := m.write("keys/"+name, body)["api_key"].(string)
	if apiKey == "" {
		m.t.Fatalf("creating key %q answered no api_key", name)
	}
	return apiKey
}

// rotate rotates a key and returns the new API key.
func (m *mount) rotate(name string, pairs ...any) string {
	m.t.Helper()
	apiKey, _ := m.write("rotate/"+name, fields(pairs...))["api_key"].(string)
	if apiKey == "" {
		m.t.Fatalf("rotating key %q answered no api_key", name)
	}
	return apiKey
}

// verdict is the answer of verify.
type verdict struct {
	Valid         bool      `json:"valid"`
	Code          string    `json:"code"`
	KeyID         string    `json:"key_id"`
	Name          string    `json:"name"`
	Role          string    `json:"role"`
	Version       int       `json:"version"`
	State         string    `json:"state"`
	Scopes        []string  `json:"scopes"`
	SupersededBy  int       `json:"superseded_by"`
	OverlapEnds   time.Time `json:"overlap_ends"`
	AcceptedUntil time.Time `json:"accepted_until"`
	ExpireTime    time.Time `json:"expire_time"`
}

// tryVerify is verify for a server that may be unavailable: it returns an error where
// verify would fail the test.
func (m *mount) tryVerify(apiKey string, pairs ...any) (verdict, error) {
	body := fields(pairs...)
	body["api_key"] = apiKey
	a, err := m.send(http.MethodPost, m.path+"/verify", body)
	if err != nil {
		return verdict{}, err
	}
	if !a.ok() {
		return verdict{}, fmt.Errorf("verify: %d %v", a.status, a.errs)
	}
	return convert[verdict](a.data)
}

func (m *mount) verify(apiKey string, pairs ...any) verdict {
	m.t.Helper()
	v, err := m.tryVerify(apiKey, pairs...)
	must(m.t, err)
	return v
}

func (m *mount) accepts(apiKey string, pairs ...any) verdict {
	m.t.Helper()
	v := m.verify(apiKey, pairs...)
	if !v.Valid || v.Code != "VALID" {
		m.t.Errorf("version %d: %s, want VALID", v.Version, v.Code)
	}
	return v
}

func (m *mount) rejects(code, apiKey string, pairs ...any) {
	m.t.Helper()
	v := m.verify(apiKey, pairs...)
	if v.Valid || v.Code != code {
		m.t.Errorf("version %d: %s, want %s", v.Version, v.Code, code)
	}
}

// keyInfo is the answer to reading keys/<name>.
type keyInfo struct {
	KeyID          string        `json:"key_id"`
	Enabled        bool          `json:"enabled"`
	Imported       bool          `json:"imported"`
	CurrentVersion int           `json:"current_version"`
	PendingVersion int           `json:"pending_version"`
	NextRotation   time.Time     `json:"next_vault_rotation"`
	LastRotation   time.Time     `json:"last_vault_rotation"`
	Versions       []versionInfo `json:"versions"`
}

type versionInfo struct {
	Version       int       `json:"version"`
	State         string    `json:"state"`
	ActivatedTime time.Time `json:"activated_time"`
	OverlapEnds   time.Time `json:"overlap_ends"`
	AcceptedUntil time.Time `json:"accepted_until"`
	ExpireTime    time.Time `json:"expire_time"`
	Reason        string    `json:"reason"`
	UseCount      int       `json:"use_count"`
}

func (m *mount) info(name string) keyInfo {
	m.t.Helper()
	info, err := convert[keyInfo](m.read("keys/" + name))
	must(m.t, err)
	return info
}

// tryInfo is info for a server that may be unavailable.
func (m *mount) tryInfo(name string) (keyInfo, error) {
	a, err := m.send(http.MethodGet, m.path+"/keys/"+name, nil)
	if err != nil {
		return keyInfo{}, err
	}
	if !a.ok() {
		return keyInfo{}, fmt.Errorf("read key %q: %d %v", name, a.status, a.errs)
	}
	return convert[keyInfo](a.data)
}

func (k keyInfo) version(number int) versionInfo { //nolint:unparam // callers say which
	i := slices.IndexFunc(k.Versions, func(v versionInfo) bool { return v.Version == number })
	if i < 0 {
		return versionInfo{State: "absent"}
	}
	return k.Versions[i]
}

// transition is an entry of history/<name>.
type transition struct {
	Time    time.Time `json:"time"`
	Type    string    `json:"type"`
	Version int       `json:"version"`
	Actor   string    `json:"actor"`
	Reason  string    `json:"reason"`
	Detail  string    `json:"detail"`
}

// history is what happened to a key, oldest first.
func (m *mount) history(name string) []transition {
	m.t.Helper()
	h, err := convert[struct {
		Transitions []transition `json:"transitions"`
	}](m.read("history/" + name))
	must(m.t, err)
	slices.Reverse(h.Transitions)
	return h.Transitions
}

// activations are the versions that became active, in order.
func activations(history []transition) []transition {
	return slices.DeleteFunc(slices.Clone(history), func(e transition) bool { return e.Type != "version.activated" })
}
