// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"sync"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	restorePattern = "restore"

	fieldGiveBack = "give_back"
)

func (b *Backend) pathRestore() []*framework.Path {
	return []*framework.Path{{
		Pattern:      restorePattern,
		DisplayAttrs: display("keys"),
		Fields: fields{
			fieldBatchInput: required(itemsField("At most 1000 keys, as a POST to inventory has returned them before the snapshot was restored.")),
			fieldGiveBack:   boolField("Also accept the keys and versions again that were created since the snapshot, and undo other changes of keys."),
			fieldDryRun:     boolField("Return the results without changing anything."),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.restore, "Repair keys after a snapshot was restored.", "restore",
				answers("The results.", fieldsOf[response.Restored]())),
		},
		HelpSynopsis: "Repair keys after a snapshot was restored.",
		HelpDescription: `Ends and restricts again what the restore of a snapshot has revived. The command apikeys
restore uses this path. Requests are idempotent, and accept only what this mount has
exported. Nothing that is revoked or has leaked is accepted again.`,
	}}
}

func (b *Backend) restore(ctx context.Context, c *call) (*logical.Response, error) {
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	cause.Request, cause.Reason = "", keyring.ReasonRestored
	exports, err := c.savedKeys()
	if err != nil {
		return nil, err
	}
	deleted, err := c.deletedAmong(ctx, exports)
	if err != nil {
		return nil, err
	}
	results := make([]response.RestoredKey, len(exports))
	wait := sync.OnceValue(func() error { // verifiers may refuse an imported token by its id, as at an import
		pause, err := c.store.ExpectImport(ctx)
		b.pause(ctx, pause)
		return err
	})
	apply := func(ctx context.Context, i int, e *keyring.Key) (err error) {
		defer panics.Recover(&err)
		if e.Imported && c.flag(fieldGiveBack) && !c.flag(fieldDryRun) {
			if err := wait(); err != nil {
				return err
			}
		}
		done, err := c.keeper.CatchUp(ctx, lifecycle.CatchUp{
			Export: e, GiveBack: c.flag(fieldGiveBack), DryRun: c.flag(fieldDryRun), Deleted: deleted[e.ID], Cause: cause,
		})
		if errors.Is(err, store.ErrDamaged) {
			done, err = lifecycle.CaughtUp{Problem: "its stored entry, or that of its role, cannot be read"}, nil
		}
		c.unknownIDs.Remove(e.ID)
		one := response.RestoredKey{
			Taken: done.Taken, Given: done.Given, Missing: done.Missing, Unstored: done.Unstored, LinkLost: done.LinkLost, Problem: done.Problem,
		}
		if !reflect.ValueOf(one).IsZero() {
			one.KeyID, one.Name = e.ID, cmp.Or(e.Name, done.Name)
			results[i] = one
		}
		return err
	}
	for _, live := range []bool{false, true} { // others may have taken the names and the imported tokens of deleted keys
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(importParallel)
		for i, e := range exports {
			if e.Deleted.IsZero() == live {
				group.Go(func() error { return apply(ctx, i, e) })
			}
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
	}
	return responseOf(response.Restored{Keys: slices.DeleteFunc(results, func(one response.RestoredKey) bool { return one.KeyID == "" })}), nil
}

// savedKeys returns the keys in batch_input. It refuses all if one is not from this mount, or was changed.
func (c *call) savedKeys() ([]*keyring.Key, error) {
	if !c.has(fieldBatchInput) {
		return nil, badInput("batch_input is required: a list of at most %d keys from a POST to inventory", maxItems)
	}
	var exports []*keyring.Key
	for i, item := range c.items(fieldBatchInput) {
		row, _ := item.(map[string]any)
		id, _ := row[fieldKeyID].(string)
		saved, _ := row["saved"].(string)
		sealed, err := base64.RawURLEncoding.DecodeString(saved)
		text, e := "", &keyring.Key{}
		if err == nil {
			text, err = c.store.Unseal(id, exportContext, sealed)
		}
		if err != nil {
			return nil, badInput("batch_input: item %d was not exported from this mount, or was changed: it must be a key from a POST to inventory", i+1)
		}
		if err := json.Unmarshal([]byte(text), e); err != nil {
			return nil, badInput("batch_input: item %d was exported by a newer plugin: upgrade this one first", i+1)
		}
		exports = append(exports, e)
	}
	return exports, nil
}

// deletedAmong returns the ids of those exports that the mount does not have because they were deleted here: it
// has evidence of them. A key that was lost with the restore has left none.
func (c *call) deletedAmong(ctx context.Context, exports []*keyring.Key) (map[string]bool, error) {
	deleted, q := map[string]bool{}, evidence.Query{Keys: map[string]bool{}, Limit: maxItems}
	for _, e := range exports {
		k, err := c.store.KeyInPassing(ctx, e.ID)
		if err != nil && !errors.Is(err, store.ErrDamaged) {
			return nil, err
		}
		if k == nil && e.Deleted.IsZero() {
			if q.Keys[e.ID] = true; q.From.IsZero() || e.CreatedTime.Before(q.From) {
				q.From = e.CreatedTime // all its versions may have ended long before its last change
			}
		}
	}
	for more := len(q.Keys) > 0; more; {
		found, err := c.evidence.Read(ctx, q)
		if err != nil {
			return nil, err
		}
		for i := range found.Lines {
			deleted[found.Lines[i].KeyID], q.After = true, found.Lines[i].Position()
		}
		more = found.More
	}
	return deleted, nil
}
