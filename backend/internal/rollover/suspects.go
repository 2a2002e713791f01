// SPDX-License-Identifier: MPL-2.0

package rollover

import "github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"

// Suspects are the versions of a key that open incidents name, with the UID of the incident, by
// their numbers. The incident may be undecided, or its work has not come to the key yet.
type Suspects map[int]string

// Leaked reports whether a version has leaked: it is compromised, ends as compromised, or is named by
// an open incident. uid is that of the incident, and empty if there is none.
func (s Suspects) Leaked(v *keyring.Version) (uid string, leaked bool) {
	if uid, named := s[v.Number]; named {
		return uid, true
	}
	if v.HasLeaked() {
		return v.Incident, true
	}
	return "", false // v.Incident may be the one that has made the version
}

// Tainted reports whether v may never be proposed again: it, or a version at least as new, has leaked.
// Whoever has found that one may have found v beside it. The active version answers for itself.
func (s Suspects) Tainted(k *keyring.Key, v *keyring.Version) (uid string, tainted bool) {
	if uid, leaked := s.Leaked(v); leaked || v.Number == 0 || v.State == keyring.StateActive {
		return uid, leaked
	}
	for i := range k.Versions {
		if uid, leaked := s.Leaked(&k.Versions[i]); leaked && k.Versions[i].Number > v.Number {
			return uid, true
		}
	}
	return "", false
}
