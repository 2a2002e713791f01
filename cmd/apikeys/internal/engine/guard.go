// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync/atomic"
)

// errOtherEngine means that another secrets engine than this one is mounted there.
var errOtherEngine = errors.New("another secrets engine is mounted there")

// Guard returns an API that makes sure that the API keys engine is what answers at the
// mount. Other engines answer too. A key-value store would keep everything that is written
// to it, such as a leaked key. It would also find nothing of what is asked for, which could
// pass for good news.
//
// The check is one read, before the first write or after the first answer that something
// does not exist. If there is another engine, requests return an error for which
// IsUnmounted reports true. If the token may not read the version of the plugin, requests
// go on without the check.
func Guard(api API) API { return &guard{api: api} }

type guard struct {
	api API
	// passed is set when no further check is needed.
	passed atomic.Bool
}

// Read implements API.
func (g *guard) Read(ctx context.Context, path string, query url.Values, out any) error {
	err := g.api.Read(ctx, path, query, out)
	if IsMissing(err) {
		return g.or(ctx, err)
	}
	return err
}

// List implements API.
func (g *guard) List(ctx context.Context, path string, query url.Values) ([]string, error) {
	names, err := g.api.List(ctx, path, query)
	if err == nil && len(names) == 0 || IsMissing(err) {
		return nil, g.or(ctx, err)
	}
	return names, err
}

// Write implements API. It requests codes for handovers without a check: what it writes is
// no secret, and the tokens for them may do nothing else.
func (g *guard) Write(ctx context.Context, path string, body, out any) error {
	if !strings.HasPrefix(path, "handover/") {
		if err := g.check(ctx); err != nil {
			return err
		}
	}
	err := orOlder(g.api.Write(ctx, path, body, out))
	if IsMissing(err) {
		return g.or(ctx, err)
	}
	return err
}

// ReadTuning implements tuned, if the guarded API does.
func (g *guard) ReadTuning(ctx context.Context, out any) error { return readTuning(ctx, g.api, out) }

// or returns an error if the mount has another engine, and otherwise err.
func (g *guard) or(ctx context.Context, err error) error {
	if wrong := g.check(ctx); wrong != nil {
		return wrong
	}
	return err
}

func (g *guard) check(ctx context.Context) error {
	if g.passed.Load() {
		return nil
	}
	var plugin struct {
		Schema int `json:"schema"`
	}
	err := g.api.Read(ctx, "info", nil, &plugin)
	switch {
	case IsForbidden(err), err == nil && plugin.Schema > 0:
		g.passed.Store(true)
		return nil
	case err == nil, IsMissing(err):
		return errOtherEngine
	}
	return err
}
