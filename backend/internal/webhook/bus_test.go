// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

func TestWhatCannotBeReadHasNoDataPath(t *testing.T) {
	t.Parallel()
	named := &keyring.Key{ID: "EXAMPLEkey01", Name: "acme", Role: "r"}
	leased := &keyring.Key{ID: "EXAMPLEkey02", Role: "r", Lease: &keyring.Lease{}}
	for _, c := range []struct {
		key                      *keyring.Key
		event                    keyring.EventType
		path, dataPath, modified string
	}{
		{named, keyring.EventKeyDeleted, "keys/acme", "", "true"},
		{named, keyring.EventVersionStaleUse, "keys/acme", "keys/acme", "false"},
		{leased, keyring.EventVersionActivated, "creds/r", "", "true"},
	} {
		got := announcement(c.key, keyring.Event{Type: c.event})
		_, has := got[logical.EventMetadataDataPath]
		if got[logical.EventMetadataPath] != c.path || got[logical.EventMetadataDataPath] != c.dataPath ||
			has != (c.dataPath != "") || got[logical.EventMetadataModified] != c.modified {
			t.Errorf("%s is told as %v", c.event, got)
		}
	}
}

// TestTheEndsOfAVersionAreWholeSeconds checks that messages have times in the form of answers.
func TestTheEndsOfAVersionAreWholeSeconds(t *testing.T) {
	t.Parallel()
	k := &keyring.Key{ID: "k", Versions: []keyring.Version{{Number: 1, OverlapEnds: start.Add(1500 * time.Millisecond)}}}
	e := webhookEvent(k, keyring.Event{Type: keyring.EventVersionRetiring, Version: 1})
	equal(t, "the overlap ends at %v", e.Data["overlap_ends"], "2026-03-01T12:00:01Z")
}
