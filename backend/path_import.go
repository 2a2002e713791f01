// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
)

const (
	importPattern = "import"

	fieldCreate = "create"
)

// The results of an item of an import.
const (
	fieldResult     = "result"
	importCreated   = "created"
	importUnchanged = "unchanged"
	importFailed    = "failed"
)

func (b *Backend) pathImport() []*framework.Path {
	return []*framework.Path{{
		Pattern:      importPattern,
		DisplayAttrs: display("keys"),
		Fields: fields{
			fieldBatchInput: required(itemsField("The keys to import: at most 1000 maps. Each has name, role, and import_key or import_sha256. It " +
				"can also have import_previous, import_previous_expire_time, import_created_time, scopes, bound_cidrs, custom_metadata, enabled and expire_time, as in " +
				"keys/:name.")),
			fieldCreate: boolField("Create a key for each item without import_key and import_sha256. The response does not have it: give it " +
				"to its client with handover."),
			fieldDryRun: boolField("Return the results without importing anything."),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.importKeys, "Import a batch of keys.", "import", answers("The results.", fields{
				fieldBatchResults: always(itemsField("One map for each item, in the same order, with name and result: created, unchanged or " +
					"failed. It also has key_id, version and state or, if it failed, error and index, which counts from 0.")),
				"imported": always(intField("Number of items that were created or are unchanged.")),
				"failed":   always(intField("Number of items that have failed.")),
			})),
		},
		HelpSynopsis: "Import keys from another system in batches.",
		HelpDescription: `Each item is imported separately, up to eight at a time. Items that share a name or an API key
keep their order. Requests are idempotent.

The result of an item is unchanged if the key exists with the same settings, even if its
version has ended by time or by a rotation. It is failed if the key has another role or
other settings, or if its API key was revoked.`,
	}}
}

func (b *Backend) importKeys(ctx context.Context, c *call) (*logical.Response, error) {
	if !c.has(fieldBatchInput) {
		return nil, badInput("batch_input is required: a list of at most %d maps", maxItems)
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	cause.Request = "" // repeated items are recognized by their name and token, see importedAlready
	items := c.items(fieldBatchInput)
	rows := make([]importRow, len(items))
	for i, item := range items {
		rows[i] = c.readRow(i, item)
	}
	if err := b.importRows(ctx, c, rows, cause); err != nil {
		return nil, err // storage failed: the items that are stored stay, and the whole request can be repeated
	}
	results, failed := make([]any, len(rows)), 0
	for i, row := range rows {
		if row.fault != nil {
			resp, _ := respond(row.fault)
			row.result = itemFault(i, row.result[fieldName], resp.Data["error"])
			row.result[fieldResult] = importFailed
			failed++
		}
		results[i] = row.result
	}
	return &logical.Response{Data: map[string]any{fieldBatchResults: results, "imported": len(rows) - failed, "failed": failed}}, nil
}

// importRow is an item of an import.
type importRow struct {
	// one has the fields of the item. It is nil if they cannot be read.
	one *call
	// result has the name of the item even if there is a fault, which is a mistake of the caller.
	result map[string]any
	fault  error
}

// itemFault returns the answer to an item of a batch that is at fault: its index from 0, and
// its name if that is known.
func itemFault(index int, name, fault any) map[string]any {
	answer := map[string]any{"index": index, "error": fault}
	if name != nil && name != "" {
		answer[fieldName] = name
	}
	return answer
}

// readRow reads the item with the index i.
func (c *call) readRow(i int, item any) importRow {
	row := importRow{result: map[string]any{}}
	raw, ok := item.(map[string]any)
	if !ok {
		row.fault = badInput("batch_input: item %d is not a map", i+1)
		return row
	}
	if name, ok := raw[fieldName].(string); ok && checkKeyName(name) == nil {
		row.result[fieldName] = name
	}
	schema := keyInputFields()
	in, err := decodeFields(schema, raw, false)
	if row.fault = err; err != nil {
		return row
	}
	row.one = &call{engine: c.engine, req: c.req, in: &framework.FieldData{Raw: in.values, Schema: schema}, nulls: in.nulls}
	if row.fault = checkKeyName(row.one.text(fieldName)); row.fault == nil && !row.one.imports() && !c.flag(fieldCreate) {
		row.fault = badInput("import_key or import_sha256 is required")
	}
	return row
}

// imports reports whether the request has a key from another system.
func (c *call) imports() bool { return c.has(fieldImportKey) || c.has(fieldImportSHA256) }

// checkRetrievable refuses to create a key of a role if nobody could get it afterwards.
func (c *call) checkRetrievable(ctx context.Context, roleName string) error {
	r, err := c.store.Role(ctx, roleName)
	if err == nil && r != nil && !r.Retrievable {
		return badInput("create: role %q has retrievable=false, so its keys cannot be handed over: write keys/NAME, which returns the new key", r.Name)
	}
	return err
}

// importItem imports the item one of the request c, and fills in its result.
func (b *Backend) importItem(ctx context.Context, c, one *call, result map[string]any, cause keyring.Cause, planned map[string]*keyring.Key) error {
	name := one.text(fieldName)
	if k := planned[name]; k != nil {
		err := one.sameAsImported(ctx, k, result)
		delete(result, fieldKeyID) // it has none yet
		return err
	}
	spec, err := b.keySpec(ctx, one)
	if err == nil && !one.imports() {
		err = c.checkRetrievable(ctx, spec.Role)
	}
	if err != nil {
		// The item may leave out what a new key needs if the key exists already.
		return one.importedAlready(ctx, name, result, err)
	}
	if c.flag(fieldDryRun) {
		err := c.keeper.Importable(ctx, spec)
		if errors.Is(err, lifecycle.ErrExists) {
			return one.importedAlready(ctx, name, result, nil)
		}
		if err == nil {
			err = one.plan(ctx, planned, spec, cause)
		}
		result[fieldResult] = importCreated
		return err
	}
	made, err := b.create(ctx, c, spec, cause)
	if errors.Is(err, lifecycle.ErrExists) {
		return one.importedAlready(ctx, name, result, badInput("key %q was deleted at the same time", name))
	}
	if err != nil {
		return b.createError(err, spec.Role)
	}
	result[fieldResult], result[fieldKeyID], result[fieldVersion], result[fieldState] = importCreated, made.Key.ID, made.Version, keyring.StateActive.String()
	return nil
}
