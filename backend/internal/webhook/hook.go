// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	glob "github.com/ryanuber/go-glob"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
)

// Schema is the major version of the stored form of a Hook.
const Schema = 1

// The values of Hook.Deliver: events only, or events with claim codes for new versions.
const (
	DeliverEvent = "event"
	DeliverClaim = "claim"
)

// Limits of the fields of a hook.
const (
	maxURL      = 2048
	maxGlobs    = 64
	maxGlob     = 128
	maxMetadata = 64
	maxValue    = 512
)

// Hook is one receiver and which events it wants, as stored. Treat the one
// that a Deliverer returns as immutable.
type Hook struct {
	Schema int    `json:"schema"`
	Name   string `json:"name"`
	URL    string `json:"url"`
	// Secrets begin with the current one.
	Secrets []Secret `json:"secrets,omitempty"`
	// Request is Vault's id of the request for which a secret was made, empty if none was.
	Request string `json:"request,omitempty"`

	// Events, Roles and Keys are globs, in which * matches any text. Keys match the
	// names and the ids of keys. Without Roles or Keys, all match. Metadata has a glob for
	// each field of the custom metadata that a key must have and match.
	Events   []string          `json:"events,omitempty"`
	Roles    []string          `json:"roles,omitempty"`
	Keys     []string          `json:"keys,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`

	Deliver string `json:"deliver"`
	// AllowPrivate lets the URL be plain http and lead to any address.
	AllowPrivate bool `json:"allow_private,omitempty"`

	Enabled        bool      `json:"enabled"`
	DisabledReason string    `json:"disabled_reason,omitempty"`
	DisabledTime   time.Time `json:"disabled_time,omitzero"`
	// EnabledTime is when it was last enabled. Earlier attempts do not count.
	EnabledTime time.Time `json:"enabled_time,omitzero"`
	CreatedTime time.Time `json:"created_time,omitzero"`

	Health

	// ClaimKey is the key from which the claim codes of this hook are made.
	ClaimKey claim.HMACKey `json:"claim_key,omitempty"`
	// Deleted marks a hook whose outbox is still being removed.
	Deleted bool `json:"deleted,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Health records failed deliveries.
type Health struct {
	// FailingSince is when the first attempt failed after the last success, or zero.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Exhausted counts the events in a row that ran out of retries.
	Exhausted int `json:"exhausted,omitempty"`
	// Failed counts all events that were given up on.
	Failed uint64 `json:"failed,omitempty"`
	// Dropped counts events that were not kept because the outbox was full.
	Dropped uint64 `json:"dropped,omitempty"`
}

type hookFields Hook

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (h Hook) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(hookFields(h)) }

// UnmarshalJSON reads a stored hook. The error is jsonkeep.ErrNewer if a newer plugin
// wrote it.
func (h *Hook) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, Schema, (*hookFields)(h))
}

// newHook returns a hook with the default settings.
func newHook(name string) *Hook {
	return &Hook{Schema: Schema, Name: name, Events: []string{"*"}, Deliver: DeliverEvent, Enabled: true}
}

// clone returns a copy. Changes of its secrets and filters do not reach h.
func (h *Hook) clone() *Hook {
	c := *h
	c.Secrets = slices.Clone(h.Secrets)
	c.Events, c.Roles, c.Keys = slices.Clone(h.Events), slices.Clone(h.Roles), slices.Clone(h.Keys)
	c.Metadata = maps.Clone(h.Metadata)
	return &c
}

// InputError is returned for a request that cannot be accepted. The text names the field,
// what is wrong and what is accepted. It contains no URL and no secret.
type InputError struct{ Text string }

func (e *InputError) Error() string { return e.Text }

func inputError(format string, args ...any) error {
	return &InputError{Text: fmt.Sprintf(format, args...)}
}

var (
	nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`)
	hostForm = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_])?\.?$`)
	globForm = regexp.MustCompile(`^[A-Za-z0-9_.:*-]{1,128}$`)
	// keyGlobForm is the form of globs for the names of keys, which may be e-mail addresses.
	keyGlobForm = regexp.MustCompile(`^[A-Za-z0-9_.:@+*-]{1,128}$`)
)

// Validate returns an InputError if the hook cannot be accepted.
func (h *Hook) Validate() error {
	if !nameForm.MatchString(h.Name) {
		return inputError("name must be 1 to 128 of A-Z, a-z, 0-9, _, . and -, the first one a letter or a digit")
	}
	if err := checkURL(h.URL, h.AllowPrivate); err != nil {
		return err
	}
	if len(h.Secrets) == 0 || len(h.Secrets) > maxSecrets {
		return inputError("secret must be one, and at most %d that are superseded, got %d in all", maxSecrets-1, len(h.Secrets))
	}
	for _, s := range h.Secrets {
		if _, err := ParseSecret(s.Value); err != nil {
			return err
		}
	}
	if h.Deliver != DeliverEvent && h.Deliver != DeliverClaim {
		return inputError("deliver must be %s or %s", DeliverEvent, DeliverClaim)
	}
	if len(h.Events) == 0 {
		return inputError("events must name at least one event; * stands for all")
	}
	if err := cmp.Or(checkGlobs("events", h.Events), checkGlobs("roles", h.Roles), checkGlobs("keys", h.Keys)); err != nil {
		return err
	}
	for _, g := range h.Events {
		if !slices.ContainsFunc(Types, func(t string) bool { return glob.Glob(g, t) }) {
			return inputError("events: %s matches no event; there are %s", redact.Quote(g), strings.Join(Types, ", "))
		}
	}
	return checkMetadata(h.Metadata)
}

func checkGlobs(field string, globs []string) error {
	if len(globs) > maxGlobs {
		return inputError("%s must be at most %d, got %d", field, maxGlobs, len(globs))
	}
	seen := map[string]bool{}
	for i, g := range globs {
		switch {
		case field == "keys" && !keyGlobForm.MatchString(g):
			return inputError("%s: each must be 1 to %d of A-Z, a-z, 0-9, _, ., :, @, +, - and *, number %d is not", field, maxGlob, i+1)
		case field != "keys" && !globForm.MatchString(g):
			return inputError("%s: each must be 1 to %d of A-Z, a-z, 0-9, _, ., :, - and *, number %d is not", field, maxGlob, i+1)
		}
		if seen[g] {
			return inputError("%s: %s stands there twice", field, redact.Quote(g))
		}
		seen[g] = true
	}
	return nil
}

func checkMetadata(metadata map[string]string) error {
	if len(metadata) > maxMetadata {
		return inputError("metadata must be at most %d pairs, got %d", maxMetadata, len(metadata))
	}
	for name, value := range metadata {
		if name == "" || len(name) > maxGlob || len(value) > maxValue {
			return inputError("metadata: names must have 1 to %d bytes and values at most %d", maxGlob, maxValue)
		}
	}
	return nil
}

// checkURL returns an InputError if a URL cannot be accepted. The text never contains the
// URL, because that may hold a token.
func checkURL(raw string, allowPrivate bool) error {
	if raw == "" || len(raw) > maxURL {
		return inputError("url must have 1 to %d bytes, got %d", maxURL, len(raw))
	}
	if strings.ContainsFunc(raw, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return inputError("url must be printable ASCII without spaces; write other names in punycode")
	}
	u, err := url.Parse(raw)
	if err != nil {
		return inputError("url must be an absolute https URL")
	}
	switch {
	case u.Scheme == "http" && !allowPrivate:
		return inputError("url must begin with https://, or with http:// if allow_private=true")
	case u.Scheme != "https" && u.Scheme != "http":
		return inputError("url must begin with https://")
	case u.Opaque != "" || u.Hostname() == "":
		return inputError("url must name a host")
	case u.User != nil:
		return inputError("url must not hold credentials; receivers check the signature")
	case strings.Contains(raw, "#"):
		return inputError("url must not have a fragment")
	}
	if port := u.Port(); port != "" || strings.HasSuffix(u.Host, ":") {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return inputError("url: the port must be between 1 and 65535")
		}
	}
	return checkHost(u.Hostname(), allowPrivate)
}

func checkHost(host string, allowPrivate bool) error {
	ip, err := netip.ParseAddr(host)
	switch {
	case err == nil && ip.Zone() != "":
		return inputError("url: the address must not have a zone")
	case err == nil:
		if !allowPrivate && !public(ip) {
			return inputError("url must not lead to a private, local or reserved address without allow_private")
		}
		return nil
	case !hostForm.MatchString(host) || strings.Contains(host, ".."):
		return inputError("url: the host must be a DNS name or an address")
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	if !allowPrivate && (name == "localhost" || strings.HasSuffix(name, ".localhost")) {
		return inputError("url must not lead to localhost without allow_private")
	}
	return nil
}

// Redirects reports whether h, a changed copy of before, delivers claim codes to another URL or for
// other keys than before did.
func (h *Hook) Redirects(before *Hook) bool {
	claims := func(h *Hook) bool { return h.Deliver == DeliverClaim && matches(h.Events, EventClaimed) }
	if h.Deliver == DeliverClaim && h.URL != before.URL { // codes that wait are sent whatever Events has become
		return true
	}
	return claims(h) && (!claims(before) || !slices.Equal(h.Roles, before.Roles) || !slices.Equal(h.Keys, before.Keys) ||
		!maps.Equal(h.Metadata, before.Metadata))
}

// Host returns the host of the hook's URL, without its port.
func (h *Hook) Host() string {
	u, err := url.Parse(h.URL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// Wants reports whether an event matches the filters of the hook.
func (h *Hook) Wants(e Event) bool {
	if !matches(h.Events, e.Type) {
		return false
	}
	if len(h.Roles) > 0 && !matches(h.Roles, e.Role) {
		return false
	}
	if len(h.Keys) > 0 && !matches(h.Keys, e.KeyName) && !matches(h.Keys, e.KeyID) {
		return false
	}
	for name, pattern := range h.Metadata {
		value, ok := e.Metadata[name]
		if !ok || !glob.Glob(pattern, value) {
			return false
		}
	}
	return true
}

// matches reports whether one of the globs matches text. None matches the empty text,
// which an event has for a field that does not apply to it.
func matches(globs []string, text string) bool {
	return text != "" && slices.ContainsFunc(globs, func(g string) bool { return glob.Glob(g, text) })
}
