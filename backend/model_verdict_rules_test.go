// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// refSpec describes a key that is to be created.
type refSpec struct {
	name, role     string
	imported       string // the token, "" for a new one
	secondary      string // the former token of the same client, "" for none
	expire         time.Time
	disabled       bool
	hashed         bool // the request has only the hash of the token
	scopes, ranges []string
	note           string
}

// create makes a key, or finds that the same import has made it before. It
// reports whether that is allowed.
func (m *reference) create(now time.Time, s refSpec) bool {
	_, there := m.roles[s.role]
	r := m.role(s.role)
	if !there || slices.ContainsFunc(s.scopes, func(one string) bool { return !slices.Contains(r.scopes, one) }) {
		return false
	}
	if old := m.keys[s.name]; old != nil {
		return s.imported != "" && old.imported == s.imported && old.role == s.role && old.lives(s.imported, now) &&
			(s.secondary == "" || old.secondary == s.secondary && old.lives(s.secondary, now)) && (s.expire.IsZero() || s.expire.Equal(old.expire))
	}
	for _, token := range []string{s.imported, s.secondary} {
		if _, used := m.find(token); token != "" && (used != nil || m.buried[token]) {
			return false
		}
	}
	k := &refKey{
		name: s.name, role: s.role, scopes: s.scopes, ranges: s.ranges, note: s.note, imported: s.imported,
		secondary: s.secondary, expire: s.expire, disabled: s.disabled, recorded: now, rotated: now, requests: map[string]refRequest{},
	}
	if s.secondary != "" {
		v := k.add(r)
		v.state, v.secondary, v.brought, v.handover, v.readable, v.token = "retiring", true, true, false, v.readable && !s.hashed, s.secondary
		if r.ttl > 0 {
			v.expire = now.Add(r.ttl)
		}
		v.overlapEnds = soonest(now.Add(100*365*wholeDay), v.expire)
		v.until = v.overlapEnds
	}
	first := k.add(r)
	k.activate(now, r, first)
	first.token, first.readable, first.handover, first.brought = s.imported, first.readable && !s.hashed, first.handover && s.imported == "", s.imported != ""
	m.imports = m.imports || s.imported != ""
	m.keys[s.name] = k
	return true
}

// lives reports whether an imported token was neither revoked nor compromised. One that
// leaked counts as compromised once its last overlap is over.
func (k *refKey) lives(token string, t time.Time) bool {
	for _, v := range k.versions {
		if v.token == token {
			return !v.final() && v.at(k.now(t)) != "compromised"
		}
	}
	return !k.forgotten
}

// scopesOf returns the scopes that a version has at a time of the key.
func (m *reference) scopesOf(k *refKey, v *refVersion, now time.Time) []string {
	granted := m.roles[k.role].scopes
	var late []string
	if v.at(now) == "retiring" && !now.Before(v.overlapEnds) {
		late = m.roles[k.role].late
	}
	for _, limit := range [][]string{k.scopes, v.narrowed, late} {
		if limit != nil {
			granted = slices.DeleteFunc(slices.Clone(granted), func(s string) bool { return !slices.Contains(limit, s) })
		}
	}
	return granted
}

// allowed reports whether ip is in one of the ranges. "" is in none. Without ranges every
// request is allowed.
func allowed(ranges []string, ip string) bool {
	return len(ranges) == 0 || slices.ContainsFunc(ranges, func(r string) bool { return ip != "" && strings.HasPrefix(ip, modelRanges[r]) })
}

// modelRanges has the ranges to which keys are bound, with the beginning of the addresses
// in them.
var modelRanges = map[string]string{"10.0.0.0/8": "10.", "10.1.0.0/16": "10.1."}

// refAsk is a request to verify a token.
type refAsk struct {
	token    string
	imported bool
	scopes   []string
	ip       string
}

// verdict returns the code for a token, with its key and version if there is one.
func (m *reference) verdict(t time.Time, ask refAsk) (string, *refKey, *refVersion) {
	token, imported, scopes := ask.token, ask.imported, ask.scopes
	k, v := m.find(token)
	if v == nil {
		switch {
		case m.buried[token]:
			return "COMPROMISED", nil, nil
		case imported && !m.imports:
			return "MALFORMED", nil, nil
		}
		return "NOT_FOUND", nil, nil
	}
	now := k.now(t)
	switch state := v.at(now); {
	case state == "compromised":
		return "COMPROMISED", k, v
	case state == "revoked":
		return "REVOKED", k, v
	case k.disabled || m.roles[k.role].disabled:
		return "DISABLED", k, v
	case k.over(now):
		return "EXPIRED", k, v
	case state == "retired" && v.agedOut(now):
		return "EXPIRED", k, v
	case state == "retired":
		return "RETIRED", k, v
	}
	if !allowed(k.ranges, ask.ip) || !allowed(m.roles[k.role].ranges, ask.ip) {
		return "FORBIDDEN_SOURCE", k, v
	}
	granted := m.scopesOf(k, v, now)
	for _, s := range scopes {
		if !slices.Contains(granted, s) {
			return "INSUFFICIENT_SCOPE", k, v
		}
	}
	return "VALID", k, v
}

// remove deletes a key. Its compromised versions are remembered.
func (m *reference) remove(name string) {
	for _, v := range m.keys[name].versions {
		if v.state == "compromised" || v.leaks {
			m.buried[v.token] = true
		}
	}
	delete(m.keys, name)
}

// served returns the status of static-creds, and the version that it answers.
func (k *refKey) served(t time.Time) (int, *refVersion) {
	v := k.in("active")
	if v == nil || v.at(k.now(t)) != "active" || !v.readable {
		return http.StatusNotFound, nil
	}
	return http.StatusOK, v
}

// shown returns the version that identify answers for the key: the active one, or else the
// one that was activated last.
func (k *refKey) shown() *refVersion {
	if active := k.in("active"); active != nil {
		return active
	}
	last := k.versions[0]
	for _, v := range k.versions[1:] {
		if v.activated.After(last.activated) || v.activated.Equal(last.activated) && (v.by == 0 || last.by != 0) {
			last = v
		}
	}
	return last
}
