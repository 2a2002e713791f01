// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"strings"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
)

// lenientPaths ignore unknown fields with a warning, so that clients can be upgraded before the
// server. All other paths refuse them.
var lenientPaths = map[string]bool{verifyPattern: true, usageReportPattern: true, confirmPattern: true, syncPattern: true, lookupPattern: true}

// HandleRequest checks the data of a request before the SDK gets it, because the SDK quotes
// values that it cannot decode; see decodeFields. It also keeps a panic from ending the
// process, which serves other mounts, too.
func (b *Backend) HandleRequest(ctx context.Context, req *logical.Request) (resp *logical.Response, err error) {
	defer func() {
		if b.recovered(recover(), "a request", string(req.Operation)) {
			resp, err = nil, errInternal
		}
	}()
	b.arrived.Add(1)
	switch req.Operation {
	case logical.CreateOperation, logical.UpdateOperation, logical.PatchOperation,
		logical.ReadOperation, logical.ListOperation, logical.DeleteOperation:
	case logical.HelpOperation:
		resp, err = b.Backend.HandleRequest(ctx, req)
		b.describe(resp)
		return resp, err
	default:
		return b.Backend.HandleRequest(ctx, req)
	}
	if req.Operation == logical.UpdateOperation && req.Path == verifyPattern {
		return b.handleVerify(ctx, req)
	}
	path := b.Route(req.Path)
	if path == nil {
		return nil, logical.ErrUnsupportedPath
	}
	lenient := lenientPaths[strings.Trim(path.Pattern, "^$")]
	in, err := b.decodeRequest(path, req, lenient)
	if err != nil {
		return respond(err)
	}
	checked := *req
	checked.Data = in.values
	resp, err = b.Backend.HandleRequest(context.WithValue(ctx, nullsKey{}, in.nulls), &checked)
	if resp != nil && len(in.ignored) > 0 && !resp.IsError() {
		resp.AddWarning(ignoredWarning(in.ignored))
	}
	for _, name := range in.whole {
		if resp == nil && err == nil {
			resp = &logical.Response{}
		}
		if resp != nil && !resp.IsError() {
			resp.AddWarning(wholeWarning(name))
		}
	}
	return resp, err
}

func (b *Backend) decodeRequest(path *framework.Path, req *logical.Request, lenient bool) (*input, error) {
	captures := b.captures(path, req.Path)
	raw := req.Data
	for name, inURL := range captures {
		if err := checkCapture(path, name, inURL); err != nil {
			return nil, err
		}
		inBody, both := raw[name]
		if !both {
			continue
		}
		if inBody != inURL {
			return nil, badInput("%s in the body differs from the one in the path: leave it out", name)
		}
		raw = maps.Clone(raw)
		delete(raw, name)
	}
	if _, asked := raw["list"]; asked && req.Operation == logical.ListOperation {
		// `vault read path list=true` may leave the parameter in.
		raw = maps.Clone(raw)
		delete(raw, "list")
	}
	if req.Operation == logical.PatchOperation {
		return decodePatch(path.Fields, raw)
	}
	return decodeFields(path.Fields, raw, lenient)
}

// HandleExistenceCheck looks only at the path. HandleRequest checks the data later: values that
// an existence check cannot decode would be logged.
func (b *Backend) HandleExistenceCheck(ctx context.Context, req *logical.Request) (checkFound, exists bool, err error) {
	defer func() {
		if b.recovered(recover(), "an existence check", string(req.Operation)) {
			checkFound, exists, err = false, false, errInternal
		}
	}()
	if req.Path == verifyPattern {
		return false, false, nil // Vault asks before every verification
	}
	bare := *req
	bare.Data = nil
	if path := b.Route(req.Path); path != nil {
		for name, value := range b.captures(path, req.Path) {
			if checkCapture(path, name, value) != nil {
				return true, false, nil
			}
		}
	}
	return b.Backend.HandleExistenceCheck(ctx, &bare)
}

// errInternal is the answer after a panic. It gives no details.
var errInternal = errors.New("internal error")

// recovered logs what recover returned, and reports whether there was a panic. It logs the type
// of the value and the stack, not the value itself, which may hold a secret.
func (b *Backend) recovered(r any, where, operation string) bool {
	if r == nil {
		return false
	}
	b.Logger().Error("panic in "+where, "operation", operation, "type", fmt.Sprintf("%T", r), "stack", string(debug.Stack()))
	return true
}
