// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// RequestLimit is the number of request ids that a key remembers.
	RequestLimit = 16
	// RequestLife is how long it remembers each.
	RequestLife = 24 * time.Hour
	// AttemptLimit is how many attempts a key remembers. As many requests for one key can have
	// been stored, but not answered, when a process dies.
	AttemptLimit = 8
	// AttemptLife is how long it remembers each. Vault gives a request 90 seconds by default,
	// its repetition included.
	AttemptLife = 10 * time.Minute
)

// Request is what an earlier request has made of a key. It is remembered so that a repetition
// changes nothing and gets the same answer. Key.Requests has those that the caller may repeat, under
// their request_id. Key.Attempts has those that Vault repeats: if the plugin's process dies before it
// answers, Vault sends the request once more under the same id.
type Request struct {
	// ID is the request_id, and Attempt the id of Vault. Only one of them is set.
	ID      string `json:"id,omitempty"`
	Attempt string `json:"request,omitempty"`
	// Parameters is a digest of the other parameters. A repetition by the caller has the same ones.
	Parameters string `json:"parameters,omitempty"`
	// Caller is the entity that has sent the request_id, or the accessor of its token. Older plugins
	// did not store it.
	Caller string `json:"caller,omitempty"`
	// Version is the one that the request made or was about, or 0 if there is none.
	Version int `json:"version,omitempty"`
	// Retired are the versions that it ended at once.
	Retired []int `json:"retired,omitempty"`
	// Superseded is the version that was active before, for changes that answer it.
	Superseded int       `json:"superseded,omitempty"`
	Time       time.Time `json:"time"`
	// Unkept is set on an attempt if the plaintext of the version was only in the answer.
	Unkept bool `json:"unkept,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// FindEarlier returns the earlier request that this one repeats. vaultID is the id that Vault has
// given to this one, and requestID the request_id of its caller; either may be empty. It returns
// false if the request is new.
func (k *Key) FindEarlier(vaultID, requestID string, now time.Time) (Request, bool) {
	now = k.Now(now)
	for _, r := range k.Attempts {
		if vaultID != "" && r.Attempt == vaultID && now.Before(r.Time.Add(AttemptLife)) {
			return r, true
		}
	}
	for _, r := range k.Requests {
		if requestID != "" && r.ID == requestID && now.Before(r.Time.Add(RequestLife)) {
			return r, true
		}
	}
	return Request{}, false
}

// SentByAnother reports whether the request with this request_id came from another caller than that
// of c, who must then not get the token that it has made.
func (k *Key) SentByAnother(c Cause, requestID string) bool {
	return slices.ContainsFunc(k.Requests, func(r Request) bool {
		v, _ := k.Version(r.Version)
		return r.ID == requestID && cmp.Or(r.Caller, v.CreatedByID) != cmp.Or(c.EntityID, c.Accessor)
	})
}

// Remember returns a copy of k in which the result r of a request is stored, so that a
// repetition of the request changes nothing. A repetition is recognised by Vault's id, which is
// in c, or by the request_id of the caller, which is in r; either may be empty. before is the
// key as it was before the request, nil for a new key.
func (k *Key) Remember(c Cause, before *Key, r Request) *Key {
	n := k.Clone()
	if r.ID != "" {
		n.Requests = slices.DeleteFunc(n.Requests, func(old Request) bool {
			return old.ID == r.ID || !r.Time.Before(old.Time.Add(RequestLife))
		})
		r.Caller = cmp.Or(c.EntityID, c.Accessor)
		n.Requests = append(n.Requests, r)
		n.Requests = slices.Delete(n.Requests, 0, max(0, len(n.Requests)-RequestLimit))
	}
	if c.Request != "" {
		v, _ := n.Version(r.Version)
		isNew := before == nil || r.Version > before.Latest()
		r.ID, r.Attempt, r.Parameters, r.Caller = "", c.Request, "", ""
		r.Unkept = isNew && r.Version > 0 && !v.Imported && len(v.Sealed)+len(v.SealedForClaim) == 0
		n.Attempts = slices.DeleteFunc(n.Attempts, func(old Request) bool { return !r.Time.Before(old.Time.Add(AttemptLife)) })
		n.Attempts = append(n.Attempts, r)
		n.Attempts = slices.Delete(n.Attempts, 0, max(0, len(n.Attempts)-AttemptLimit))
	}
	return n
}

// Replace returns a copy of k in which the version has another token, with digest d. It is for
// a version whose token nobody has, because it was only in an answer that was lost.
func (k *Key) Replace(version int, d token.Digest) *Key {
	n := k.Clone()
	if i := n.index(version); i >= 0 {
		n.Versions[i].Digest = d
	}
	return n
}
