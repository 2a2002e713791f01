// SPDX-License-Identifier: MPL-2.0

// Package cidr compares values of bound_cidrs.
package cidr

import (
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// Covers reports whether each range of inner is within one of outer. An empty list allows all addresses.
func Covers(outer, inner []string) bool {
	if len(outer) == 0 || len(inner) == 0 {
		return len(outer) == 0
	}
	return !slices.ContainsFunc(inner, func(text string) bool {
		in, err := record.ParseRange(text)
		return err != nil || !slices.ContainsFunc(outer, func(text string) bool {
			out, err := record.ParseRange(text)
			return err == nil && out.Bits() <= in.Bits() && out.Contains(in.Addr())
		})
	})
}
