// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func (b *Backend) createError(err error, roleName string) error {
	if errors.Is(err, lifecycle.ErrNoRole) {
		return createRoleFirst(roleName)
	}
	return err
}

func createRoleFirst(name string) error {
	if !redact.MayQuote(name) {
		return badInput("role does not exist: create it with roles/<name>")
	}
	return badInput("role %q does not exist: create it with roles/%s", name, name)
}

// keySpec returns the new key that a request describes, checked against its role.
func (b *Backend) keySpec(ctx context.Context, c *call) (lifecycle.Spec, error) {
	spec := lifecycle.Spec{
		Name: c.text(fieldName), Role: c.text(fieldRole), Disabled: !c.flag(fieldEnabled),
		BoundCIDRs: c.list(fieldBoundCIDRs), CustomMetadata: c.pairs(fieldMetadata),
	}
	if spec.Role == "" {
		return spec, badInput("role is required: the role of the new key")
	}
	if err := checkName(fieldRole, spec.Role); err != nil {
		return spec, err
	}
	r, err := c.existingRole(ctx, spec.Role, createRoleFirst)
	if err != nil {
		return spec, err
	}
	if c.has(fieldScopes) {
		spec.Scopes = new(c.list(fieldScopes))
	}
	if err := checkKey(r, spec.Scopes, spec.BoundCIDRs, spec.CustomMetadata); err != nil {
		return spec, err
	}
	if end, err := c.keyEnd(); err != nil {
		return spec, err
	} else if end != nil {
		spec.EndTime, spec.EndAfter = end.at, end.after
	}
	return spec, c.fillImport(&spec)
}

func checkKey(r *role.Role, scopes *[]string, cidrs []string, meta map[string]string) error {
	if scopes != nil {
		if err := role.CheckGrants(fieldScopes, *scopes); err != nil {
			return badInput("%s", err)
		}
		for i, s := range *scopes {
			if !record.CoversAll(r.Scopes, []string{s}) {
				return badInput("scopes: the one at position %d is not covered by the scopes of role %q", i+1, r.Name)
			}
		}
	}
	if err := role.CheckCIDRs(fieldBoundCIDRs, cidrs); err != nil {
		return badInput("%s", err)
	}
	if err := role.CheckMetadata(meta); err != nil {
		return badInput("%s", err)
	}
	return nil
}
