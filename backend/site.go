// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// siteVariable is the environment variable that says which site a server belongs to. Nothing in storage tells a copy of
// production from production, so this is compared with the site in the configuration.
const siteVariable = "APIKEYS_SITE"

var errCopy = errors.New("the site in config is not that in " + siteVariable + " of this server, so the mount counts as a copy: " +
	"scheduled rotations, jobs, incidents and webhooks wait")

// atHome returns a function that returns errCopy if the mount may not act by itself on a server of this site, and a
// failure of storage if that is not known. A damaged configuration names no site.
func atHome(s *store.Store, site string) func(context.Context) error {
	return func(ctx context.Context) error {
		conf, err := s.Config(ctx)
		switch {
		case errors.Is(err, store.ErrDamaged):
			return nil
		case err == nil && conf.Site != "" && conf.Site != site:
			return errCopy
		}
		return err
	}
}

// runJobs works on the bulk jobs, unless the mount is a copy.
func (e *engine) runJobs(ctx context.Context) error {
	if e.atHome(ctx) != nil {
		return nil //nolint:nilerr // the tick reports it
	}
	return e.bulk.Run(ctx)
}
