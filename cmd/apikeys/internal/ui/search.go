// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

const (
	// mostFound is how many keys a search shows.
	mostFound = 20
	// leastPasted is the length from which on a text may be an API key. The name of a key
	// that was found is never sent as an API key.
	leastPasted = 16
)

// searchPage has the result of a search. It never repeats the text that was searched for,
// which may be a key.
type searchPage struct {
	Found []foundKey
	More  bool
	// Only is the name of the key if only one was found. The page goes there.
	Only string
	// Pasted says whose API key was pasted, and Why whether its client is refused.
	Pasted *engine.Identity
	Why    []advice.Advice
	// Deleted is the name of the key if the API key is of one that was deleted.
	Deleted string
	// Leak is the command to use if that key has leaked.
	Leak string
	// Forget means that the text may have been a key, and that the page must remove it.
	Forget bool
	// Unlisted means that the token may not list names, so that a part of a name finds
	// nothing.
	Unlisted bool
	// Everything means that nothing was typed, and that the first keys are shown.
	Everything bool
}

type foundKey struct {
	Name, Role, Customer, Contact, State string
	Since, Used                          moment
}

// search finds keys by a part of their name, or by their customer. A text that is no name may be the id of a key,
// or an API key that somebody has found.
func (s *server) search(ctx context.Context, q *pageRequest) (any, error) {
	text := strings.TrimSpace(q.Text)
	names, more, err := findNames(ctx, q.engine, strings.ToLower(text))
	unlisted := engine.IsForbidden(err) && text != "" // a token that may not list keys may still read one
	if err != nil && !unlisted {
		return nil, err
	}
	p := &searchPage{More: more, Everything: text == "", Unlisted: unlisted}
	if len(names) == 0 && text != "" {
		if err := s.identify(ctx, q, text, p); err != nil || p.Pasted != nil || p.Deleted != "" || p.Only != "" || p.Unlisted {
			return p, err
		}
	}
	// This reads all keys. It is worth that if no name matches, or if a customer number may be in a name by chance.
	if text != "" && (len(names) == 0 || !more && !strings.EqualFold(names[0], text) && strings.ContainsAny(text, "0123456789")) {
		found, err := q.engine.OfCustomer(ctx, text, mostFound+1, func(n int) { q.progress(phrase.Plural(n, "key") + " read ...") })
		if err != nil && !engine.IsForbidden(err) && !engine.IsMissing(err) {
			return nil, err
		}
		var customers []string
		for i := range found {
			if !slices.Contains(names, found[i].Name) {
				customers = append(customers, found[i].Name)
			}
		}
		names = append(customers, names...)
		names, p.More = names[:min(len(names), mostFound)], len(names) > mostFound
		p.Forget = p.Forget && len(names) == 0
	}
	if len(names) == 1 {
		p.Only = names[0]
		return p, nil
	}
	p.Found, err = s.rowsOf(ctx, q, names)
	return p, err
}

// rowsOf reads the rows of these keys. One key that cannot be read, such as a damaged one, hides no others.
func (s *server) rowsOf(ctx context.Context, q *pageRequest, names []string) ([]foundKey, error) {
	rows, faults := make([]foundKey, len(names)), make([]error, len(names))
	_ = engine.Each(ctx, len(names), func(ctx context.Context, i int) error {
		k, err := q.engine.Key(ctx, names[i])
		switch {
		case err == nil:
			k.State = stateOf(k)
			for _, v := range k.Versions {
				k.Used = maxTime(k.Used, v.Used)
			}
			rows[i] = s.found(&k.Key)
		case engine.IsMissing(err), engine.IsForbidden(err):
			rows[i].Name = names[i] // only that is known
		default:
			rows[i], faults[i] = foundKey{Name: names[i], State: "cannot be read"}, err
		}
		return nil
	})
	if len(names) > 0 && !slices.Contains(faults, nil) {
		return nil, faults[0]
	}
	return rows, nil
}

// found returns the row of a key.
func (s *server) found(k *engine.Key) foundKey {
	return foundKey{
		Name: cmp.Or(k.Name, k.KeyID), Role: k.Role, Customer: k.Customer(), Contact: k.Contact(), State: k.State, Since: s.at(k.Since()), Used: s.at(k.Used),
	}
}

// findNames returns the first names that contain text. A name that is equal to text comes
// first.
func findNames(ctx context.Context, c *engine.Client, text string) (found []string, more bool, err error) {
	names, err := c.Names(ctx, "")
	for _, name := range names {
		switch lower := strings.ToLower(name); {
		case lower == text:
			found = append([]string{name}, found...)
		case strings.Contains(lower, text):
			found = append(found, name)
		}
	}
	return found[:min(len(found), mostFound)], len(found) > mostFound, err
}

// identify asks the engine whose key text is, or which key has it as its id.
func (s *server) identify(ctx context.Context, q *pageRequest, text string, p *searchPage) error {
	what := "key_id"
	switch {
	case len(text) >= leastPasted:
		what, p.Forget = "api_key", true
	case p.Unlisted:
		what = "name"
	}
	look := &advice.Advisor{Engine: q.engine, Commands: s.commands, Now: s.now}
	id, err := q.engine.Identify(ctx, what, text)
	switch {
	case engine.IsUnfit(err), engine.IsMissing(err):
		return nil // it is neither a key nor an id
	case err != nil:
		return err
	case id.KeyID == "" && id.Code == "NOT_FOUND":
		deleted, err := look.Deleted(ctx, text)
		if deleted != nil {
			p.Deleted, p.Why = deleted.Name, []advice.Advice{deleted.Advice}
		}
		return err
	case id.KeyID == "":
		return nil
	case what != "api_key" && id.Name != "":
		p.Only = id.Name
		return nil
	}
	p.Pasted, p.Leak = id, s.commands.Apikeys("incident", "open")
	p.Why, err = look.Identified(ctx, id)
	return err
}

// stateOf returns the state of a key in the words of the inventory. An older engine does not say it.
func stateOf(k *engine.KeyDetail) string {
	if k.State != "" {
		return k.State
	}
	if !k.Enabled {
		return "disabled"
	}
	for _, v := range k.Versions {
		if v.Number == k.Current {
			return v.State
		}
	}
	return "ended"
}
