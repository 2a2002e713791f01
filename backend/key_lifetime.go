// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// keyEnd is when a key is to end according to a request: at a time, zero for never, or some
// time after its creation.
type keyEnd struct {
	at    time.Time
	after time.Duration
}

// keyEnd reads expire_time. It returns nil if the request does not have it. Null removes an end
// in every kind of write, as an empty text does.
func (c *call) keyEnd() (*keyEnd, error) {
	if !c.has(fieldExpireTime) {
		if slices.Contains(c.nulls, fieldExpireTime) {
			return &keyEnd{}, nil
		}
		return nil, nil
	}
	text := strings.TrimSpace(c.text(fieldExpireTime))
	if text == "" {
		return &keyEnd{}, nil
	}
	if t, ok := parseTime(text); ok {
		return &keyEnd{at: t}, nil
	}
	if d, err := decodeDuration(text); err == nil && d != 0 {
		seconds, _ := d.(int)
		return &keyEnd{after: time.Duration(seconds) * time.Second}, nil
	}
	return nil, badInput(`expire_time must be a time as in RFC 3339, such as 2027-01-31T00:00:00Z, ` +
		`empty for none, or, when the key is made, a duration from then, such as "30d"`)
}

// parseTime reads a time as in RFC 3339. It reports false for years that cannot be stored.
func parseTime(text string) (time.Time, bool) {
	t, err := time.Parse(time.RFC3339, text)
	t = t.UTC()
	return t, err == nil && t.Year() >= 1970 && t.Year() <= 9999
}

// is reports whether the key already ends then.
func (e *keyEnd) is(k *keyring.Key) bool {
	if e.after > 0 {
		return k.ExpireTime.Equal(lifecycle.EndOf(k.CreatedTime, e.after))
	}
	return k.ExpireTime.Equal(e.at)
}

// change sets the end of an existing key.
func (e *keyEnd) change(k *keyring.Key) error {
	if e.after > 0 {
		return badInput("expire_time must be a time as in RFC 3339, such as 2027-01-31T00:00:00Z, or empty for none: "+
			"a duration counts from the creation of the key, and %q exists", k.Name)
	}
	k.ExpireTime, k.ExpiryWarned = e.at, time.Time{}
	return nil
}

// endWords describes a new end of a key for its history.
func endWords(k *keyring.Key) string {
	if k.ExpireTime.IsZero() {
		return "expire_time removed"
	}
	return "expire_time " + clock.Stamp(k.ExpireTime)
}

// warnClosed adds a warning if the key in the answer is refused as a whole.
func (c *call) warnClosed(k *keyring.Key, p keyring.Policy) {
	if closed := k.ClosedBy(c.store.Now(), p); closed != nil {
		c.warn("the key " + closed.Why + ": every version of it is refused until " + closed.Opens)
	}
}

// sayEnabled replaces the field enabled in changed by what the write did, "disabled" or
// "enabled". It removes the field if the key was so before.
func sayEnabled(changed []string, before, after *keyring.Key) []string {
	i := slices.Index(changed, fieldEnabled)
	switch {
	case i < 0:
	case before.Disabled == after.Disabled:
		changed = slices.Delete(changed, i, i+1)
	case after.Disabled:
		changed[i] = "disabled"
	default:
		changed[i] = "enabled"
	}
	return changed
}

// endedFields declare the field ended of a write. With it the caller states whether the key has
// ended; checkEnded refuses the write if that is wrong. So what was read can be written back,
// but not changed.
func endedFields() fields {
	return fields{fieldEnded: boolField("For Terraform: the write is refused if the key's own ended differs. With false, a plan shows that all " +
		"versions were revoked.")}
}

// keyHasEnded reports whether no version of a key is accepted any more, and only a request can
// make a new one: all versions were revoked, or have reached their age in a role that does not
// rotate by itself.
func keyHasEnded(k *keyring.Key, r *role.Role, now time.Time) bool {
	return len(k.Accepted(now)) == 0 && (k.EndedByForce || !r.Schedule().Automatic())
}

// checkEnded refuses a write whose field ended says otherwise than the key.
func (c *call) checkEnded(k *keyring.Key, r *role.Role, now time.Time) error {
	ended := keyHasEnded(k, r, now)
	switch {
	case !c.has(fieldEnded) || c.flag(fieldEnded) == ended:
		return nil
	case ended:
		return badInput("ended is true: no version of key %q is accepted any more. rotate/%s makes a new one", k.Name, k.Name)
	}
	return badInput("ended is false: key %q has a version that is accepted. revoke/%s with all=true and force=true ends it", k.Name, k.Name)
}
