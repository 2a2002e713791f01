// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

const (
	// importDisabled is the result of a row whose key existed and was enabled, and is
	// disabled because the file says that the customer is blocked.
	importDisabled = "disabled"
	// otherEnabled is how the engine's error begins if an item and the key that exists differ
	// in the field enabled.
	otherEnabled = "enabled: key "
	// maxSomeKeys bounds the keys of each kind that are named before the question.
	maxSomeKeys = 10
)

// someKeys is a number of keys, with the names of the first of them.
type someKeys struct {
	n     int
	names []string
}

func (k *someKeys) add(name string) {
	if k.n++; len(k.names) < maxSomeKeys {
		k.names = append(k.names, name)
	}
}

func (k someKeys) String() string { return phrase.Few(k.names, maxSomeKeys, k.n) }

// disableBlocked handles the refused items whose customer is blocked in the file, and whose
// key is enabled in the engine. With -disable it disables these keys, or only counts them if
// try is set. Their result is then importDisabled, or still importFailed if they differ from
// the key in other fields, too. Without -disable, it changes only their errors. It never
// enables a key.
func (r *importRun) disableBlocked(ctx context.Context, items []map[string]any, results []engine.ImportResult, try bool) error {
	blocked, err := r.blockedButEnabled(ctx, items, results)
	if err != nil || len(blocked) == 0 {
		return err
	}
	if !r.opts.disable {
		for _, i := range blocked {
			results[i].Error = "the customer is blocked in the file, but the key is enabled: add -disable to disable it"
		}
		r.blocked += len(blocked)
		return nil
	}
	others := make([]map[string]any, len(blocked))
	for n, i := range blocked {
		others[n] = maps.Clone(items[i])
		delete(others[n], "enabled")
	}
	apart, err := r.engine.Import(ctx, others, true, r.opts.create)
	if err == nil {
		err = r.updateMetadata(ctx, others, apart, try)
	}
	if err != nil {
		return err
	}
	for n, i := range blocked {
		name := fmt.Sprint(items[i]["name"])
		if !try {
			if err := r.engine.Disable(ctx, name, "blocked in an imported file"); err != nil {
				return err
			}
		}
		if r.disabled.add(name); apart[n].Result == importUpdated {
			r.updated.add(name)
		}
		results[i].Result, results[i].Error = importDisabled, ""
		if apart[n].Result == importFailed {
			results[i].Result, results[i].Error = importFailed, "-disable disables this key, but "+apart[n].Error
		}
	}
	return nil
}

// blockedButEnabled returns the indexes of the refused items that are blocked in the file, and
// whose key exists, was made with the same token, and is enabled.
func (r *importRun) blockedButEnabled(ctx context.Context, items []map[string]any, results []engine.ImportResult) (found []int, err error) {
	var asked []int
	var probes []map[string]any
	for i, item := range items {
		if results[i].Result != importFailed || item["enabled"] != false {
			continue
		}
		// Without the other fields, the engine cannot name one of them as the first difference.
		probe := map[string]any{}
		for _, field := range []string{"name", "import_key", "import_sha256", "enabled"} {
			if value, has := item[field]; has {
				probe[field] = value
			}
		}
		asked, probes = append(asked, i), append(probes, probe)
	}
	if len(asked) == 0 {
		return nil, nil
	}
	answers, err := r.engine.Import(ctx, probes, true, r.opts.create)
	if err != nil {
		return nil, err
	}
	for n, i := range asked {
		if strings.HasPrefix(answers[n].Error, otherEnabled) {
			found = append(found, i)
		}
	}
	return found, nil
}

// question returns the question whether to make these changes.
func (r *importRun) question(fresh int) string {
	var parts []string
	for _, part := range []struct {
		verb string
		n    int
	}{{"import", fresh - r.made.n}, {"create", r.made.n}, {"update", r.updated.n}, {"disable", r.disabled.n}} {
		if part.n > 0 {
			parts = append(parts, part.verb+" "+plural(part.n, "key"))
		}
	}
	text := strings.Join(parts, ", and ")
	return strings.ToUpper(text[:1]) + text[1:] + "?"
}

// nothing returns the beginning of a sentence which says that no key was changed.
func (r *importRun) nothing() string {
	if r.disabled.n > 0 {
		return "Nothing was imported or disabled"
	}
	return "Nothing was imported"
}
