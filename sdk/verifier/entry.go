// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"math"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// keyID is the id of a key as a value, so that nothing in the cache shares memory with
// a token.
type keyID [token.IDLength]byte

func (k keyID) String() string { return string(k[:]) }

// parseID parses a key id from an answer of the engine. It returns false if s is none.
func parseID(s string) (keyID, bool) {
	var id keyID
	if !token.ValidID(s) {
		return id, false
	}
	copy(id[:], s)
	return id, true
}

// idOf returns the id of a record that checkRecord has accepted.
func idOf(r *record.Record) (id keyID) {
	copy(id[:], r.KeyID)
	return id
}

// entry is what the cache keeps of a key. It never changes after it was cached, except
// for stale, shortcuts and removed.
type entry struct {
	id keyID
	// stale is set when the feed names the key. The entry is not accepted any more.
	stale  atomic.Bool
	record *record.Record
	role   *sharedRole
	age    age
	// seq is the position in the feed up to which the record is known to be current.
	seq uint64

	// shortcuts and removed are guarded by shortcuts.mu. removed means that the entry
	// gets no more shortcuts.
	shortcuts []uint32
	removed   bool
}

// age holds the generation of the feed that a record belongs to, and the tick in which
// it was asked for.
type age uint64

func newAge(generation uint32, fetched tick) age { return age(generation)<<32 | age(fetched) }

func (a age) generation() uint32 { return uint32(a >> 32) }

func (a age) fetched() tick { return tick(a) } //nolint:gosec // the lower half

// sharedRole is shared by the entries of all keys of a role. Once over is set, none of
// them is accepted. That happens when the limits of the role change, and when the feed
// is reset.
type sharedRole struct {
	over atomic.Bool
	// outdated means that the limits have changed.
	outdated atomic.Bool
	name     string
	changed  uint64 // the seq of the change that it began with; 0 for none

	mu     sync.Mutex
	shared []*terms
}

// maxShared bounds the terms that the versions of a role share. Further ones get terms
// of their own, which cost a request one more read of memory.
const maxShared = 32

// terms returns terms with these values, shared ones if it can.
func (m *sharedRole) terms(state record.State, scopes []string, ranges *[2][]netip.Prefix) *terms {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, known := range m.shared {
		if ranges == nil && known.state == state && slices.Equal(known.scopes, scopes) {
			return known
		}
	}
	own := &terms{role: m, state: state, scopes: scopes, ranges: ranges}
	if ranges == nil && len(m.shared) < maxShared {
		m.shared = append(m.shared, own)
	}
	return own
}

// usable reports whether e can be accepted by the state f of the feed.
func (e *entry) usable(f *feedState) bool {
	return e.age.generation() == f.generation && e.age.fetched() >= f.oldest && !e.role.over.Load() && !e.stale.Load()
}

// allowed reports whether ip is in the ranges of the key and in those of the role.
func allowed(both *[2][]netip.Prefix, ip netip.Addr) bool {
	for _, ranges := range both {
		if ranges == nil {
			continue
		}
		inside := false
		plain := ip.Unmap().WithZone("")
		for _, r := range ranges {
			inside = inside || ip.IsValid() && r.Contains(plain)
		}
		if !inside {
			return false
		}
	}
	return true
}

// boundTo returns the ranges that a key and its role are bound to, or nil if there are
// none.
func boundTo(r *record.Record) *[2][]netip.Prefix {
	if len(r.BoundCIDRs)+len(r.RoleBoundCIDRs) == 0 {
		return nil
	}
	return &[2][]netip.Prefix{rangesOf(r.BoundCIDRs), rangesOf(r.RoleBoundCIDRs)}
}

// rangesOf parses a list of ranges. It leaves out what it cannot parse, so that this
// allows no address.
func rangesOf(cidrs []string) []netip.Prefix {
	if len(cidrs) == 0 {
		return nil
	}
	ranges := make([]netip.Prefix, 0, len(cidrs))
	for _, cidr := range cidrs {
		if p, err := record.ParseRange(cidr); err == nil {
			ranges = append(ranges, p)
		}
	}
	return ranges
}

// nextChange returns the first time after now at which the version changes by time
// alone, or the zero time if there is none.
func nextChange(r *record.Record, v *record.Version, now time.Time) (next time.Time) {
	ends := [...]time.Time{r.ExpireTime, v.OverlapEnds, {}}
	ends[2], _ = v.TimedEnd()
	for _, end := range ends {
		if end.After(now) && (next.IsZero() || end.Before(next)) {
			next = end
		}
	}
	return next
}

// unchangedUntil returns nextChange in Unix nanoseconds, or the greatest int64 if there
// is none.
func unchangedUntil(r *record.Record, v *record.Version, now time.Time) int64 {
	if now.Before(r.Recorded) {
		now = r.Recorded // a record is never judged by an earlier time
	}
	if next := nextChange(r, v, now); !next.IsZero() && next.Before(lastNano) {
		return next.UnixNano()
	}
	return math.MaxInt64
}

// firstNano and lastNano are the first and the last time that the verifier can handle
// as Unix nanoseconds.
var (
	firstNano = time.Unix(0, 0)
	lastNano  = time.Unix(0, math.MaxInt64)
)
