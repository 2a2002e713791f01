// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// keysOnPage is how many keys a page has.
const keysOnPage = 100

// keyStates are the states that a key can have as a whole.
var keyStates = []string{"active", "disabled", "expired", "retired", "revoked", "compromised", "damaged"}

// keysPage has a part of the keys that match the filters, in the order of their names.
type keysPage struct {
	All []foundKey
	// First and Last are the positions of these keys, from 1, among the Total that match.
	First, Last, Total int
	// Role and State are the filters, empty for all. Roles and States are the choices.
	Role, State   string
	Roles, States []string
	// Previous and Next are the names of the pages beside this one, empty if there is none.
	Previous, Next string
	// Command prints all keys in a terminal.
	Command string
}

// keys shows the keys page by page. The name of a page is ROLE:STATE:NUMBER, where each part may be empty.
func (s *server) keys(ctx context.Context, q *pageRequest) (any, error) {
	p := &keysPage{States: keyStates, Command: s.commands.Apikeys("keys", "-sort=name")}
	parts := strings.Split(q.Name+"::", ":")
	p.Role, p.State = parts[0], parts[1]
	var err error
	if p.Roles, err = q.engine.Roles(ctx); err != nil && !engine.IsForbidden(err) {
		return nil, err
	}
	if p.Role != "" && !slices.Contains(p.Roles, p.Role) {
		p.Roles = append(p.Roles, p.Role)
	}
	names, rows, err := s.matchingKeys(ctx, q, p.Role, p.State)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(strings.Compare(strings.ToLower(a), strings.ToLower(b)), strings.Compare(a, b))
	})
	pages := max(1, (len(names)+keysOnPage-1)/keysOnPage)
	number, _ := strconv.Atoi(parts[2]) // anything else is the first page
	number = min(max(number, 1), pages)
	if number > 1 {
		p.Previous = fmt.Sprintf("%s:%s:%d", p.Role, p.State, number-1)
	}
	if number < pages {
		p.Next = fmt.Sprintf("%s:%s:%d", p.Role, p.State, number+1)
	}
	p.First, p.Last, p.Total = (number-1)*keysOnPage+1, min(number*keysOnPage, len(names)), len(names)
	names = names[p.First-1 : p.Last]
	if rows == nil {
		p.All, err = s.rowsOf(ctx, q, names)
		return p, err
	}
	for _, name := range names {
		p.All = append(p.All, rows[name])
	}
	return p, nil
}

// matchingKeys returns the names of the keys with a role and a state, each empty for all. To filter by state it
// reads the inventory, and then also returns their rows.
func (s *server) matchingKeys(ctx context.Context, q *pageRequest, role, state string) (names []string, rows map[string]foundKey, err error) {
	if state == "" {
		names, err = q.engine.Names(ctx, role)
		return names, nil, err
	}
	rows, read := map[string]foundKey{}, 0
	for page, err := range q.engine.Inventory(ctx, role, true) {
		if err != nil && (role == "" || !engine.IsMissing(err)) {
			return nil, nil, err
		}
		for i := range page {
			if page[i].State == state {
				row := s.found(&page[i])
				names, rows[row.Name] = append(names, row.Name), row
			}
		}
		read += len(page)
		q.progress(phrase.Plural(read, "key") + " read ...")
	}
	return names, rows, nil
}
