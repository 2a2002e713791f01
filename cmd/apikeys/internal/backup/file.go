// SPDX-License-Identifier: MPL-2.0

// Package backup has the file of apikeys export, with which apikeys restore repairs a restored snapshot. file.go has
// its form, export.go fills it and keeps it current, and settings.go compares roles, webhooks and the configuration.
package backup

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// format is the version of the file: a header and then the keys, a line of JSON each. Lines can be appended: a later
// header or key replaces an earlier one.
const format = 1

// Header is what the file has beside keys.
type Header struct {
	Format int       `json:"apikeys_export,omitempty"`
	Time   time.Time `json:"time,omitzero"`
	// Count is the number of keys that the file has at least.
	Count int `json:"keys,omitempty"`
	// DeletedSince is the time since which no deleted key is missing.
	DeletedSince time.Time `json:"deletions_since,omitzero"`
	// Damaged has the ids of keys that are missing, because the mount could not read them.
	Damaged []string `json:"damaged,omitempty"`
	// Settings are those of engine.Client.Settings, without what changes by itself.
	Settings map[string]map[string]any `json:"settings,omitempty"`
}

// File is an export.
type File struct {
	Header
	keys map[string]response.SavedKey
}

// Keys returns the keys by name, the deleted ones first: others may have taken their names.
func (f *File) Keys() []response.SavedKey {
	return slices.SortedFunc(maps.Values(f.keys), func(a, b response.SavedKey) int {
		switch {
		case a.Deleted == b.Deleted:
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.KeyID, b.KeyID))
		case a.Deleted:
			return -1
		}
		return 1
	})
}

// Read reads an export. It ignores a last line that was cut off while it was appended.
func Read(in io.Reader) (*File, error) {
	f := &File{keys: map[string]response.SavedKey{}}
	for decoder := json.NewDecoder(in); ; {
		var line struct {
			Header
			response.SavedKey
		}
		err := decoder.Decode(&line)
		switch ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF); {
		case f.Format == 0 && (err != nil || line.Format == 0):
			return nil, errors.New("this is no file of apikeys export, or its beginning is damaged")
		case line.Format > format:
			return nil, errors.New("a newer apikeys has written this file: use that")
		case ended && len(f.keys) < f.Count:
			return nil, fmt.Errorf("the file is cut off: it has %d of %d keys. Copy it again", len(f.keys), f.Count)
		case ended:
			return f, nil
		case err != nil:
			return nil, fmt.Errorf("the file is damaged after %d keys: copy it again", len(f.keys))
		case line.Format > 0:
			f.Header = line.Header
		default:
			f.keys[line.KeyID] = line.SavedKey
		}
	}
}

// Save writes the whole file, with mode 0600. A crash leaves the former one.
func (f *File) Save(name string) error {
	out, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+"-*")
	if err != nil {
		return err
	}
	f.Count = len(f.keys)
	if err = writeLines(out, &f.Header, f.Keys()); err == nil {
		err = os.Rename(out.Name(), name)
	}
	if err != nil {
		_ = os.Remove(out.Name())
	}
	return err
}

// add appends keys to the saved file, and the header if it is not nil.
func (f *File) add(name string, header *Header, keys []response.SavedKey) error {
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0) //nolint:gosec // the user has named the file
	if err != nil {
		return err
	}
	return writeLines(out, header, keys)
}

// writeLines writes to the disk, and closes out.
func writeLines(out *os.File, header *Header, keys []response.SavedKey) (err error) {
	buffered := bufio.NewWriter(out)
	encoder := json.NewEncoder(buffered)
	if header != nil {
		err = encoder.Encode(header)
	}
	for _, k := range keys {
		err = cmp.Or(err, encoder.Encode(k))
	}
	return cmp.Or(err, buffered.Flush(), out.Sync(), out.Close())
}
