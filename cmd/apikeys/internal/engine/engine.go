// SPDX-License-Identifier: MPL-2.0

// Package engine is the client of the secrets engine for the commands for people. It has
// the answers of the engine as Go values, and a Client that asks for them. All commands use
// it.
package engine

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// pageSize is the number of keys in one request. OpenBao and Vault answer that many in well
// under a second.
const pageSize = 500

// API reads and writes paths below the mount. A vaultclient.Client is one.
type API interface {
	Read(ctx context.Context, path string, query url.Values, out any) error
	Write(ctx context.Context, path string, body, out any) error
	List(ctx context.Context, path string, query url.Values) ([]string, error)
}

// Client sends requests to the engine.
type Client struct{ api API }

// New returns a client that sends its requests with api.
func New(api API) *Client { return &Client{api} }

// Inventory iterates over the keys of a role page by page, or over all keys if role is
// empty. If use is set, the keys have the time of their last use. It ends after an error.
func (c *Client) Inventory(ctx context.Context, role string, use bool) iter.Seq2[[]Key, error] {
	return func(yield func([]Key, error) bool) {
		query := url.Values{"limit": {strconv.Itoa(pageSize)}}
		if role != "" {
			query.Set("role", role)
		}
		if use {
			query.Set("use", "true")
		}
		for {
			var page response.Inventory
			err := c.api.Read(ctx, "inventory", query, &page)
			if !yield(page.Keys, err) || err != nil || page.Next == "" {
				return
			}
			query.Set("after", page.Next)
		}
	}
}

// OfCustomer returns the first keys whose customer has text in their own name or contact, at most most
// of them. It may read all keys, and calls read with the number of those that it has read.
func (c *Client) OfCustomer(ctx context.Context, text string, most int, read func(int)) ([]Key, error) {
	var found []Key
	n := 0
	text = strings.ToLower(strings.TrimSpace(text))
	for page, err := range c.Inventory(ctx, "", false) {
		if err != nil {
			return found, err
		}
		n += len(page)
		read(n)
		for i := range page {
			if page[i].Belongs(text) {
				if found = append(found, page[i]); len(found) == most {
					return found, nil
				}
			}
		}
	}
	return found, nil
}

// Evidence iterates over the versions that have ended, the oldest end first. from and to
// are times as in RFC 3339, or empty.
func (c *Client) Evidence(ctx context.Context, from, to string) iter.Seq2[response.EndedPage, error] {
	return func(yield func(response.EndedPage, error) bool) {
		query := url.Values{"limit": {strconv.Itoa(pageSize)}}
		for name, value := range map[string]string{"from": from, "to": to} {
			if value != "" {
				query.Set(name, value)
			}
		}
		for {
			var page response.EndedPage
			err := c.api.Read(ctx, "evidence", query, &page)
			if !yield(page, err) || err != nil || page.Next == "" {
				return
			}
			query.Set("after", page.Next)
		}
	}
}

// NamesFrom returns at most most names in a folder that begin with begun.
func (c *Client) NamesFrom(ctx context.Context, folder, begun string, most int) ([]string, error) {
	query := url.Values{"limit": {strconv.Itoa(most)}}
	if last := len(begun) - 1; last >= 0 {
		// A list begins after a given name. The tilde sorts after every character that
		// names can have, so this text comes just before the names that begin with begun.
		query.Set("after", begun[:last]+string(begun[last]-1)+"~")
	}
	names, err := c.api.List(ctx, folder, query)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, begun) }), err
}

// Key reads a key with its versions.
func (c *Client) Key(ctx context.Context, name string) (*KeyDetail, error) {
	k := &KeyDetail{}
	return k, c.api.Read(ctx, "keys/"+name, nil, k)
}

// Identify finds out whose key something is. what is api_key, name, key_id or sha256, and
// value is the thing itself.
func (c *Client) Identify(ctx context.Context, what, value string) (*Identity, error) {
	id := &Identity{}
	return id, c.api.Write(ctx, "identify", map[string]string{what: value}, id)
}

// Rollover reads how far the rollover of a key is. It returns nil if none is under way.
func (c *Client) Rollover(ctx context.Context, name string) (*Rollover, error) {
	r := &Rollover{}
	err := c.api.Read(ctx, "rollovers/"+name, nil, r)
	if IsMissing(err) {
		return nil, nil
	}
	return r, err
}

// Roles lists the roles.
func (c *Client) Roles(ctx context.Context) ([]string, error) { return c.api.List(ctx, "roles", nil) }

// Role reads a role. In an engine that cannot disable roles, all are enabled.
func (c *Client) Role(ctx context.Context, name string) (*Role, error) {
	r := &Role{Name: name, Enabled: true}
	return r, c.api.Read(ctx, "roles/"+name, nil, r)
}

// AllRoles reads the roles.
func (c *Client) AllRoles(ctx context.Context) ([]Role, error) {
	return readEach(ctx, c, "roles", c.Role)
}

// Verifiers reads the verifiers of the mount.
func (c *Client) Verifiers(ctx context.Context) ([]Verifier, error) {
	return readEach(ctx, c, "verifiers", func(ctx context.Context, id string) (*Verifier, error) {
		v := &Verifier{}
		return v, c.api.Read(ctx, "verifiers/"+id, nil, v)
	})
}

// Webhook reads a webhook.
func (c *Client) Webhook(ctx context.Context, name string) (*Webhook, error) {
	h := &Webhook{}
	return h, c.api.Read(ctx, "webhooks/"+name, nil, h)
}

// Webhooks reads the webhooks.
func (c *Client) Webhooks(ctx context.Context) ([]Webhook, error) {
	return readEach(ctx, c, "webhooks", c.Webhook)
}

// readEach reads everything that a folder lists, except what has been deleted since.
func readEach[T any](ctx context.Context, c *Client, folder string, read func(context.Context, string) (*T, error)) ([]T, error) {
	names, err := c.api.List(ctx, folder, nil)
	if err != nil {
		return nil, err
	}
	all := make([]T, 0, len(names))
	for _, name := range names {
		one, err := read(ctx, name)
		if IsMissing(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, *one)
	}
	return all, nil
}

// Incident reads an incident, with the state of up to that many of its keys.
func (c *Client) Incident(ctx context.Context, id string, keys int) (*Incident, error) {
	i := &Incident{}
	err := c.api.Read(ctx, "incidents/"+id, url.Values{"affected": {strconv.Itoa(keys)}}, i)
	if IsMissing(err) {
		err = cmp.Or(c.hasIncidents(ctx), err)
	}
	return i, err
}

// WriteIncident opens an incident, or changes one.
func (c *Client) WriteIncident(ctx context.Context, id string, fields map[string]any) (*Incident, error) {
	i := &Incident{}
	return i, c.api.Write(ctx, "incidents/"+id, fields, i)
}

// HandOver makes a code with which a customer can fetch the key.
func (c *Client) HandOver(ctx context.Context, name string, fields map[string]any) (*Handover, error) {
	h := &Handover{}
	err := c.api.Write(ctx, "handover/"+name, fields, h)
	if err == nil && h.Code == "" {
		err = errOtherEngine
	}
	return h, err
}

// Disable disables a key. The reason is shown in its history.
func (c *Client) Disable(ctx context.Context, name, reason string) error {
	return c.api.Write(ctx, "keys/"+name, map[string]any{"enabled": false, "reason": reason}, nil)
}

// SetMetadata replaces the metadata of a key.
func (c *Client) SetMetadata(ctx context.Context, name string, metadata map[string]string) error {
	return c.api.Write(ctx, "keys/"+name, map[string]any{"custom_metadata": metadata}, nil)
}

// Import imports at most 1000 keys and returns the result of each, in the same order. If
// try is set, it only checks them. If create is set, items without a key get a new one. If the
// server accepts fewer at once, it sends them in parts.
func (c *Client) Import(ctx context.Context, items []map[string]any, try, create bool) ([]ImportResult, error) {
	var answer struct {
		Results []ImportResult `json:"batch_results"`
	}
	body := map[string]any{"batch_input": items}
	if try {
		body["dry_run"] = true
	}
	if create {
		body["create"] = true
	}
	err := c.api.Write(ctx, "import", body, &answer)
	if half := len(items) / 2; half > 0 && vaultclient.IsTooLarge(err) {
		first, err := c.Import(ctx, items[:half], try, create)
		if err != nil {
			return nil, err
		}
		rest, err := c.Import(ctx, items[half:], try, create)
		return append(first, rest...), err
	}
	if err == nil && len(answer.Results) != len(items) {
		err = fmt.Errorf("import: %d keys were sent and %d answers came", len(items), len(answer.Results))
	}
	return answer.Results, err
}
