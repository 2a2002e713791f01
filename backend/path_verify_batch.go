// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/vault/sdk/logical"
)

// verifyBatch answers the items of a batch, in their order.
func (b *Backend) verifyBatch(ctx context.Context, c *call, in *input) (*logical.Response, error) {
	for _, field := range sortedNames(verifyItemFields) {
		if c.has(field) || slices.ContainsFunc(in.invalid, func(u invalidField) bool { return u.field == field }) {
			return nil, badInput("batch_input and %s exclude each other: put %s into the items", field, field)
		}
	}
	items := c.items(fieldBatchInput)
	results := make([]any, 0, len(items))
	var ignored []string
	invalid := 0
	for i, item := range items {
		result, unknown, err := b.verifyItem(ctx, c, i, item)
		if err != nil {
			return nil, err
		}
		if answer, ok := result.(*verdictAnswer); ok && len(answer.invalid) > 0 {
			if invalid++; invalid <= maxNamed {
				c.warn(fmt.Sprintf("batch_input, index %d: %s%s", i, invalidWarning, faultsOf(answer.invalid)))
			}
		}
		results = append(results, result)
		ignored = append(ignored, unknown...)
	}
	if invalid > maxNamed {
		c.warn(fmt.Sprintf("batch_input: %d more items have fields that were ignored because they cannot be read", invalid-maxNamed))
	}
	if len(ignored) > 0 {
		c.warn(ignoredWarning(ignored))
	}
	return &logical.Response{Data: map[string]any{fieldBatchResults: results}}, nil
}

// verifyItem answers one item, and returns the unknown fields in it. A bad item gets an error
// as its answer. A failure of storage fails the whole batch, because a key that could not be
// read must not count as refused.
func (b *Backend) verifyItem(ctx context.Context, c *call, i int, item any) (result any, ignored []string, err error) {
	raw, ok := item.(map[string]any)
	if !ok {
		return itemError(i, "", badInput("batch_input must hold maps, got %s", kindName(item)), nil)
	}
	p, plain := plainItem(raw)
	if !plain {
		in, err := decodeVerify(verifyItemFields, raw)
		if err != nil {
			return itemError(i, "", err, nil)
		}
		ignored, p = in.ignored, presentedIn(in)
	}
	answer, err := b.verifyOne(ctx, c, p)
	if err != nil {
		name := ""
		if answer != nil {
			name = answer.Name
		}
		return itemError(i, name, err, ignored)
	}
	return answer, ignored, nil
}

// plainItem reads an item that has only texts under known names, as nearly all do. That saves
// the maps that decodeFields makes. It reports false for any other item.
func plainItem(raw map[string]any) (presented, bool) {
	p := presented{absent: true}
	var sourceIP, source string
	for name, value := range raw {
		text, ok := value.(string)
		switch {
		case !ok:
			return p, false
		case name == fieldAPIKey:
			p.absent, p.apiKey = false, text
		case name == fieldSource:
			source = text
		case name == fieldSourceIP:
			sourceIP = text
		default:
			return p, false
		}
	}
	p.read(nil, sourceIP, source)
	return p, true
}

// itemError returns the answer to an item without a verdict: its index from 0, the error, and
// the name of its key if that is known.
func itemError(i int, name string, err error, ignored []string) (any, []string, error) {
	var input *inputError
	if !errors.As(err, &input) && !errors.Is(err, errTooManyMisses) {
		return nil, nil, err
	}
	return itemFault(i, name, err.Error()), ignored, nil
}
