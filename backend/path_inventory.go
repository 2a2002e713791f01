// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	inventoryPattern = "inventory"

	fieldUse = "use"

	// maxInventoryLists bounds how many lists of members are read for one answer, and
	// maxInventoryBytes the size of its rows, in about so many bytes of JSON.
	maxInventoryLists = 512
	maxInventoryBytes = 8 << 20

	// stateDamaged is the state in the row of a key that cannot be read. The row has little
	// more than the key_id.
	stateDamaged = "damaged"
)

func (b *Backend) pathInventory() []*framework.Path {
	return []*framework.Path{{
		Pattern:      inventoryPattern,
		DisplayAttrs: display("inventory"),
		Fields: join(exportFields(), fields{
			fieldRole: inQuery(textField("Return only keys of this role.")),
			fieldMetadata: inQuery(pairsField("Return only keys whose custom_metadata has all these names, with exactly these values. " +
				"Each response searches up to 1000 keys. Damaged keys are returned too.")),
			fieldUse:   inQuery(boolField("Add last_used_time, health and the facts for an audit to each key, which takes longer.")),
			fieldAfter: inQuery(textField("The value of next in the previous response. Absent for the first page.")),
			fieldLimit: inQuery(byDefault(intField("Maximum number of keys in the response, from 1 to 1000."), maxItems)),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readInventory, "Read all named keys with their state and age, page by page.", "read",
				answers("The keys.", fieldsOf[response.Inventory]())),
			logical.UpdateOperation: b.forwarded(b.exportKeys, "Export keys for restore, also leased and deleted ones, page by page.", "export",
				answers("The keys.", fieldsOf[response.Export]())),
		},
		HelpSynopsis: "Read all named keys with their state and age, page by page.",
		HelpDescription: `Each page is sorted by name, but the pages as a whole are not. Leased keys are omitted.

A POST returns what "restore" needs. The command apikeys export uses it.`,
	}}
}

func (b *Backend) readInventory(ctx context.Context, c *call) (*logical.Response, error) {
	inv, err := c.newInventory(ctx, b.newThrottle())
	if err != nil {
		return nil, err
	}
	if err := inv.fill(ctx); err != nil {
		return nil, err
	}
	if c.flag(fieldUse) {
		inv.addUse(ctx)
	}
	if inv.damaged > 0 {
		c.warn(fmt.Sprintf("what is stored of %d keys, or of their roles, cannot be read: see those whose state is damaged", inv.damaged))
	}
	slices.SortFunc(inv.rows, func(a, b inventoryRow) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.KeyID, b.KeyID)) })
	shown := make([]any, len(inv.rows))
	for i := range inv.rows {
		shown[i] = inv.rows[i].data()
	}
	data := map[string]any{"keys": shown}
	if inv.more {
		data[fieldNext] = inv.from.text()
	}
	return &logical.Response{Data: data}, nil
}

// inventory collects the rows of one answer. from is where it goes on, and at the end where the
// next answer begins.
type inventory struct {
	*call
	throttle *throttle
	now      time.Time
	limit    int
	roles    []string
	from     memberCursor
	more     bool

	rows           []inventoryRow
	bytes, damaged int
}

type inventoryRow struct {
	response.Key
	// key is nil if it is damaged.
	key *keyring.Key
}

// data returns the row as it is sent. That of a damaged key claims nothing about it.
func (row *inventoryRow) data() map[string]any {
	if row.key != nil {
		return response.Data(&row.Key)
	}
	data := map[string]any{fieldKeyID: row.KeyID, fieldRole: row.Role, fieldState: stateDamaged}
	putIfSet(data, fieldName, row.Name)
	if row.Unread {
		data["use_unread"] = true
	}
	return data
}

// newInventory checks the request and returns an inventory without rows.
func (c *call) newInventory(ctx context.Context, t *throttle) (*inventory, error) {
	inv := &inventory{call: c, throttle: t, now: c.store.Now(), limit: c.number(fieldLimit)}
	if inv.limit < 1 || inv.limit > maxItems {
		return nil, badInput("limit must be from 1 to %d", maxItems)
	}
	var err error
	if inv.from, err = parseMemberCursor(c.text(fieldAfter)); err != nil {
		return nil, err
	}
	only := c.text(fieldRole)
	if only == "" {
		inv.roles, err = c.store.Roles(ctx)
		return inv, err
	}
	if err := checkName(fieldRole, only); err != nil {
		return nil, err
	}
	if inv.from.role != "" && inv.from.role != only {
		return nil, badInput("after is the next of an answer for other keys: give the same role as there")
	}
	r, err := c.store.Role(ctx, only)
	if err == nil && r == nil {
		err = missing("there is no such role") // the name is not repeated, because a query may hold anything
	}
	inv.roles = []string{only}
	return inv, err
}

// fill adds rows until there are enough, or until enough was read for one answer: leased keys
// are read, too, and have no row.
func (inv *inventory) fill(ctx context.Context) error {
	lists := maxInventoryLists
	inv.more = true
	for reads := maxItems; inv.more && len(inv.rows) < inv.limit && reads > 0 && lists > 0; {
		page, err := inv.membersFrom(ctx, inv.roles, inv.from, min(inv.limit-len(inv.rows), reads), lists)
		if err != nil {
			return err
		}
		members, err := inv.readInPassing(ctx, page.ids)
		if err != nil {
			return err
		}
		for i, m := range members {
			if inv.bytes >= maxInventoryBytes {
				inv.from = page.cursors[i]
				return nil
			}
			if err := inv.add(ctx, page.cursors[i].role, page.ids[i], m); err != nil {
				return err
			}
		}
		inv.from, inv.more = page.next, page.more
		reads -= len(page.ids)
		lists -= page.lists
	}
	return nil
}

// readInPassing reads the keys of ids. While others use the mount, it pauses in between.
func (inv *inventory) readInPassing(ctx context.Context, ids []string) ([]member, error) {
	members := make([]member, 0, len(ids))
	for some := range slices.Chunk(ids, pauseAfter) {
		inv.throttle.wait(ctx)
		read, err := inv.readMembers(ctx, some, inv.store.Summary)
		if err != nil {
			return nil, err
		}
		members = append(members, read...)
	}
	return members, nil
}

// add adds the row of a key. Deleted and leased keys have none, nor have those with other metadata.
func (inv *inventory) add(ctx context.Context, roleName, id string, m member) error {
	if m.damaged {
		inv.addDamaged(roleName, id, "")
		return nil
	}
	if m.key == nil || m.key.Leased() || m.key.Role != roleName {
		return nil
	}
	for name, want := range inv.pairs(fieldMetadata) {
		if value, has := m.key.CustomMetadata[name]; !has || value != want {
			return nil
		}
	}
	r, err := inv.keeper.RoleOf(ctx, m.key)
	if errors.Is(err, store.ErrDamaged) {
		inv.addDamaged(roleName, id, m.key.Name)
		return nil
	}
	if err != nil {
		return err
	}
	inv.bytes += len(m.key.Name) + len(m.key.CreatedBy) + rowBytes
	for _, scope := range scopesOf(m.key, r) {
		inv.bytes += len(scope)
	}
	for name, value := range m.key.CustomMetadata {
		inv.bytes += len(name) + len(value)
	}
	row := inv.row(m.key, r)
	if inv.bytes += changeBytes * len(row.Planned); inv.flag(fieldUse) {
		inv.bytes += addAuditFacts(&row, m.key, r)
	}
	inv.rows = append(inv.rows, inventoryRow{row, m.key})
	return nil
}

// addDamaged adds the row of a key that cannot be read, or whose role cannot be read.
func (inv *inventory) addDamaged(roleName, id, name string) {
	inv.damaged++
	inv.logger.Error("the stored entry of a key, or of its role, cannot be read; the inventory lists the key as damaged", "key_id", id, "role", roleName)
	inv.rows = append(inv.rows, inventoryRow{Key: response.Key{Name: name, KeyID: id, Role: roleName}})
}

// rowBytes is about how many bytes a row takes beside its texts, and changeBytes each of its planned changes.
const rowBytes, changeBytes = 500, 64

func (inv *inventory) row(k *keyring.Key, r *role.Role) response.Key {
	now := k.Now(inv.now)
	row := keySummary(k, r, now)
	row.Accepted, row.Planned = append([]int{}, k.Accepted(now)...), plannedChanges(k, now)
	if current, ok := k.Version(row.Current); ok {
		row.Collected = current.Collected()
		if current.CreatedTime.Before(current.ActivatedTime) {
			row.CurrentCreated = current.CreatedTime
		}
		if k.Imported {
			row.CurrentImported = &current.Imported
		}
	}
	return row
}

// keyState returns the state of a key in one word: disabled, also if its role is, or expired if
// the key is refused as a whole. Otherwise it is the state of the version that Key.LastActive
// returns.
func keyState(k *keyring.Key, r *role.Role, now time.Time) string {
	if k.ClosedBy(now, r.Policy()) != nil {
		if k.Disabled || r.Policy().Disabled {
			return "disabled"
		}
		return "expired"
	}
	v, _ := k.LastActive()
	return v.StateAt(now).String()
}

// addUse adds to each row when the key was last used, and the health of its rollover.
func (inv *inventory) addUse(ctx context.Context) {
	var ids []string
	rows := map[string]*inventoryRow{}
	for i := range inv.rows {
		row := &inv.rows[i]
		if row.key == nil {
			row.Unread = true
			continue
		}
		ids, rows[row.KeyID] = append(ids, row.KeyID), row
	}
	unread, fault := 0, error(nil)
	inv.uses.ReadEach(ctx, ids, inv.now, func(id string, use map[int]usage.Version, err error) {
		row := rows[id]
		if err != nil {
			unread, fault = unread+1, err
			row.Unread = true
		}
		for _, v := range use {
			row.Used = clock.Later(row.Used, v.Used())
		}
		if all := rollover.Judge(row.key, inv.watch.Known(id, use), inv.now); len(all) > 0 {
			row.Health = string(all[0].Report.Status)
		}
	})
	if unread > 0 {
		inv.logger.Warn("the stored counts of uses of some keys could not be read; the inventory has only those since the plugin started",
			"keys", unread, "error", fault)
		inv.warn(fmt.Sprintf("the stored use of %d keys could not be read: last_used_time and health tell of them what is known since the plugin started", unread))
	}
}
