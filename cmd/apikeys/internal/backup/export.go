// SPDX-License-Identifier: MPL-2.0

package backup

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// idBatch is how many keys are asked for by their ids at a time.
const idBatch = 100

var (
	errRestarted = errors.New("the engine has restarted meanwhile: try again")
	// ErrWentBack means that the file has changes that the mount does not know.
	ErrWentBack = errors.New("the file is newer than the mount, as after a snapshot was restored, and stays as it is. Apply it with apikeys restore, or move it away")
)

// Exporter reads a mount into a File.
type Exporter struct {
	Engine *engine.Client
	Now    func() time.Time
	// Progress is called with the number of keys so far.
	Progress func(int)

	// file is nil until all keys were read. It has the changes up to seq of epoch, and so many lines were appended to it.
	file     *File
	epoch    string
	seq      uint64
	appended int
	// current is set once the file was current. From then on, a role that allows more at a new beginning was restored.
	current bool
}

// All reads all keys and settings. Deleted keys are those that only the evidence has.
func (x *Exporter) All(ctx context.Context) (*File, error) {
	f := &File{Header: Header{Format: format, Time: x.Now().UTC().Truncate(time.Second)}, keys: map[string]response.SavedKey{}}
	for first, after := true, ""; first || after != ""; first = false {
		page, err := x.Engine.Export(ctx, map[string]any{"after": after})
		if err != nil {
			return nil, err
		}
		if first {
			x.epoch, x.seq = page.Epoch, page.Seq
		}
		if err := x.keep(f, page); err != nil {
			return nil, err
		}
		after = page.Next
	}
	gone := map[string]bool{}
	for page, err := range x.Engine.Evidence(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		for i := range page.Versions {
			if id := page.Versions[i].KeyID; f.keys[id].KeyID == "" {
				gone[id] = true
			}
		}
		f.DeletedSince = page.Complete
	}
	_, err := x.fetch(ctx, f, slices.Collect(maps.Keys(gone)))
	if err == nil {
		f.Settings, err = Settings(ctx, x.Engine)
	}
	return f, err
}

// keep adds the keys of a response to f, unless another process has sent it: its storage may have been restored.
func (x *Exporter) keep(f *File, page *response.Export) error {
	if page.Epoch != x.epoch {
		return errRestarted
	}
	for _, k := range page.Keys {
		f.keys[k.KeyID] = k
	}
	f.Damaged = slices.Compact(slices.Sorted(slices.Values(append(f.Damaged, page.Damaged...))))
	x.Progress(len(f.keys))
	return nil
}

func (x *Exporter) fetch(ctx context.Context, f *File, ids []string) (keys []response.SavedKey, err error) {
	for batch := range slices.Chunk(ids, idBatch) {
		page, err := x.Engine.Export(ctx, map[string]any{"key_ids": batch})
		if err == nil {
			err = x.keep(f, page)
		}
		if err != nil {
			return nil, err
		}
		keys = append(keys, page.Keys...)
	}
	return keys, nil
}

// settingsEvery is how often Update reads the settings although no role has changed.
const settingsEvery = 10 * time.Second

// Update brings the file of this name up to date. After an error, the next call begins anew.
func (x *Exporter) Update(ctx context.Context, name string) (err error) {
	defer func() {
		if err != nil {
			x.file = nil
		}
	}()
	if x.file == nil {
		return x.begin(ctx, name)
	}
	changes, err := x.Engine.Export(ctx, map[string]any{"epoch": x.epoch, "seq": x.seq})
	if err != nil {
		return err
	}
	if changes.Reset {
		return x.begin(ctx, name)
	}
	var header *Header
	if len(changes.Roles) > 0 || x.Now().Sub(x.file.Time) >= settingsEvery {
		was := x.file.Settings
		if x.file.Settings, err = Settings(ctx, x.Engine); err != nil {
			return err
		}
		if again, err := x.Engine.Export(ctx, map[string]any{"key_ids": []string{}}); err != nil || again.Epoch != x.epoch {
			return errors.Join(errRestarted, err)
		}
		x.file.Time, header = x.Now().UTC().Truncate(time.Second), &x.file.Header
		if reflect.DeepEqual(was, x.file.Settings) {
			header = nil
		}
	}
	keys, err := x.fetch(ctx, x.file, changes.Changed)
	if x.seq = changes.Seq; err != nil || len(keys) == 0 && header == nil {
		return err
	}
	if x.appended += len(keys) + 1; x.appended > len(x.file.keys)+idBatch {
		x.appended = 0
		return x.file.Save(name)
	}
	return x.file.add(name, header, keys)
}

// begin replaces the file with all keys, unless it has changes that the mount has lost.
func (x *Exporter) begin(ctx context.Context, name string) error {
	fresh, err := x.All(ctx) // first, so that a restore after the comparison cannot be in it
	if err != nil {
		return err
	}
	in, err := os.Open(name) //nolint:gosec // the user has named the file
	if err == nil {
		defer func() { _ = in.Close() }()
		var old *File
		if old, err = Read(in); err == nil {
			err = x.compare(ctx, old, fresh)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	x.file, x.appended, x.current = fresh, 0, true
	return fresh.Save(name)
}

func (x *Exporter) compare(ctx context.Context, old, fresh *File) error {
	if x.current && slices.ContainsFunc(Compare(old.Settings, fresh.Settings), func(d Difference) bool { return len(d.Restrictions) > 0 }) {
		return ErrWentBack
	}
	results, err := x.Engine.Restore(ctx, old.Keys(), true, true, x.Progress)
	if err == nil && slices.ContainsFunc(results, func(k response.RestoredKey) bool {
		// A leased key that the mount lacks may have been revoked and forgotten since its line was written.
		return len(k.Taken) > 0 || k.Name != "" && (len(k.Given) > 0 || fresh.keys[k.KeyID].KeyID == "" && k.Problem != "")
	}) {
		return ErrWentBack
	}
	return err
}
