// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// maxConcerned bounds how many keys of a role are read to say how many a change of the role
// concerns.
const maxConcerned = 100

// warnSchedule adds warnings if the request writes a schedule that is often meant otherwise.
func (c *call) warnSchedule(r *role.Role) {
	if days := eitherDay(r, c.store.Now()); days != "" && c.has(fieldRotationSchedule) {
		c.warn(days)
	}
	if r.RotationPeriod > 0 && r.RotationSchedule != "" && (c.has(fieldRotationPeriod) || c.has(fieldRotationSchedule)) {
		c.warn(fmt.Sprintf("rotation_period and rotation_schedule are both set: a key rotates at the first scheduled time about %s or more after its last "+
			`rotation. To use only one of them, write rotation_period=0 or rotation_schedule=""`, r.RotationPeriod))
	}
}

// eitherDay explains a schedule that limits both day fields. It returns "" for all others.
func eitherDay(r *role.Role, now time.Time) string {
	var times []string
	for _, t := range r.Schedule().EitherDay(now, 3) {
		times = append(times, t.Format("Mon 2006-01-02 15:04 MST"))
	}
	if times == nil {
		return ""
	}
	return "rotation_schedule limits both the day of the month and the weekday, also with a step such as */2, so a day needs to match only one of them. " +
		"Its next times are " + strings.Join(times, ", ")
}

// warnShorterOverlap adds a warning if a change shortens the overlap of a role, with the number
// of keys that this concerns. It is called before anything is written, so it returns a failure
// of storage.
func (c *call) warnShorterOverlap(ctx context.Context, old, next *role.Role) error {
	if old == nil || next.OverlapPeriod >= old.OverlapPeriod {
		return nil
	}
	keys, err := c.concerned(ctx, next.Name, func(*keyring.Key) bool { return true })
	if err != nil || keys == "" {
		return err
	}
	c.warn(fmt.Sprintf("overlap_period is now %s instead of %s, for %s of this role: "+
		"from the next rotation on their clients have that long to change over; overlaps under way keep their ends",
		next.OverlapPeriod, old.OverlapPeriod, keys))
	return nil
}

// warnDueRotations adds a warning if a change makes keys rotate that would not rotate by now without
// it, with their number. They are older than the new period.
func (c *call) warnDueRotations(ctx context.Context, old, next *role.Role) error {
	if old == nil || old.Schedule() == next.Schedule() || !next.Schedule().Automatic() {
		return nil
	}
	now := c.store.Now()
	due := func(r *role.Role, k *keyring.Key) bool {
		return clock.Reached(r.NextRotation(k, now), now)
	}
	keys, err := c.concerned(ctx, next.Name, func(k *keyring.Key) bool { return due(next, k) && !due(old, k) })
	if err != nil || keys == "" {
		return err
	}
	c.warn(fmt.Sprintf("%s of this role had their last rotation so long ago that they rotate now, within the next hour at most: "+
		"write disable_automated_rotation=true at once if their clients cannot fetch new keys by themselves", keys))
	return nil
}

// warnPresentVersions adds a warning if a change is only for versions that become active after it,
// with the number of keys whose active version stays as it is.
func (c *call) warnPresentVersions(ctx context.Context, old, next *role.Role) error {
	if old == nil {
		return nil
	}
	for _, change := range []struct {
		made bool
		is   func(keyring.Version) bool
		text string
	}{
		{old.VersionTTL != next.VersionTTL, func(keyring.Version) bool { return true },
			"version_ttl is for versions that become active from now on: the present ones, of %s of this role, keep the end that they have, or none"},
		{old.Retrievable && !next.Retrievable, func(v keyring.Version) bool { return len(v.Sealed) > 0 },
			"retrievable=false is for new versions: the present API keys of %s of this role stay stored and readable until they are replaced"},
	} {
		if !change.made {
			continue
		}
		keys, err := c.concerned(ctx, next.Name, func(k *keyring.Key) bool {
			active, ok := k.Active()
			return ok && !k.Leased() && change.is(active)
		})
		if err != nil {
			return err
		}
		if keys != "" {
			c.warn(fmt.Sprintf(change.text, keys))
		}
	}
	return nil
}

// concerned returns a text with the number of keys of a role for which is returns true, "" for none.
// The number is exact up to maxConcerned keys of the role; beyond that the text says that there are
// more.
func (c *call) concerned(ctx context.Context, roleName string, is func(*keyring.Key) bool) (string, error) {
	ids, more, err := c.store.SomeMembers(ctx, roleName, maxConcerned)
	if err != nil {
		return "", err
	}
	n := 0
	for _, id := range ids {
		k, err := c.store.Key(ctx, id)
		if err != nil && !errors.Is(err, store.ErrDamaged) {
			return "", err
		}
		if err == nil {
			if k == nil || !k.Deleted.IsZero() || k.Role != roleName {
				continue
			}
			if ended, _ := k.AllEnded(c.store.Now()); ended && k.Leased() || !is(k) {
				continue
			}
		}
		n++
	}
	switch {
	case !more && n == 0:
		return "", nil
	case !more:
		return phrase.Plural(n, "key"), nil
	case n == len(ids):
		return "more than " + phrase.Plural(n, "key"), nil
	case n > 0:
		return "at least " + phrase.Plural(n, "key"), nil
	}
	return "an unknown number of keys", nil // all that were looked at are leased ones that have ended
}
