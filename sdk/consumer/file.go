// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// maxFile bounds the file that holds a key, in bytes.
	maxFile = 64 << 10
	// pollFile is how often a file is read while all is well. This costs little, and
	// notifications of changes are not reliable: the file may be replaced, Kubernetes
	// moves a symbolic link somewhere else, and file systems on a network or mounted
	// into a container send none.
	pollFile = time.Second
	// filePatience is long enough for Vault Agent, which looks every 2 seconds at the
	// fastest.
	filePatience = 5 * time.Second
)

// FileOrigin reads a key from a file; see [File].
type FileOrigin struct{ path string }

// File returns an Origin that reads the key from a file. The file is rendered by Vault
// Agent, or by another program that replaces its content in one step. It has the API
// key alone, or the answer of static-creds as JSON ({{ .Data | toJSON }} in a template
// of Vault Agent), which also has the version. A byte-order mark, and white space or
// quotes around the key, are ignored. The file is read every second, and at once when a
// server refuses the key.
func File(path string) *FileOrigin { return &FileOrigin{path: path} }

// String returns the path of the file.
func (f *FileOrigin) String() string { return shownFile(f.path) }

func (*FileOrigin) patience() time.Duration { return filePatience }

// Fetch reads the file.
func (f *FileOrigin) Fetch(context.Context) (Fetched, error) {
	content, err := readFile(f.path)
	if err != nil {
		return Fetched{}, err
	}
	key, err := parseFile(content)
	if err != nil {
		return Fetched{}, fmt.Errorf("%s: %w", f, err)
	}
	return Fetched{Key: key, Next: pollFile}, nil
}

var (
	errEmptyFile = errors.New("the file is empty")
	errLongFile  = fmt.Errorf("the file is longer than %d bytes", maxFile)
	errJSONFile  = errors.New("the file begins with { and is not one JSON object with the text api_key and, if at all, the number version")
)

// readFile reads a file with a key. If the file is too long, it returns maxFile+1
// bytes.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path) //nolint:gosec // the program names the file
	if wrong := (*fs.PathError)(nil); errors.As(err, &wrong) {
		return nil, &fs.PathError{Op: wrong.Op, Path: shownFile(path), Err: wrong.Err}
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(io.LimitReader(file, maxFile+1))
}

// parseFile parses the content that File describes. Its errors never show any of it.
func parseFile(content []byte) (Key, error) {
	if len(content) > maxFile {
		return Key{}, errLongFile
	}
	content = bytes.TrimSpace(plainText(content))
	switch {
	case len(content) == 0:
		return Key{}, errEmptyFile
	case content[0] != '{':
		return NewKey(token.Unwrap(string(content)), 0)
	}
	var creds struct {
		APIKey  *string     `json:"api_key"`
		KeyID   string      `json:"key_id"`
		Version json.Number `json:"version"`
	}
	if err := json.Unmarshal(content, &creds); err != nil || creds.APIKey == nil {
		return Key{}, errJSONFile
	}
	version := int64(0)
	if creds.Version != "" {
		var err error
		if version, err = creds.Version.Int64(); err != nil || version < 0 || version > 1<<31-1 {
			return Key{}, errJSONFile
		}
	}
	key, err := NewKey(*creds.APIKey, int(version))
	if err != nil {
		return Key{}, err
	}
	key.id = cmp.Or(key.id, printableID(creds.KeyID))
	return key, nil
}

// plainText returns a text as UTF-8 without a byte-order mark. It converts text that
// was saved as UTF-16, as some shells of Windows do.
func plainText(content []byte) []byte {
	plain, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // what cannot be converted is no key
	return plain
}

// printableID returns id if it has the form of one, and may be logged. Otherwise it returns an empty text.
func printableID(id string) string {
	if !token.ValidID(id) {
		return ""
	}
	return id
}
