// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// History returns what happened to a key, the newest first.
func (c *Client) History(ctx context.Context, name string) ([]Transition, error) {
	var answer response.History
	err := c.api.Read(ctx, "history/"+name, nil, &answer)
	return answer.Transitions, err
}

// Usage says how a version was used.
type Usage struct {
	Uses    int64                  `json:"use_count"`
	Refused int64                  `json:"refused"`
	Used    time.Time              `json:"last_used_time,omitzero"`
	Sources map[string]SourceUsage `json:"sources"`
}

// SourceUsage says how a version was used from one source.
type SourceUsage struct {
	Uses    int64     `json:"count"`
	Refused int64     `json:"refused"`
	Used    time.Time `json:"last_used_time,omitzero"`
	// Hours has the number of accepted uses in each hour, by the beginning of the hour.
	Hours map[time.Time]int64 `json:"hours"`
}

// Usage returns how the versions of a key were used, by their numbers.
func (c *Client) Usage(ctx context.Context, name string) (map[int]Usage, error) {
	var answer struct {
		Versions map[int]Usage `json:"versions"`
	}
	err := c.api.Read(ctx, "usage/"+name, nil, &answer)
	return answer.Versions, err
}

// Names returns the names of all keys, or of those of a role, in order.
func (c *Client) Names(ctx context.Context, role string) ([]string, error) {
	const atOnce = 50_000 // about 2 MB
	query := url.Values{"limit": {strconv.Itoa(atOnce)}}
	if role != "" {
		query.Set("role", role)
	}
	var all []string
	for {
		names, err := c.api.List(ctx, "keys", query)
		if all = append(all, names...); err != nil || len(names) < atOnce {
			return all, err
		}
		query.Set("after", names[atOnce-1])
	}
}

// Incidents returns the ids of all incidents, and a summary of those that are not closed.
func (c *Client) Incidents(ctx context.Context) (ids []string, open map[string]response.IncidentInfo, err error) {
	var list struct {
		IDs  []string                         `json:"keys"`
		Info map[string]response.IncidentInfo `json:"key_info"`
	}
	err = c.api.Read(ctx, "incidents", url.Values{"list": {"true"}}, &list)
	if IsMissing(err) {
		err = c.hasIncidents(ctx)
	}
	return list.IDs, list.Info, err
}

// hasIncidents returns errOlder if the engine knows no incidents. It answers a list that it does not
// have as one that is empty, so this asks for something that came later and is always there.
func (c *Client) hasIncidents(ctx context.Context) error {
	if _, err := c.Refusals(ctx, 1); IsMissing(err) {
		return errOlder
	}
	return nil
}
