// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// checkRole returns an error with the names of the existing roles if role is not one of
// them. It returns nil if the token may not read the role, because it may still be allowed
// to do what the command is for.
func checkRole(ctx context.Context, s *session, role string) error {
	_, err := s.engine.Role(ctx, role)
	switch {
	case err == nil, engine.IsForbidden(err):
		return nil
	case engine.IsMissing(err):
		return missingRole(ctx, s, role, err)
	}
	return fmt.Errorf("-role=%s: %w", role, err)
}

// missingRole returns an error that names the role and lists those that exist, if err means
// that there is no such role. It returns any other error unchanged.
func missingRole(ctx context.Context, s *session, role string, err error) error {
	if role == "" || !engine.IsMissing(err) {
		return err
	}
	return fmt.Errorf("-role=%s: there is no such role%s", role, rolesThereAre(ctx, s))
}

// rolesThereAre returns the end of a sentence: the first roles of the mount, or the command
// that lists them or makes one.
func rolesThereAre(ctx context.Context, s *session) string {
	const most = 10
	names, err := s.engine.Roles(ctx)
	switch {
	case err != nil && !engine.IsMissing(err):
		return ". This lists those that there are: " + s.commands.List("roles")
	case len(names) == 0:
		return ". Make one, such as: " + s.commands.Write("roles/partner", "overlap_period=30d")
	case len(names) > most:
		return fmt.Sprintf(". Roles: %s, which this lists: %s", phrase.Few(names, most, len(names)), s.commands.List("roles"))
	}
	return ". Roles: " + strings.Join(names, ", ")
}
