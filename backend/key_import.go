// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// maxSecondary is how many tokens can be imported beside the active one.
const maxSecondary = 2

const fieldImportPreviousEnds = "import_previous_expire_time"

// importFields are the fields of a key that was made elsewhere.
func importFields() fields {
	return fields{
		fieldImportKey: secret(textField("An API key from another system, which becomes the active version: 16 to 512 printable characters without " +
			"spaces.")),
		fieldImportSHA256: textField("SHA-256 of an API key to import, in hex or base64, instead of import_key. static-creds cannot return such a " +
			"key. Do not use this for API keys of this mount: compromised ones would not be detected."),
		fieldImportPrevious: secret(textsField("Up to 2 more API keys of the same client, such as a secondary key, or their SHA-256 with " +
			"import_sha256. They are accepted until the overlap of the first rotation ends, and do not count towards max_accepted_versions.")),
		fieldImportPreviousEnds: textsField("For each key in import_previous, in the same order: the RFC 3339 time at which it ends even " +
			"without a rotation, or never."),
		fieldImportCreated: textField("When the key was created in the other system, in RFC 3339 format. It becomes the created_time."),
	}
}

// importInput returns the token that is to be imported, or its digest if only that was given.
func (c *call) importInput() (string, *token.Digest, error) {
	switch {
	case c.has(fieldImportKey) && c.has(fieldImportSHA256):
		return "", nil, badInput("import_key and import_sha256 exclude each other: give one of them")
	case c.has(fieldImportKey):
		apiKey := token.Unwrap(c.text(fieldImportKey))
		if token.ImportableForm(apiKey) != nil {
			return "", nil, badInput("import_key must be 16 to 512 printable characters without spaces or line breaks")
		}
		return apiKey, nil, nil
	case c.has(fieldImportSHA256):
		d, err := token.ParseDigest(c.text(fieldImportSHA256))
		if err != nil {
			return "", nil, badInput("import_sha256 must be the SHA-256 of a token, in 64 hex digits or in base64")
		}
		return "", &d, nil
	}
	return "", nil, nil
}

// importedDigest returns the digest of the token that the request imports, nil if it imports
// none.
func (c *call) importedDigest() (*token.Digest, error) {
	apiKey, digest, err := c.importInput()
	if err != nil || apiKey == "" {
		return digest, err
	}
	return new(token.Sum(apiKey)), nil
}

// secondaryInput returns the tokens that are to be imported beside the active one.
func (c *call) secondaryInput() ([]lifecycle.Import, error) {
	given, ends := c.list(fieldImportPrevious), c.list(fieldImportPreviousEnds)
	if len(ends) > 0 && len(ends) != len(given) {
		return nil, badInput("import_previous_expire_time must have one item for each of import_previous: %d, got %d", len(given), len(ends))
	}
	if len(given) == 0 {
		return nil, nil
	}
	active, err := c.importedDigest()
	switch {
	case err != nil:
		return nil, err
	case active == nil:
		return nil, badInput("import_previous goes with import_key or import_sha256: the token that becomes the active version")
	case len(given) > maxSecondary:
		return nil, badInput("import_previous must hold at most %d tokens, got %d", maxSecondary, len(given))
	}
	seen, secondary := []token.Digest{*active}, make([]lifecycle.Import, len(given))
	for i, text := range given {
		if c.has(fieldImportSHA256) {
			if secondary[i].Digest, err = token.ParseDigest(text); err != nil {
				return nil, badInput("import_previous: item %d must be the SHA-256 of a token, in 64 hex digits or in base64, as import_sha256 is", i+1)
			}
		} else {
			text = token.Unwrap(text)
			if token.ImportableForm(text) != nil {
				return nil, badInput("import_previous: item %d must be 16 to 512 printable characters without spaces or line breaks", i+1)
			}
			secondary[i] = lifecycle.Import{Token: text, Digest: token.Sum(text)}
		}
		if slices.ContainsFunc(seen, secondary[i].Digest.Equal) {
			return nil, badInput("import_previous: item %d is there twice: give each token of the client once", i+1)
		}
		seen = append(seen, secondary[i].Digest)
		if i < len(ends) && ends[i] != "never" {
			var ok bool
			if secondary[i].ExpireTime, ok = parseTime(ends[i]); !ok {
				return nil, badInput("import_previous_expire_time: item %d must be a time as in RFC 3339, such as 2027-01-31T00:00:00Z, or never", i+1)
			}
		}
	}
	return secondary, nil
}

// importCreated returns import_created_time, zero if there is none.
func (c *call) importCreated() (time.Time, error) {
	text := strings.TrimSpace(c.text(fieldImportCreated))
	if text == "" {
		return time.Time{}, nil
	}
	t, ok := parseTime(text)
	switch {
	case !ok:
		return t, badInput("import_created_time must be a time as in RFC 3339, such as 2021-05-31T00:00:00Z")
	case t.Sub(c.store.Now()) > maxSkew:
		return t, badInput("import_created_time must not lie in the future")
	}
	return t, nil
}

// fillImport sets what spec imports.
func (c *call) fillImport(spec *lifecycle.Spec) (err error) {
	if spec.ImportToken, spec.ImportDigest, err = c.importInput(); err != nil {
		return err
	}
	if spec.Secondary, err = c.secondaryInput(); err != nil {
		return err
	}
	if spec.ImportCreatedTime, err = c.importCreated(); err != nil {
		return err
	}
	if !spec.ImportCreatedTime.IsZero() && spec.ImportToken == "" && spec.ImportDigest == nil {
		return errNotImported
	}
	return nil
}

var errNotImported = badInput("import_created_time is for keys that were made elsewhere, with import_key or import_sha256")

// create makes a key. Verifiers may refuse a token without asking if this mount has not made
// the id in it. Before such a token is imported, create waits until no verifier does that any
// more.
func (b *Backend) create(ctx context.Context, c *call, spec lifecycle.Spec, cause keyring.Cause) (*lifecycle.Result, error) {
	var imports []lifecycle.Import
	if spec.ImportToken != "" || spec.ImportDigest != nil {
		imports = slices.Concat(spec.Secondary, []lifecycle.Import{{Token: spec.ImportToken}})
	}
	if slices.ContainsFunc(imports, mayHaveID) {
		wait, err := c.store.ExpectImport(ctx)
		if err != nil {
			return nil, err
		}
		b.pause(ctx, wait)
	}
	return c.keeper.Create(ctx, spec, cause)
}

// mayHaveID reports whether an imported token may contain the id of a key, as those of another
// mount do. Verifiers also refuse such a token if its checksum is wrong.
func mayHaveID(i lifecycle.Import) bool {
	_, err := token.Parse(i.Token)
	return i.Token == "" || err == nil || token.Mistyped(i.Token)
}

// sameImport refuses a request that imports other tokens than k was made with.
func (c *call) sameImport(k *keyring.Key) error {
	digest, err := c.importedDigest()
	if err != nil {
		return err
	}
	// Version 0.1.0 imported quotes as part of a token.
	if digest != nil && !k.MadeFrom(*digest) && !k.MadeFrom(token.Sum(c.text(fieldImportKey))) {
		return badInput("import_key, import_sha256: key %q exists and was not made with this token; import it under another name", k.Name)
	}
	secondary, err := c.secondaryInput()
	if err != nil || !c.has(fieldImportPrevious) {
		return err
	}
	same := len(secondary) == len(k.SecondaryDigests)
	for _, b := range secondary {
		same = same && slices.ContainsFunc(k.SecondaryDigests, b.Digest.Equal)
	}
	if !same {
		return badInput("import_previous: key %q exists and was made with %s: they cannot be changed", k.Name, secondaries(len(k.SecondaryDigests)))
	}
	return nil
}

func secondaries(n int) string {
	if n == 0 {
		return "none"
	}
	return fmt.Sprintf("%d others", n)
}
