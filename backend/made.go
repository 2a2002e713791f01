// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
)

// madeAnswer returns the answer of an operation that made a version.
func madeAnswer(m *lifecycle.Result) map[string]any {
	data := map[string]any{fieldKeyID: m.Key.ID, fieldVersion: m.Version}
	if v, kept := m.Key.Version(m.Version); kept {
		data[fieldState] = v.State.String()
	}
	putIfSet(data, fieldAPIKey, m.Token)
	if former := supersededBy(m.Key, m.Version); former != nil && former.State == keyring.StateRetiring {
		putTime(data, fieldOverlapEnds, former.OverlapEnds)
	}
	return data
}

// supersededBy returns the version that version has superseded, nil if there is none or it has
// ended for good. After a rollback there may be several: then it is the one superseded last.
func supersededBy(k *keyring.Key, version int) *keyring.Version {
	var last *keyring.Version
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.SupersededBy == version && !v.State.Final() && (last == nil || v.SupersededTime.After(last.SupersededTime)) {
			last = v
		}
	}
	return last
}
