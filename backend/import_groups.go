// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
)

const (
	// importParallel is how many items are stored at a time. Raft commits the writes that wait
	// together, and the commits are what an import costs.
	importParallel = 8
	// importYields is for how long a request slows down for others. With slow storage it would
	// otherwise not end within the minute that clients wait.
	importYields = 20 * time.Second
)

// importRows imports the rows in groups, with the same results as one after the other. After a failure
// of storage, no other group begins.
//
// While other requests arrive, groups are half as large, and each is followed by a pause of half its
// time. BenchmarkImport shows what that costs, and what it saves the others.
func (b *Backend) importRows(ctx context.Context, c *call, rows []importRow, cause keyring.Cause) error {
	planned := map[string]*keyring.Key{} // what a dry run would have created so far, by name
	others, begun, size := b.newThrottle(), b.clock.Elapsed(), importParallel
	dryRun := c.flag(fieldDryRun)
	if dryRun {
		size = 1
	}
	for len(rows) > 0 {
		var group errgroup.Group
		n, start := independentRows(rows[:min(size, len(rows))]), b.clock.Elapsed()
		for i := range n {
			if row := &rows[i]; row.fault == nil {
				group.Go(func() (err error) {
					defer panics.Recover(&err)
					if row.fault = b.importItem(ctx, c, row.one, row.result, cause, planned); row.fault != nil {
						_, err = respond(row.fault)
					}
					return err
				})
			}
		}
		if err := group.Wait(); err != nil {
			return err //nolint:wrapcheck // they are those of the store
		}
		if rows = rows[n:]; dryRun || len(rows) == 0 {
			continue
		}
		size = importParallel
		if now := b.clock.Elapsed(); now-begun < importYields && others.busy() {
			size /= 2
			b.pause(ctx, (now-start)/2)
		}
	}
	return nil
}

// independentRows returns the number of rows before the first one that shares its name or a token with
// an earlier one.
func independentRows(rows []importRow) int {
	var seen []any
	for i, row := range rows {
		if row.fault != nil {
			continue
		}
		marks := row.one.importMarks()
		if slices.ContainsFunc(marks, func(mark any) bool { return slices.Contains(seen, mark) }) {
			return i
		}
		seen = append(seen, marks...)
	}
	return len(rows)
}

// importMarks returns the name of an item and the digests of its tokens. It leaves out tokens that
// cannot be read: the item is then refused.
func (c *call) importMarks() []any {
	marks := []any{c.text(fieldName)}
	if digest, err := c.importedDigest(); err == nil && digest != nil {
		marks = append(marks, *digest)
	}
	secondary, _ := c.secondaryInput()
	for _, b := range secondary {
		marks = append(marks, b.Digest)
	}
	return marks
}
