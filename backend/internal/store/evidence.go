// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"time"
)

// EvidenceSince returns the time from which on the evidence of ended versions is complete,
// or zero if none was recorded. It touches no storage.
func (s *Store) EvidenceSince() time.Time {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	return s.mount.EvidenceSince
}

// MissesEvidence records that evidence from before t may be missing. It writes only if that
// was not known.
func (s *Store) MissesEvidence(ctx context.Context, t time.Time) error {
	return s.changeMount(ctx, func(m *mountState) bool {
		if !m.EvidenceSince.Before(t) {
			return false
		}
		m.EvidenceSince = t
		return true
	})
}

// AllKeptEvidence reports whether every process that took charge, and is still listed,
// keeps evidence of the versions that end. An older plugin does not.
func (s *Store) AllKeptEvidence(ctx context.Context) (bool, error) {
	return s.allInCharge(ctx, func(c fenceEntry) bool { return c.Evidence })
}
