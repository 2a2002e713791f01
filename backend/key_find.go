// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// findPasted is find for a token as people paste it, with quotes or other characters around it.
// It also returns the digest of the token.
func (b *Backend) findPasted(ctx context.Context, c *call, pasted string) (k *keyring.Key, digest token.Digest, code record.Code, err error) {
	apiKey := token.Unwrap(pasted)
	digest = token.Sum(apiKey)
	k, code, err = b.find(ctx, c, apiKey, digest)
	if k == nil && err == nil && len(apiKey) != len(pasted) {
		// Version 0.1.0 imported quotes as part of a token.
		digest = token.Sum(pasted)
		k, _, err = b.find(ctx, c, pasted, digest)
	}
	return k, digest, code, err
}

// find returns the key that presented may belong to, or nil and the code to refuse it with. A
// token of this engine's form is found by the id in it. Other tokens, and those of another
// mount, are found only by their digest, and only if the mount has imports.
//
// Each caller may cause only a limited number of reads that find nothing. A read that finds a
// key does not count: after a start every key is read once.
func (b *Backend) find(ctx context.Context, c *call, presented string, digest token.Digest) (*keyring.Key, record.Code, error) {
	var cached *keyring.Key
	parsed, malformed := token.Parse(presented)
	if malformed == nil {
		if cached = c.store.CachedKey(parsed.KeyID); cached != nil && cached.Holds(digest) {
			return cached, "", nil // as nearly always
		}
	}
	imports, err := c.store.HasImports(ctx)
	if err != nil {
		return nil, "", err
	}
	imports = imports && token.ImportableForm(presented) == nil
	switch {
	case malformed == nil:
		return b.findByID(ctx, c, parsed.KeyID, digest, cached, imports)
	case !imports:
		return nil, record.CodeMalformed, nil
	case c.guess != nil:
		if err := c.guess(); err != nil {
			return nil, "", err
		}
	}
	k, err := b.readImport(ctx, c, digest, c.guess != nil)
	return k, record.CodeNotFound, err
}

// findByID is find for a token of this engine's form that k, the cached key with its id, does not hold.
// k may be nil. imports says that the token may be an import.
func (b *Backend) findByID(ctx context.Context, c *call, id string, digest token.Digest, k *keyring.Key, imports bool) (*keyring.Key, record.Code, error) {
	var err error
	counted := false // a token that is not found counts once, however often it is looked up
	if k == nil && imports {
		if imported := c.store.CachedImport(digest); imported != nil {
			return imported, "", nil
		}
	}
	if k == nil {
		if k, counted, err = b.readUnknownID(ctx, c, id); err != nil {
			return nil, "", err
		}
		if k != nil && k.Holds(digest) {
			return k, "", nil
		}
	}
	if k != nil && k.Deleted.IsZero() && !c.silent {
		now := b.clock.Now()
		c.useEvents.wrongSecret(now, k.ID)
		c.rememberRefusal(k, refusals.Refusal{Code: record.CodeNotFound, Count: 1, Last: now})
	}
	if !imports {
		return nil, record.CodeNotFound, nil
	}
	k, err = b.readImport(ctx, c, digest, counted)
	return k, record.CodeNotFound, err
}

// readID returns the key with an id that a caller chose, nil if there is none. Ids are random,
// so an unknown one stays unknown: it is remembered, and costs no further read.
func (b *Backend) readID(ctx context.Context, c *call, id string) (*keyring.Key, error) {
	k, _, err := b.readUnknownID(ctx, c, id)
	return k, err
}

// readUnknownID is readID. It also reports whether it has counted a read that found nothing.
func (b *Backend) readUnknownID(ctx context.Context, c *call, id string) (k *keyring.Key, counted bool, err error) {
	if c.store.MadeUp(id) || c.unknownIDs.Contains(id) {
		return nil, false, nil
	}
	if err := b.unknownKeysOf(c).check(c.caller()); err != nil {
		return nil, false, err
	}
	// The id is part of the presented token: a copy keeps the rest of the
	// token out of the caches.
	id = strings.Clone(id)
	k, err = c.store.Key(ctx, id)
	if counted = err == nil && k == nil; counted {
		b.unknownKeysOf(c).spend(c.caller())
		c.unknownIDs.Add(id, struct{}{})
	}
	return k, counted, err
}

// readImport returns the key of an imported token, nil if there is none. Like an id, the digest
// may be made up, so a read that finds nothing counts, unless one for the same token was counted.
func (b *Backend) readImport(ctx context.Context, c *call, d token.Digest, counted bool) (*keyring.Key, error) {
	read := false
	k, err := c.store.KeyByImport(ctx, d, func() error {
		read = true
		if counted {
			return nil
		}
		return b.unknownKeysOf(c).check(c.caller())
	})
	if k == nil && read && !counted && err == nil {
		b.unknownKeysOf(c).spend(c.caller())
	}
	return k, err
}

// limitsOf returns what the role of a key allows now. The key may be deleted, and its role,
// too: then it returns zero Limits.
func (c *call) limitsOf(ctx context.Context, k *keyring.Key) (keyring.Limits, error) {
	r, err := c.store.Role(ctx, k.Role)
	switch {
	case err != nil:
		return keyring.Limits{}, err
	case r != nil:
		return r.Limits(), nil
	case k.Deleted.IsZero():
		return keyring.Limits{}, errors.New("the role of a key is missing from storage")
	}
	return keyring.Limits{}, nil
}
