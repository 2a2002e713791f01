// SPDX-License-Identifier: MPL-2.0

// Package lifecycle changes keys. Requests, the periodic work, bulk jobs and incidents all
// go through its Keeper, and each change takes the same steps, under the lock of the key:
//
//   - load the key and its role
//   - have package keyring make the changed key, a pure function of key, role and time
//   - have the observers add to it what that means for the clients
//   - work out when the key is due next
//   - store it in one write, with its unqueued events, and tell the observers
//
// A failure before the write changes nothing; after it nothing has to be undone.
//
// Begin with change.go: it has Update, through which requests go, and commit, in which every
// change ends. rotate.go has the rotation that somebody asks for, and apply.go does what is
// due by itself. deliver.go copies events to the outbox.
package lifecycle

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

// The reasons why a key cannot be found or made. They are the caller's.
var (
	ErrNoKey    = errors.New("there is no such key")
	ErrNoRole   = errors.New("there is no such role")
	ErrExists   = errors.New("the name is taken")
	ErrImported = errors.New("the token is in use already")
	// ErrSecondaryImported is ErrImported of one of Spec.Secondary.
	ErrSecondaryImported = fmt.Errorf("beside the active one: %w", ErrImported)
)

// Keeper makes and changes the keys of one mount. All of its fields are required.
type Keeper struct {
	Store  *store.Store
	Clock  clock.Clock
	Rand   io.Reader
	Uses   *usage.Store
	Logger hclog.Logger
	// Observers are told of each change, in this order.
	Observers []Observer
	// Unqueued has the keys with events that are not in the outbox yet. Its worker runs CopyEvents, which gives these to
	// Outbox. It is only a reminder: the events are stored with their keys, and the tick finds them, too.
	Unqueued *worker.Queue[string]
	Outbox   Outbox
	// JobOver reports whether a job or an incident that has marked keys is over, so that they can
	// forget it. It touches no storage, and locks no key.
	JobOver func(job string) bool

	// copyFails is set while events cannot be copied to the outbox.
	copyFails atomic.Bool
}

// Result is what a transition returns: the key as it is then, and the token that was made, empty
// if there is none.
type Result struct {
	Key     *keyring.Key
	Role    *role.Role
	Token   string
	Version int
	// Unreadable is why Revoke returns no Token although one is stored: it cannot be decrypted.
	Unreadable error
	// Retired are the versions that the transition ended.
	Retired []int
}
