// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/fence"
)

// notLeading has the texts with which Raft refuses a write on a node that does not lead, or
// has just lost the lead (ErrNotLeader and ErrLeadershipLost of github.com/hashicorp/raft).
// Only the text of an error passes from Vault to a plugin.
var notLeading = []string{"node is not the leader", "leadership lost while committing log"}

// leading is the storage that Leading returns.
type leading struct {
	logical.Storage
	access *fence.WriteAccess
}

// Leading returns s with one addition: d is told of each write that is refused because this
// node does not lead, and whether Vault refuses all writes of this process.
func Leading(s logical.Storage, d *fence.WriteAccess) logical.Storage { return &leading{s, d} }

func (l *leading) Put(ctx context.Context, entry *logical.StorageEntry) error {
	return l.observe(l.Storage.Put(ctx, entry))
}

func (l *leading) Delete(ctx context.Context, path string) error {
	return l.observe(l.Storage.Delete(ctx, path))
}

// observe tells the WriteAccess what the result of a write says about this process. It returns err.
func (l *leading) observe(err error) error {
	if err == nil {
		l.access.SetReadOnly(false)
		return nil
	}
	if strings.Contains(err.Error(), logical.ErrSetupReadOnly.Error()) {
		l.access.SetReadOnly(true)
	}
	for _, text := range notLeading {
		if strings.Contains(err.Error(), text) {
			l.access.RecordRefusal()
		}
	}
	return err
}
