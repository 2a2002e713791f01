// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func verdictFields() fields {
	return fields{
		"valid": always(boolField("Whether the request is allowed.")),
		"code": always(textField("VALID, or the reason for the refusal: MALFORMED, NOT_FOUND, COMPROMISED, REVOKED, DISABLED, RETIRED, EXPIRED, " +
			"FORBIDDEN_SOURCE or INSUFFICIENT_SCOPE.")),
		fieldKeyID:         textField("Id of the key."),
		fieldName:          textField("Name of the key. Leased keys have none."),
		fieldRole:          textField("Role of the key."),
		fieldVersion:       intField("Number of the version."),
		fieldState:         textField("State of the version, such as active or retiring."),
		fieldScopes:        listField("Current scopes of this version."),
		fieldMetadata:      pairsField("The custom_metadata of the key."),
		"superseded_by":    intField("Number of the version that replaced this one."),
		fieldOverlapEnds:   timeField("Deadline for clients to use the new version. Absent if this version was not replaced."),
		fieldAcceptedUntil: timeField("End of this version. Absent if none is set."),
		fieldExpireTime:    timeField("End of this version by its version_ttl, its lease or the expire_time of the key. Absent if none is set."),
	}
}

// verdictAnswer is the answer about one key, in the form that it has in a batch. If the key is
// not known, only valid and code are set. Its slices and maps belong to the key and must not be
// changed.
type verdictAnswer struct {
	Valid         bool              `json:"valid"`
	Code          string            `json:"code"`
	KeyID         string            `json:"key_id,omitempty"`
	Name          string            `json:"name,omitempty"`
	Role          string            `json:"role,omitempty"`
	Version       int               `json:"version,omitempty"`
	State         string            `json:"state,omitempty"`
	Scopes        []string          `json:"scopes,omitzero"` // empty is not absent
	Metadata      map[string]string `json:"custom_metadata,omitzero"`
	SupersededBy  int               `json:"superseded_by,omitempty"`
	OverlapEnds   time.Time         `json:"overlap_ends,omitzero"`
	AcceptedUntil time.Time         `json:"accepted_until,omitzero"`
	ExpireTime    time.Time         `json:"expire_time,omitzero"`

	// invalid are the fields that were ignored because they cannot be read.
	invalid []invalidField
}

func answerOf(k *keyring.Key, verdict record.Verdict, now time.Time) *verdictAnswer {
	v, _ := k.Version(verdict.Version)
	scopes := verdict.Scopes
	if scopes == nil {
		scopes = []string{}
	}
	return &verdictAnswer{
		Valid: verdict.Code == record.CodeValid, Code: string(verdict.Code),
		KeyID: k.ID, Name: k.Name, Role: k.Role, Version: v.Number, State: v.StateAt(k.Now(now)).String(),
		Scopes: scopes, Metadata: metadata(k.CustomMetadata), SupersededBy: v.SupersededBy,
		OverlapEnds: wholeSeconds(v.OverlapEnds), AcceptedUntil: wholeSeconds(v.AcceptedUntil), ExpireTime: wholeSeconds(k.Expiry(&v)),
	}
}

// wholeSeconds returns a time as stamp writes it.
func wholeSeconds(t time.Time) time.Time { return t.UTC().Truncate(time.Second) }

// data returns the answer to a request with a single key.
func (a *verdictAnswer) data() map[string]any {
	data := map[string]any{"valid": a.Valid, "code": a.Code}
	if a.KeyID == "" {
		return data
	}
	data[fieldKeyID], data[fieldRole], data[fieldVersion], data[fieldState] = a.KeyID, a.Role, a.Version, a.State
	data[fieldScopes], data[fieldMetadata] = a.Scopes, a.Metadata
	putIfSet(data, fieldName, a.Name)
	putIfSet(data, "superseded_by", a.SupersededBy)
	putTime(data, fieldOverlapEnds, a.OverlapEnds)
	putTime(data, fieldAcceptedUntil, a.AcceptedUntil)
	putTime(data, fieldExpireTime, a.ExpireTime)
	return data
}

// refused returns the answer about a key that is not known.
func refused(code record.Code, invalid []invalidField) *verdictAnswer {
	return &verdictAnswer{Code: string(code), invalid: invalid}
}
