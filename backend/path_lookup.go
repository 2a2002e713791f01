// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	lookupPattern = "lookup"

	fieldKeyIDs  = "key_ids"
	fieldDigests = "digests"
	fieldRecords = "records"
	fieldMissing = "missing"
	fieldNext    = "next"

	fieldNoImports  = "no_imports"
	fieldInMemory   = "in_memory"
	fieldFromMemory = "from_memory"

	// lookupParallel is how many records one look-up reads at a time.
	lookupParallel = 8
	// maxLookupBytes bounds the records of one answer, in about so many bytes of JSON. The
	// verifier asks again for the others.
	maxLookupBytes = 8 << 20
	// maxShardLists bounds how many lists of members are read for one page.
	maxShardLists = 64
)

func (b *Backend) pathLookup() []*framework.Path {
	return []*framework.Path{{
		Pattern:      lookupPattern,
		DisplayAttrs: display("records"),
		Fields: fields{
			fieldKeyIDs:   listField("Ids of the keys to look up."),
			fieldDigests:  listField("SHA-256 of imported API keys to look up, in hex or base64. At most 1000 together with key_ids and in_memory."),
			fieldInMemory: listField("Ids and digests to look up without reads of storage, during a flood of unknown keys."),
			fieldAfter:    textField("The value of next in the previous response. Absent for the first page."),
			fieldLimit:    byDefault(intField("Maximum number of keys in a page, from 1 to 1000."), maxItems),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.lookup, "Read records of keys, with which verifiers can check them.", "look-up",
				answers("The records.", join(positionFields(), fields{
					fieldRecords: always(itemsField("The records of the keys: digests, states, deadlines, scopes, IP addresses and metadata.")),
					fieldMissing: always(listField("Ids and digests that belong to no key. Those that are neither here nor in records could not be " +
						"looked up.")),
					fieldNext:       textField("Pass this as after to get the next page. Absent on the last page."),
					fieldFromMemory: always(boolField("Always true. Absent in responses of version 0.1.0, which ignores in_memory.")),
					fieldNoImports:  always(boolField("Whether the mount has no imported keys, so that look-ups by digest are unnecessary.")),
				}))),
		},
		HelpSynopsis: "Read records of keys, with which verifiers can check them.",
		HelpDescription: `Returns records of keys for verifiers: by key_ids, by digests for imported keys or, with after or limit,
those of all generated keys in pages.

A record is outdated when "sync" lists its key or role with a higher seq.

A caller that was not active as a named verifier in the last 10 minutes counts as one
that does not report uses: see "sync".`,
	}}
}

// lookup answers the records of keys, from memory or else from storage. It reads the position in
// the feed before anything else. So each later change has a higher number, and the verifier
// learns of it from sync.
func (b *Backend) lookup(ctx context.Context, c *call) (*logical.Response, error) {
	now, position := b.clock.Now(), c.store.Feed().Position()
	imports, err := c.store.HasImports(ctx)
	if err != nil {
		return nil, err
	}
	found := &lookedUp{records: []any{}, missing: []string{}}
	next := ""
	if c.has(fieldAfter) || c.has(fieldLimit) {
		if c.has(fieldKeyIDs) || c.has(fieldDigests) || c.has(fieldInMemory) {
			return nil, badInput("key_ids, digests and in_memory exclude after and limit: ask for keys, or go through all of them")
		}
		if next, err = b.fill(ctx, c, found); err != nil {
			return nil, err
		}
	} else if err := b.lookUpItems(ctx, c, found, imports); err != nil {
		return nil, err
	}
	if len(found.records) > 0 && c.reports.LookedUp(c.caller(), now) {
		c.saveVerifiers(ctx)
	}
	b.count("lookups", "", "found", len(found.records))
	b.count("lookups", "", "missing", len(found.missing))
	b.count("lookups", "", "limited", found.limited)
	b.count("lookups", "", "unreadable", found.unreadable)
	data := positionAnswer(position, now)
	data[fieldRecords], data[fieldMissing], data[fieldNoImports], data[fieldFromMemory] = found.records, found.missing, !imports, true
	putIfSet(data, fieldNext, next)
	return &logical.Response{Data: data}, nil
}

// fill adds a page of all keys to found, role by role and shard by shard. It returns where the
// next page begins, or "" at the end. Verifiers use it to fill their memory. Keys with an
// imported token are left out, because their digests are only for those who present them.
func (b *Backend) fill(ctx context.Context, c *call, found *lookedUp) (next string, err error) {
	limit := c.number(fieldLimit)
	if limit < 1 || limit > maxItems {
		return "", badInput("limit must be from 1 to %d", maxItems)
	}
	from, err := parseMemberCursor(c.text(fieldAfter))
	if err != nil {
		return "", err
	}
	roles, err := c.store.Roles(ctx)
	if err != nil {
		return "", err
	}
	page, err := c.membersFrom(ctx, roles, from, limit, maxShardLists)
	if err != nil {
		return "", err
	}
	members, err := c.readMembers(ctx, page.ids, c.store.Key)
	if err != nil {
		return "", err
	}
	for i, m := range members {
		if m.damaged {
			found.unreadable++
		}
		if m.key == nil || m.key.Imported {
			continue
		}
		before := found.limited
		if err := found.add(ctx, c, m.key, nil); err != nil {
			return "", err
		}
		if found.limited > before {
			found.limited = before
			return page.cursors[i].text(), nil // the page is full before its end
		}
	}
	if page.more {
		return page.next.text(), nil
	}
	return "", nil
}

// lookedUp collects the results of a look-up.
type lookedUp struct {
	records []any
	missing []string
	// limited and unreadable count the keys that are in neither list.
	limited, unreadable int
	bytes               int
}

// item is one thing to look up: an id, or the digest of an imported token.
type item struct {
	// given is the text in the request.
	given  string
	digest *token.Digest
	// inMemory is set if the item is to be answered only from memory, without a read.
	inMemory bool

	key     *keyring.Key
	missing bool
	err     error
}

// lookUpItems adds the records of the keys that the request names to found, and what belongs to
// no key to found.missing.
func (b *Backend) lookUpItems(ctx context.Context, c *call, found *lookedUp, imports bool) error {
	items, err := c.itemsToLookUp()
	if err != nil {
		return err
	}
	if err := b.findItems(ctx, c, items, imports); err != nil {
		return err
	}
	// A key may be asked for by its id and by digests.
	var keys []*keyring.Key
	presented := map[string][]token.Digest{}
	for i := range items {
		it := &items[i]
		switch {
		case it.missing:
			found.missing = append(found.missing, it.given)
			continue
		case errors.Is(it.err, errTooManyMisses), errors.Is(it.err, errNotInMemory):
			found.limited++
			continue
		case it.err != nil:
			found.unreadable++
			continue
		}
		digests, twice := presented[it.key.ID]
		if it.digest != nil {
			digests = append(digests, *it.digest)
		}
		presented[it.key.ID] = digests
		if !twice {
			keys = append(keys, it.key)
		}
	}
	for _, k := range keys {
		if err := found.add(ctx, c, k, presented[k.ID]); err != nil {
			return err
		}
	}
	return nil
}

// itemsToLookUp returns what a request asks for, each item once.
func (c *call) itemsToLookUp() ([]item, error) {
	ids, digests, inMemory := c.list(fieldKeyIDs), c.list(fieldDigests), c.list(fieldInMemory)
	switch n := len(ids) + len(digests) + len(inMemory); {
	case n == 0:
		return nil, badInput("key_ids or digests is required: what to look up; or limit, to go through all keys")
	case n > maxItems:
		return nil, badInput("key_ids, digests and in_memory must be at most %d together, got %d", maxItems, n)
	}
	items := make([]item, 0, len(ids)+len(digests))
	seen := make(map[string]struct{}, cap(items))
	once := func(given string) bool {
		_, twice := seen[given]
		seen[given] = struct{}{}
		return !twice
	}
	for i, id := range ids {
		if !token.ValidID(id) {
			return nil, badInput("key_ids: the item at index %d must be %d letters and digits", i, token.IDLength)
		}
		if once(id) {
			items = append(items, item{given: id})
		}
	}
	for i, text := range digests {
		d, err := token.ParseDigest(text)
		if err != nil {
			return nil, badInput("digests: the item at index %d must be a SHA-256 in 64 hex digits or in base64", i)
		}
		if once(text) {
			items = append(items, item{given: text, digest: &d})
		}
	}
	for i, text := range inMemory {
		it := item{given: text, inMemory: true}
		if !token.ValidID(text) {
			d, err := token.ParseDigest(text)
			if err != nil {
				return nil, badInput("in_memory: the item at index %d must be a key id, or a SHA-256 in 64 hex digits or in base64", i)
			}
			it.digest = &d
		}
		if once(text) {
			items = append(items, it)
		}
	}
	return items, nil
}

// errNotInMemory says that an item was to be answered from memory, which does not have it.
var errNotInMemory = errors.New("the key is not in memory")

// findItems finds the keys of items: first those in memory, then the others, some at a time. An
// item that is damaged or over the limit gets an error of its own. A failure of storage ends
// the whole look-up.
func (b *Backend) findItems(ctx context.Context, c *call, items []item, imports bool) error {
	c.caller() // it caches the name, before several goroutines need it
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lookupParallel)
	for i := range items {
		it := &items[i]
		if it.cached(c, imports) {
			continue
		}
		if it.inMemory {
			it.err = errNotInMemory
			continue
		}
		group.Go(func() error {
			if it.digest == nil {
				it.key, it.err = b.readID(ctx, c, it.given)
			} else {
				it.key, it.err = b.readImport(ctx, c, *it.digest, false)
			}
			if it.err != nil && !errors.Is(it.err, errTooManyMisses) && !errors.Is(it.err, store.ErrDamaged) {
				return it.err
			}
			it.missing = it.err == nil && !hasRecord(it.key)
			return nil
		})
	}
	return group.Wait() //nolint:wrapcheck // they are those of the store
}

// cached looks for an item without reading storage, and reports whether the answer is known.
func (it *item) cached(c *call, imports bool) bool {
	switch {
	case it.digest == nil:
		it.key = c.store.CachedKey(it.given)
		it.missing = it.key == nil && (c.store.MadeUp(it.given) || c.unknownIDs.Contains(it.given))
	case !imports:
		it.missing = true
	default:
		it.key = c.store.CachedImport(*it.digest)
	}
	if it.key != nil {
		it.missing = !hasRecord(it.key)
	}
	return it.key != nil || it.missing
}

// hasRecord reports whether verifiers get a record of the key. They get one of a deleted key only
// if versions of it are compromised.
func hasRecord(k *keyring.Key) bool {
	return k != nil && (k.Deleted.IsZero() || len(k.Versions) > 0)
}

// add adds the record of a key, or counts the key if its record cannot be read or does not fit.
func (l *lookedUp) add(ctx context.Context, c *call, k *keyring.Key, presented []token.Digest) error {
	r, err := c.recordOf(ctx, k, presented)
	switch {
	case errors.Is(err, store.ErrDamaged):
		l.unreadable++
		return nil
	case err != nil:
		return err
	}
	if size := recordSize(r); len(l.records) == 0 || l.bytes+size <= maxLookupBytes {
		l.bytes += size
		l.records = append(l.records, r)
	} else {
		l.limited++
	}
	return nil
}

// recordOf returns the record that verifiers get of a key.
func (c *call) recordOf(ctx context.Context, k *keyring.Key, presented []token.Digest) (*record.Record, error) {
	limits := keyring.Limits{}
	if k.Deleted.IsZero() {
		r, err := c.keeper.RoleOf(ctx, k)
		if err != nil {
			return nil, err
		}
		limits = r.Limits()
	}
	return k.VerifierRecord(limits, presented), nil
}

// recordSize returns about how many bytes of JSON a record takes.
func recordSize(r *record.Record) int {
	const whole, each = 300, 420
	texts := func(list []string) int {
		n := 0
		for _, s := range list {
			n += len(s) + 3
		}
		return n
	}
	n := whole + len(r.Name) + len(r.Role) + texts(r.Scopes) + texts(r.BoundCIDRs) + texts(r.RoleBoundCIDRs)
	for name, value := range r.CustomMetadata {
		n += 2*(len(name)+len(value)) + 6
	}
	for i := range r.Versions {
		n += each
		for _, scopes := range []*[]string{r.Versions[i].Scopes, r.Versions[i].LateScopes} {
			if scopes != nil {
				n += texts(*scopes)
			}
		}
	}
	return n
}
