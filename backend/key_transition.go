// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// applyTransition changes the key that the path names with do, and answers which version the change was
// about; see changeOf. If Vault repeats the request because its answer was lost, nothing changes
// again, and the answer is the same.
func (b *Backend) applyTransition(ctx context.Context, c *call,
	do func(*keyring.Key, *role.Role, keyring.Cause) (*keyring.Key, error)) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	if c.number(fieldVersion) < 0 {
		return nil, badInput("version must be the number of a version, from 1")
	}
	version, superseded := 0, 0
	_, after, _, err := c.keeper.Update(ctx, k.ID, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		if earlier, repeated := k.FindEarlier(cause.Request, "", now); repeated {
			version, superseded = earlier.Version, earlier.Superseded
			return k, nil
		}
		cause.Now = now
		next, err := do(k, r, cause)
		if err != nil {
			return nil, err
		}
		version, superseded = changeOf(k, next, c.number(fieldVersion), now)
		return next.Remember(cause, k, keyring.Request{Version: version, Superseded: superseded, Time: next.Recorded}), nil
	})
	if err != nil {
		return nil, err
	}
	return &logical.Response{Data: changedAnswer(after, version, superseded, c.store.Now())}, nil
}

// changedFields are the fields in the answer of applyTransition.
func changedFields() fields {
	return fields{
		fieldKeyID:         always(textField("Id of the key.")),
		fieldVersion:       always(intField("Number of the version.")),
		fieldState:         always(textField("State of this version after the request, such as active, retiring or retired.")),
		fieldOverlapEnds:   timeField("Deadline for clients to use the new version. Absent if this version was not replaced."),
		fieldAcceptedUntil: timeField("End of this version. Absent if none is set."),
		"superseded":       intField("Number of the version that was active before. Absent if the active version did not change."),

		"superseded_accepted_until": timeField("Until when the version in superseded is still accepted."),
	}
}

// changeOf returns the number of the version that a change was about: the one with the number
// asked, if there is one; else the one that became active; else the one whose deadline or state
// has changed. If it became active, superseded is the one that was active before, or 0.
func changeOf(before, after *keyring.Key, asked int, now time.Time) (version, superseded int) {
	was, _ := before.Active() // without an active version, its number is 0
	is, _ := after.Active()
	activated := is.Number != 0 && is.Number != was.Number
	switch _, exists := after.Version(asked); {
	case exists:
		version = asked
	case activated:
		version = is.Number
	default:
		version = cmp.Or(after.ChangedVersion(before, after.Now(now)), is.Number)
	}
	if activated && version == is.Number {
		superseded = was.Number
	}
	return version, superseded
}

// changedAnswer describes the version that a change was about, and the one that it superseded,
// which is 0 if there is none.
func changedAnswer(k *keyring.Key, version, superseded int, now time.Time) map[string]any {
	subject, kept := k.Version(version)
	if !kept { // only versions that have ended are removed
		subject = keyring.Version{Number: version, State: keyring.StateRetired}
	}
	data := map[string]any{fieldKeyID: k.ID, fieldVersion: subject.Number, fieldState: subject.StateAt(k.Now(now)).String()}
	putTime(data, fieldOverlapEnds, subject.OverlapEnds)
	putTime(data, fieldAcceptedUntil, subject.AcceptedUntil)
	if superseded > 0 {
		data["superseded"] = superseded
		if old, kept := k.Version(superseded); kept {
			putTime(data, "superseded_accepted_until", old.AcceptedUntil)
		}
	}
	return data
}
