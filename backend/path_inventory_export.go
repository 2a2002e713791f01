// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// exportContext takes the place of a version's number when an exported key is encrypted. No version has it, so
	// restore cannot be made to decrypt a token. Encryption keeps digests of weak imported keys from being guessed
	// offline, and an operator from adding a version of their own.
	exportContext = -1
	// followedEvery is how often it is stored that an export follows the changes.
	followedEvery = 10 * time.Minute
)

func exportFields() fields {
	return fields{
		fieldKeyIDs: listField("For POST: ids of up to 1000 keys to return instead of a page. Those that no key has are returned as deleted."),
		fieldEpoch:  textField("For POST: the epoch of an earlier response. Then the response has no keys, but the changes since its seq."),
		fieldSeq:    int64Field("For POST: the seq of that response."),
	}
}

// exportKeys answers what restore needs of named, leased and deleted keys.
func (b *Backend) exportKeys(ctx context.Context, c *call) (*logical.Response, error) {
	position := c.store.Feed().Position()
	export := response.Export{Epoch: position.Epoch, Seq: position.Seq}
	if c.has(fieldEpoch) {
		return c.exportChanges(ctx)
	}
	inv, err := c.newInventory(ctx, b.newThrottle())
	if err != nil {
		return nil, err
	}
	page := memberPage{ids: c.list(fieldKeyIDs)}
	if slices.ContainsFunc(page.ids, func(id string) bool { return !token.ValidID(id) }) {
		return nil, badInput("key_ids must be ids of %d letters and digits", token.IDLength)
	}
	if !c.has(fieldKeyIDs) {
		if page, err = c.membersFrom(ctx, inv.roles, inv.from, inv.limit, maxInventoryLists); err != nil {
			return nil, err
		}
	}
	size := 0
	for i, id := range page.ids {
		if size > maxInventoryBytes && page.cursors != nil {
			page.next, page.more = page.cursors[i], true
			break
		}
		if i%pauseAfter == 0 {
			inv.throttle.wait(ctx)
		}
		one, err := c.exportKey(ctx, id)
		if errors.Is(err, store.ErrDamaged) {
			export.Damaged = append(export.Damaged, id)
			continue
		}
		if err != nil {
			return nil, err
		}
		export.Keys, size = append(export.Keys, one), size+len(one.Saved)
	}
	if page.more {
		export.Next = page.next.text()
	}
	return responseOf(export), nil
}

func (c *call) exportKey(ctx context.Context, id string) (response.SavedKey, error) {
	k, err := c.store.KeyInPassing(ctx, id)
	if err != nil {
		return response.SavedKey{}, err
	}
	if k == nil {
		k = &keyring.Key{Schema: keyring.Schema, ID: id, Deleted: c.store.Now(), Recorded: c.store.Now()}
	}
	text, err := json.Marshal(k.Exported())
	if err != nil {
		return response.SavedKey{}, fmt.Errorf("export %s: %w", k.Label(), err)
	}
	sealed, err := c.store.Seal(id, exportContext, string(text))
	return response.SavedKey{KeyID: id, Name: k.Name, Deleted: !k.Deleted.IsZero(), Saved: base64.RawURLEncoding.EncodeToString(sealed)}, err
}

// exportChanges answers which keys have changed, as sync does. But the caller accepts no keys, so nothing waits for it.
func (c *call) exportChanges(ctx context.Context) (*logical.Response, error) {
	after, err := c.position()
	if err != nil {
		return nil, err
	}
	conf, err := c.store.Config(ctx)
	if now := c.store.Now(); err == nil && now.Sub(conf.ExportFollowed).Abs() >= followedEvery {
		err = c.store.UpdateConfig(ctx, func(conf *store.Config) error {
			conf.ExportFollowed = now
			return nil
		})
	}
	if err != nil { // the export matters most when storage fails
		c.logger.Warn("it could not be stored that an export follows the changes", "error", err)
	}
	delta := c.store.Feed().Since(after)
	return responseOf(response.Export{Epoch: delta.Epoch, Seq: delta.Seq, Changed: delta.Keys, Roles: delta.Roles, Reset: delta.Reset}), nil
}
