// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// foundTargets are the keys to which some tokens belong.
type foundTargets struct {
	targets []incident.Target
	names   []string
	// given is how many tokens there were, and unknown how many of them belong to no key. asked
	// is how many were looked up so far.
	given, unknown, asked int
	// unasked is set if some tokens were not looked up, because too many of this caller were
	// unknown.
	unasked bool
	// damaged are tokens whose key could not be read. They are not in targets, because nobody
	// knows whether the key has such a version.
	damaged []damagedToken
	// imported has the ids of keys of which an imported version was found.
	imported map[string]bool
}

// digestsFound is the answer to a dry run with sha256.
type digestsFound struct {
	// at has the indexes of the digests that belong to a key.
	at []int
	// imports is unset if the mount has no imported keys, so that no digest can be found.
	imports bool
}

// damagedToken is a token whose key could not be read. at is its index in a field of the request.
type damagedToken struct {
	field  string
	at     int
	keyID  string
	digest token.Digest
	err    error
}

// addDamaged adds the tokens whose key could not be read to the targets, with a warning for each.
func (f *foundTargets) addDamaged(c *call) {
	for _, one := range f.damaged {
		c.warn(fmt.Sprintf(damagedKey, one.field, one.at))
		f.names = append(f.names, one.keyID)
		f.targets = append(f.targets, incident.Target{KeyID: one.keyID, Versions: []int{}, Digests: []token.Digest{one.digest}})
	}
	f.targets = incident.SortTargets(f.targets)
}

// targetsOf returns the versions to which tokens belong. There may be several tokens on a line,
// with commas between them, and most at the most. Looking them up counts as no use, and raises
// no alarm.
func (b *Backend) targetsOf(ctx context.Context, c *call, lines []string, most int) (*foundTargets, error) {
	given := countTokens(lines)
	if given == 0 || given > most {
		return nil, badInput("tokens must hold between 1 and %d API keys, got %d", most, given)
	}
	c.silent = true
	found := &foundTargets{given: given, imported: map[string]bool{}}
	for _, line := range lines {
		tokens := tokensOn(line)
		if len(tokens) > 1 { // an imported key may have commas
			known, err := b.addTarget(ctx, c, found, line)
			if err != nil {
				return nil, err
			}
			if known {
				found.given -= len(tokens) - 1
				found.asked++
				continue
			}
		}
		for _, presented := range tokens {
			known, err := b.addTarget(ctx, c, found, presented)
			if err != nil {
				return nil, err
			}
			if found.asked++; !known {
				found.unknown++
			}
		}
	}
	found.targets = incident.SortTargets(found.targets)
	return found, nil
}

// countTokens returns how many tokens are on some lines, known or not.
func countTokens(lines []string) (n int) {
	for _, line := range lines {
		n += len(tokensOn(line))
	}
	return n
}

// tokensOn returns the texts between the commas of a line.
func tokensOn(line string) []string {
	return slices.DeleteFunc(strings.Split(line, ","), func(part string) bool { return strings.TrimSpace(part) == "" })
}

// addTarget looks a token up, and reports whether it belongs to a key.
func (b *Backend) addTarget(ctx context.Context, c *call, found *foundTargets, presented string) (known bool, err error) {
	k, digest, _, err := b.findPasted(ctx, c, presented)
	if errors.Is(err, errTooManyMisses) {
		found.unasked = true // the tokens that were found are dealt with all the same
		return false, nil
	}
	if id, damaged := store.DamagedKey(err); damaged {
		found.damaged = append(found.damaged, damagedToken{field: fieldTokens, at: found.asked, keyID: id, digest: digest, err: err})
		return true, nil
	}
	if errors.Is(err, store.ErrDamaged) { // identify says so
		return false, nil
	}
	return err == nil && found.add(k, digest), err
}

// addDigests adds the imported versions with these SHA-256. Keys that the engine has made are not found
// by their digest. A digest that belongs to no key is no wrong secret, and does not count as unknown.
func (b *Backend) addDigests(ctx context.Context, c *call, found *foundTargets, texts []string) (*digestsFound, error) {
	if len(texts) == 0 || len(texts) > maxItems {
		return nil, badInput("sha256 must hold between 1 and %d digests, got %d", maxItems, len(texts))
	}
	imports, err := c.store.HasImports(ctx)
	if err != nil {
		return nil, err
	}
	result := &digestsFound{at: []int{}, imports: imports}
	for at, text := range texts {
		digest, err := token.ParseDigest(text)
		if err != nil {
			return nil, badInput("sha256, index %d: must be the SHA-256 of an API key, in 64 hex digits or in base64", at)
		}
		if !imports {
			continue
		}
		k, err := b.readImport(ctx, c, digest, false)
		if id, damaged := store.DamagedKey(err); damaged {
			found.damaged = append(found.damaged, damagedToken{field: fieldSHA256, at: at, keyID: id, digest: digest, err: err})
		} else if err != nil {
			return nil, err
		} else if !found.add(k, digest) {
			continue
		}
		result.at = append(result.at, at)
	}
	return result, nil
}

// add adds the version of k with this digest, and reports whether there is one. k may be nil.
func (f *foundTargets) add(k *keyring.Key, digest token.Digest) bool {
	number := k.NumberOf(digest)
	if number == 0 {
		return false
	}
	v, _ := k.Version(number)
	f.imported[k.ID] = f.imported[k.ID] || v.Imported
	if name := k.NameOrID(); !slices.ContainsFunc(f.targets, func(t incident.Target) bool { return t.KeyID == k.ID }) {
		f.names = append(f.names, name)
	}
	f.targets = append(f.targets, incident.Target{KeyID: k.ID, Versions: []int{number}})
	return true
}
