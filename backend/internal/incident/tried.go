// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	keyrecord "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// join adds the uses in other to t.
func (t *Tried) join(other Tried) {
	total := t.Count + other.Count
	if other.Count > 0 && !other.Time.Before(t.Time) {
		*t = other
	}
	t.Count = total
}

// Tried counts refused uses of a version for each incident that is about it. source is the name of
// the source as people see it, and from has the networks of the clients, zero for an unknown one.
func (r *Records) Tried(k *keyring.Key, v *keyring.Version, at time.Time, source string, from []keyrecord.Network, uses uint64) {
	if end := v.EndedAt(at); end.IsZero() || at.Before(end) {
		return
	}
	now := Tried{Time: at.UTC(), Key: k.NameOrID(), Source: shorten(source, maxActor), Count: uses, Networks: networkNames(from)}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	for _, m := range k.Jobs {
		if m.Affects(v) {
			r.live.of(m.ID).tried.join(now)
		}
	}
	if len(k.Jobs) == 0 && !k.Deleted.IsZero() && v.Incident != "" { // deleted at commit 433cc90
		r.live.of(v.Incident).tried.join(now)
	}
}

// networkNames lists the known networks, at most as many as a verifier reports at once.
func networkNames(from []keyrecord.Network) string {
	const most = 8
	var known []string
	for _, of := range from {
		if of != 0 && len(known) < most {
			known = append(known, of.String())
		}
	}
	return strings.Join(known, ", ")
}

// Extended tells each incident about v until when that is accepted from now on, before k is stored
// with it. It returns the ids of these incidents. Those that are closed do not count.
func (r *Records) Extended(ctx context.Context, k *keyring.Key, v *keyring.Version, c keyring.Cause) (ids []string, err error) {
	for _, m := range k.Jobs {
		if !m.Affects(v) {
			continue
		}
		id := IDOf(m.ID)
		_, err := r.Change(ctx, id, func(i *Incident) error {
			if i.UID != m.ID {
				return ErrNone
			}
			i.Work.Ends = clock.Later(i.Work.Ends, v.AcceptedUntil)
			i.Timeline.Add(r.store.Now(), c.Actor, fmt.Sprintf("extended the leaked version %d of %s, to be accepted until %s", v.Number, k.NameOrID(),
				clock.Stamp(v.AcceptedUntil)))
			return nil
		})
		if errors.Is(err, ErrNone) {
			continue
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}
