// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
)

// showBehind lists the keys with clients that need help to change to the new version, the first
// old version to end first.
func showBehind(ctx context.Context, s *session, opts *keysOptions) error {
	if opts.older.set || opts.unused.set || opts.uncollected || opts.imported || opts.refused || opts.sort != "" {
		return wrong("-left-behind can be combined only with -role")
	}
	if opts.role != "" {
		if err := checkRole(ctx, s, opts.role); err != nil {
			return err
		}
	}
	progress := s.Progress("%d keys and rollovers read ...")
	defer progress.End()
	find := s.advisor().LeftBehind
	if opts.all {
		find = s.advisor().NotMoved
	}
	all, err := find(ctx, opts.role, progress.Done)
	if err != nil {
		return err
	}
	progress.End()
	if done, err := s.List(len(all), func(i int) any { return &all[i] }); done {
		return err
	}
	s.Rows("Name", "Role", "Old key ends", "Health", "Moved", "Still on it", "Contact").WriteAll(len(all), func(i int) []string {
		b := &all[i]
		ends := cmp.Or(b.By, b.HelpDeadline, b.Deadline) // an older engine has only the last
		return []string{b.Name, cmp.Or(b.Role, "-"), console.Date(ends), words(b.Health), fmt.Sprintf("%.0f %%", 100*b.Moved), cmp.Or(advice.Names(b.Behind()), "-"), b.Metadata["contact"]}
	})
	switch {
	case len(all) == 0 && opts.all:
		s.Note("No client still uses an old key, as far as is known.")
		return nil
	case len(all) == 0:
		s.Note("No client is left behind.")
		return nil
	}
	if slices.ContainsFunc(all, func(b advice.Behind) bool { return b.Health == "failed" }) {
		s.Note("If the health is failed, clients are or were refused.")
	}
	s.Note("This shows what helps: %s", s.commands.Apikeys("watch", "-once", "NAME"))
	return nil
}
