// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/leaks"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// leaked are the keys with which an incident is opened.
type leaked struct {
	// tokens are API keys, and digests the SHA-256 of imported ones.
	tokens, digests []string
	// incomplete says why the file may have further imported keys, and is nil if it has none.
	incomplete error
}

// readLeaked returns the keys that have leaked, from a file or as they are typed. id is that of the incident.
func readLeaked(ctx context.Context, s *session, file, id string) (*leaked, error) {
	if file == "" {
		s.Note("Paste the leaked key, and end with a line break:")
		tokens, err := leaks.ReadOne(ctx, s.In, s.Err)
		return &leaked{tokens: tokens}, err
	}
	patterns, err := patternsOf(ctx, s)
	if err != nil {
		return nil, err
	}
	in, err := os.Open(file) //nolint:gosec // the user has named the file
	if err != nil {
		return nil, fmt.Errorf("-from: %w", err)
	}
	defer func() { _ = in.Close() }()
	found, err := leaks.Find(until(ctx, in), patterns)
	if err != nil {
		return nil, fmt.Errorf("-from %s: %w", file, err)
	}
	l := &leaked{tokens: found.Keys}
	if err := l.findImported(ctx, s, found, id); err != nil {
		return nil, err
	}
	if l.incomplete != nil {
		l.incomplete = fmt.Errorf("-from %s: it may have more imported keys, because %w", file, l.incomplete)
	}
	if len(l.tokens)+len(l.digests) == 0 {
		return nil, errors.Join(fmt.Errorf("-from %s: no API key of this mount was found in it", file), l.incomplete)
	}
	s.Note("%s found.", plural(len(l.tokens)+len(l.digests), "possible key"))
	return l, nil
}

// findImported asks the engine which of the other strings in a file are imported keys. It sends only
// their SHA-256: they may be the secrets of other systems.
func (l *leaked) findImported(ctx context.Context, s *session, found *leaks.Found, id string) error {
	if found.Partial {
		l.incomplete = fmt.Errorf("it has more than %d different strings: only those behind a name such as api_key, or alone in a line, were looked up. "+
			"Divide the file, and search each part", leaks.MaxOthers)
	}
	asked := 0
	for batch := range slices.Chunk(found.Others, leaks.MaxTokens) {
		digests := make([]string, len(batch))
		for i, text := range batch {
			digests[i] = token.Sum(text).Hex()
		}
		answer, err := askForImports(ctx, s, id, digests)
		switch {
		case engine.IsOlder(err):
			l.incomplete = errors.New("the plugin on the server is too old to find them by their SHA-256: give them on the standard input, one on each line, without -from")
			return nil
		case err != nil:
			return err
		case !answer.HasImports:
			l.incomplete = nil
			return nil
		}
		for _, at := range answer.Found {
			l.digests = append(l.digests, digests[at])
		}
		if asked += len(batch); asked%(10*leaks.MaxTokens) == 0 {
			s.Note("Looked up %d of %d strings that may be imported keys.", asked, len(found.Others))
		}
	}
	if len(l.digests) > leaks.MaxTokens {
		return fmt.Errorf("there are %d imported keys, and one incident takes %d: divide the file, or open an incident for the role", len(l.digests), leaks.MaxTokens)
	}
	return nil
}

// askForImports asks about one batch, and again while the engine limits the look-ups that find nothing.
// It remembers those, so that each attempt gets further.
func askForImports(ctx context.Context, s *session, id string, digests []string) (*engine.Incident, error) {
	const attempts = 30
	for attempt := 1; ; attempt++ {
		answer, err := s.engine.FindImports(ctx, id, digests)
		if !engine.IsLimited(err) || attempt == attempts {
			return answer, err
		}
		if !loop.Sleep(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

// fields returns the fields of a request that name the keys. Each is one text, because OpenBao limits
// the number of texts in a request.
func (l *leaked) fields() map[string]any {
	fields := map[string]any{}
	for name, list := range map[string][]string{"tokens": l.tokens, "sha256": l.digests} {
		if len(list) > 0 {
			fields[name] = strings.Join(list, "\n")
		}
	}
	return fields
}

// patternsOf returns the regular expressions that find the keys of the mount's roles.
func patternsOf(ctx context.Context, s *session) ([]string, error) {
	roles, err := s.engine.AllRoles(ctx)
	var patterns []string
	for _, r := range roles {
		if r.Pattern != "" {
			patterns = append(patterns, r.Pattern)
		}
	}
	return patterns, err
}
