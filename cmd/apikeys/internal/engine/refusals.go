// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"net/url"
	"strconv"
)

// The things because of which a client can be refused.
const (
	ByKey     = "key"
	ByRole    = "role"
	ByVersion = "version"
)

// The ways to help a client. They are the values of Remedy.Help.
const (
	NoHelp      = "none"
	Enable      = "enable"
	Prolong     = "prolong"
	Allow       = "allow"
	Extend      = "extend"
	HandOver    = "handover"
	Rotate      = "rotate"
	Investigate = "investigate"
)

// Values of Remedy.Attention. It is empty if the engine is too old to say.
const (
	AttentionNow   = "now"
	AttentionKnown = "known"
)

// The values of Remedy.Cause for which commands say something of their own.
const (
	CauseClosed   = "closed"
	CauseDoubtful = "doubtful"
)

// MaxRefused is the greatest number of keys that Refusals can return.
const MaxRefused = 1000

// Refusals returns the clients that are being refused, at most most of them.
func (c *Client) Refusals(ctx context.Context, most int) (*Refused, error) {
	r := &Refused{}
	return r, c.api.Read(ctx, "refusals", url.Values{"limit": {strconv.Itoa(most)}}, r)
}
