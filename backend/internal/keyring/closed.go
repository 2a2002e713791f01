// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// Closed is a reason to refuse a key as a whole: it is disabled, its role is, or its ExpireTime
// is over. It changes no version: once the key is open again, each is
// accepted as its own state and times say. Nothing rotates a key while it is closed.
type Closed struct {
	rule error
	// Why completes the sentence "the key ...", and Opens the advice "set ...".
	Why, Opens string
}

// ClosedBy returns why the key is closed at now, or nil if it is open.
func (k *Key) ClosedBy(now time.Time, p Policy) *Closed {
	switch {
	case k.Disabled:
		return &Closed{ErrDisabled, "is disabled", "enabled=true"}
	case p.Disabled:
		return &Closed{ErrDisabled, fmt.Sprintf("is disabled by its role %q", k.Role), "enabled=true at roles/" + k.Role}
	case k.ExpiredAt(now):
		return &Closed{ErrExpired, fmt.Sprintf("has reached its expire_time (%s)", clock.Stamp(k.ExpireTime)), "a later expire_time"}
	}
	return nil
}

// ExpiredAt reports whether the ExpireTime of the key is over at now.
func (k *Key) ExpiredAt(now time.Time) bool {
	return !k.ExpireTime.IsZero() && !k.Now(now).Before(k.ExpireTime)
}

// Expiry returns when v expires: by its age, its lease, or with the key as a whole. It is zero
// for never. For a version that has ended, the key does not count.
func (k *Key) Expiry(v *Version) time.Time {
	if v.State.Ended() || k.ExpireTime.IsZero() {
		return v.ExpireTime
	}
	return clock.NoLater(k.ExpireTime, v.ExpireTime)
}

// refuseDisabledOrExpired returns a RuleError if the key is closed at now. Its text is format
// with the label of the key, Closed.Why and Closed.Opens.
func (k *Key) refuseDisabledOrExpired(now time.Time, p Policy, format string) error {
	closed := k.ClosedBy(now, p)
	if closed == nil {
		return nil
	}
	return refuse(closed.rule, format, k.Label(), closed.Why, closed.Opens)
}
