// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
)

// haveKeys clears the fault of rows without a usable key whose customers have one in the engine, so
// that an import can end without a fault after they got a new one.
func (r *importRun) haveKeys(ctx context.Context, batch []imports.Row) error {
	return engine.Each(ctx, len(batch), func(ctx context.Context, i int) error {
		row := &batch[i]
		if !row.NeedsKey {
			return nil
		}
		k, err := r.engine.Key(ctx, row.Name)
		if err == nil && k.Current > 0 {
			row.Fault = ""
		}
		if engine.IsRefusal(err) {
			return nil
		}
		return err
	})
}

// readDeleted reads which names belonged to keys before. A key that can be created now, although its
// name is among them, was deleted.
func (r *importRun) readDeleted(ctx context.Context) error {
	r.deleted = map[string]bool{}
	for page, err := range r.engine.Evidence(ctx, "", "") {
		if engine.IsRefusal(err) {
			r.Note("It is not known whether some of these customers were deleted before: your token may not read the evidence.")
			return nil
		}
		if err != nil {
			return err
		}
		for i := range page.Versions {
			r.deleted[page.Versions[i].Name] = true
		}
	}
	return nil
}

// noteOf returns what is special about a new key, and counts it.
func (r *importRun) noteOf(row *imports.Row) string {
	var notes []string
	note := func(keys *someKeys, text string) {
		keys.add(row.Name)
		notes = append(notes, text)
	}
	if row.New {
		note(&r.made, "a new key was created")
	}
	if r.deleted[row.Name] {
		note(&r.returned, "a key of this name was deleted before")
	}
	if row.Weak {
		note(&r.weak, "the key looks easy to guess")
	}
	if row.Item["enabled"] == false {
		note(&r.offs, "the customer is blocked in the file")
	} else if row.EndsBlocked {
		note(&r.ending, "the key ends when the customer is blocked")
	}
	if end, err := time.Parse(time.RFC3339, fmt.Sprint(row.Item["expire_time"])); err == nil && end.Before(r.Now()) {
		note(&r.ended, "the key has ended")
	}
	return strings.Join(notes, "; ")
}

// noteNew prints which new keys need a look before they are imported, and which existing ones would
// be disabled.
func (r *importRun) noteNew() {
	for _, say := range []struct {
		keys      someKeys
		one, more string
	}{
		{r.made, "has no key in the file, and gets a new one", "have no key in the file, and get new ones"},
		{r.returned, "was deleted here before, and would work again", "were deleted here before, and would work again"},
		{r.weak, "has a key that looks easy to guess. Replace it first", "have keys that look easy to guess. Replace them first"},
		{r.ended, "has a date in the file that is over. The engine refuses it, as long as you write no later expire_time",
			"have a date in the file that is over. The engine refuses them, as long as you write no later expire_time"},
		{r.offs, "is disabled, because the file says that the customer is blocked", "are disabled, because the file says that their customers are blocked"},
		{r.ending, "gets an end, because the file says from when on the customer is blocked",
			"get an end, because the file says from when on their customers are blocked"},
	} {
		switch say.keys.n {
		case 0:
		case 1:
			r.Note("1 of them %s: %s.", say.one, say.keys)
		default:
			r.Note("%d of them %s: %s.", say.keys.n, say.more, say.keys)
		}
	}
	if r.updated.n > 0 {
		r.Note("%s to update with the metadata in %s: %s.", plural(r.updated.n, "key"), r.name, r.updated)
	}
	if r.disabled.n > 0 {
		r.Note("%s to disable, because the customer is blocked in %s: %s.", plural(r.disabled.n, "key"), r.name, r.disabled)
	}
}
