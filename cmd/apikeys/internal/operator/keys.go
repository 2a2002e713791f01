// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// keysOptions says which keys to show, and in which order.
type keysOptions struct {
	role, sort    string
	unused, older age
	uncollected   bool
	imported      bool
	refused       bool
	behind        bool
	// all goes with behind: also keys whose clients need no help yet.
	all bool
}

func keysCommand() *Command {
	opts := &keysOptions{}
	return &Command{
		name: "keys", synopsis: "Lists keys, such as old, unused and refused ones", reads: true,
		values: map[string]suggestion{"role": roleNames, "sort": sortOrders()},
		text: `
  Lists keys with their role, state, age of the current version, next rotation and
  contact.

      $ apikeys keys -older=365d -sort=age
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&opts.role, "role", "", "Only keys of this role.")
			flags.StringVar(&opts.sort, "sort", "", "Sort by name, role, age or used. By default, keys are not sorted.")
			flags.Var(&opts.unused, "unused",
				"Only keys that were not used for this time, such as 90d. For keys that were never used, the time since their creation or import "+
					"counts.")
			flags.Var(&opts.older, "older", "Only keys whose current version is older, such as 365d.")
			flags.BoolVar(&opts.uncollected, "uncollected", false, "Only keys whose current version was not fetched or used yet.")
			flags.BoolVar(&opts.refused, "refused", false,
				"Only keys whose clients are refused, with the reason, the latest first. You can combine this only with -role.")
			flags.BoolVar(&opts.imported, "imported", false, "Only imported keys that were not rotated since.")
			flags.BoolVar(&opts.behind, "left-behind", false,
				"Only keys whose clients will probably still use their old version when it ends, the earliest end first. You can combine this only "+
					"with -role.")
			flags.BoolVar(&opts.all, "all", false,
				"With -left-behind, all keys with clients that still use their old version, those with the least progress first.")
		},
		run: func(ctx context.Context, s *session, _ []string) error {
			switch {
			case opts.all && !opts.behind:
				return wrong("-all requires -left-behind")
			case opts.behind:
				return showBehind(ctx, s, opts)
			case opts.refused:
				return showRefused(ctx, s, opts)
			}
			return showKeys(ctx, s, opts)
		},
	}
}

// keyOrders are the ways to sort keys. Equal ones are sorted by name.
var keyOrders = map[string]func(a, b *engine.Key) int{
	"name": func(a, b *engine.Key) int { return strings.Compare(a.Name, b.Name) },
	"role": func(a, b *engine.Key) int { return strings.Compare(a.Role, b.Role) },
	"age":  func(a, b *engine.Key) int { return a.Issued().Compare(b.Issued()) },
	"used": func(a, b *engine.Key) int { return a.Used.Compare(b.Used) },
}

func showKeys(ctx context.Context, s *session, opts *keysOptions) error {
	order := keyOrders[opts.sort]
	if order == nil && opts.sort != "" {
		return wrong("-sort must be name, role, age or used, got %q", opts.sort)
	}
	use := opts.unused.set || opts.sort == "used"
	rows := s.Rows(keyHeader(use)...)
	progress := s.Progress("%d keys read ...")
	defer progress.End()
	all := []*engine.Key{} // not nil, so that JSON shows a list
	if order != nil {
		defer debug.SetGCPercent(debug.SetGCPercent(50)) // all keys are kept until they are sorted
	}
	read, shown, unread := 0, 0, 0
	for page, err := range s.engine.Inventory(ctx, opts.role, use) {
		if err != nil && rows.Begun() {
			return unsure(err, "Nothing was changed. The list above is incomplete.")
		}
		if err != nil {
			return missingRole(ctx, s, opts.role, err)
		}
		if opts.imported && slices.ContainsFunc(page, func(k engine.Key) bool { return k.Imported && k.Current > 0 && k.CurrentImported == nil }) {
			return errors.New("-imported needs a newer version of the plugin: this one does not say which keys were rotated since their import")
		}
		read += len(page)
		progress.Done(read)
		page = slices.DeleteFunc(page, func(k engine.Key) bool {
			if k.Unread {
				unread++
			}
			return !opts.wants(&k, s.Now())
		})
		shown += len(page)
		if order == nil && s.Format == console.Table {
			progress.End()
			rows.Write(keyRows(s.Console, page, use)) // write at once: there may be a million more
			continue
		}
		for i := range page {
			all = append(all, &page[i])
		}
	}
	progress.End()
	if unread > 0 {
		s.Note("The engine could not read when %s last used. The server's log has the reason.", console.Subject(unread, "key", "was", "were"))
	}
	if order != nil {
		slices.SortFunc(all, func(a, b *engine.Key) int { return cmp.Or(order(a, b), strings.Compare(a.Name, b.Name)) })
	}
	if done, err := s.List(len(all), func(i int) any { return all[i] }); done {
		return err
	}
	if order != nil {
		rows.WriteAll(len(all), func(i int) []string { return keyRow(s.Console, all[i], use) })
	}
	if opts.older.set && shown > 0 {
		s.Note("These are the keys that are older than %s.", console.Span(opts.older.Duration))
	}
	if opts.unused.set && shown > 0 {
		s.Note("These are the keys that were not used for %s.", console.Span(opts.unused.Duration))
	}
	switch {
	case read == 0:
		s.Note("There are no keys.")
	case shown == 0:
		s.Note("Looked at %s: none matches.", plural(read, "key"))
	}
	return nil
}

// wants reports whether k should be shown.
func (w *keysOptions) wants(k *engine.Key, now time.Time) bool {
	switch {
	case w.older.set && (k.Current == 0 || now.Sub(k.Issued()) < w.older.Duration),
		w.unused.set && (k.Unread || now.Sub(usedOrKnownSince(k)) < w.unused.Duration),
		w.uncollected && (k.Collected || k.Current == 0),
		w.imported && (k.CurrentImported == nil || !*k.CurrentImported):
		return false
	}
	return true
}

// usedOrKnownSince returns when a key was last used, or since when its uses are counted if there were
// none. An imported key may be much older than its import, so its last rotation counts, which is the
// import until it is replaced.
func usedOrKnownSince(k *engine.Key) time.Time {
	switch {
	case !k.Used.IsZero():
		return k.Used
	case k.Imported && !k.Rotated.IsZero():
		return k.Rotated
	}
	return k.Created
}

func keyHeader(use bool) []string {
	header := []string{"Name", "Role", "State", "Version", "Age", "Next rotation", "Contact"}
	if use {
		header = slices.Insert(header, 5, "Last used")
	}
	return header
}

func keyRows(c *console.Console, keys []engine.Key, use bool) [][]string {
	rows := make([][]string, len(keys))
	for i := range keys {
		rows[i] = keyRow(c, &keys[i], use)
	}
	return rows
}

func keyRow(c *console.Console, k *engine.Key, use bool) []string {
	row := []string{cmp.Or(k.Name, k.KeyID), k.Role, k.State, versionText(k.Current), c.Age(k.Issued()), console.Date(k.Rotates), k.Contact()}
	if !use {
		return row
	}
	used := "never"
	switch {
	case k.Unread:
		used = "unknown"
	case !k.Used.IsZero():
		used = c.Age(k.Used) + " ago"
	}
	return slices.Insert(row, 5, used)
}

func versionText(n int) string {
	if n == 0 {
		return "none"
	}
	return strconv.Itoa(n)
}
