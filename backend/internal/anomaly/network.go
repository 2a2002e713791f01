// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	day = 24 * time.Hour
	// stableFor is for how long the networks of a key must have been known, and the same, before a
	// new one is unusual. One that is no longer used is known for usage_retention, which is less.
	stableFor = 10 * day
	// A new network is judged once it was in use for lasting, because people test from elsewhere.
	// After newFor it counts as one of the key's own.
	lasting = 12 * time.Hour
	newFor  = 4 * day
	// The clients of a network that ends within changeover of the first use of a new one have moved
	// there. The new one is judged while it is in use, so that a finding is about what goes on.
	changeover = 3 * time.Hour
)

// Seen is the use of a version of a key from one client network.
type Seen struct {
	Version     int
	Source      string
	Network     record.Network
	First, Last time.Time
}

// Networks judges the client networks of a key. seen has those that are stored, and unknown the last time
// at which a use came from a network that is not known. It reports a finding
//   - if one network is new while all others go on: clients that move leave a network. Keys whose
//     networks change are not judged.
//   - if one is new since a rotation and uses only the old version, although all others have moved: the
//     owner got the new version, a thief did not.
func (d *Detector) Networks(now time.Time, keyID string, seen []Seen, unknown time.Time) (Finding, bool) {
	f, about := Finding{Time: now, KeyID: keyID}, elsewhere
	if thief, others, found := newcomer(now, seen, unknown); found {
		f.Kind, f.Version, f.Source = UnseenSource, thief.Version, thief.Source
		f.Evidence = fmt.Sprintf("%s uses the key since %s, and never did before; its %d other networks go on, and are the same for ten days",
			thief.Network, shown(thief.First), others)
	} else if stray, moved, found := leftover(now, seen, unknown); found {
		f.Kind, f.Version, f.Source, about = OldVersionElsewhere, stray.Version, stray.Source, leftBehind
		f.Evidence = fmt.Sprintf("%s uses only the old version %d, and never used the key before the rotation; the %d networks that did have the new version",
			stray.Network, stray.Version, moved)
	} else {
		return Finding{}, false
	}
	return f, d.report(&f, about)
}

// Exchange judges that a holder of a version got a newer one for it, from a network. It reports a
// finding if the key was never used from there. seen and unknown are those of Networks.
func (d *Detector) Exchange(now time.Time, keyID string, version int, from record.Network, seen []Seen, unknown time.Time) (Finding, bool) {
	if !NeverUsedFrom(now, from, seen, unknown) {
		return Finding{}, false
	}
	f := Finding{Time: now, KeyID: keyID, Kind: UnseenSource, Version: version}
	f.Evidence = fmt.Sprintf("version %d was exchanged for a newer one from %s, where the key was never used", version, from)
	return f, d.report(&f, exchanged)
}

// NeverUsedFrom reports whether the networks of a key have been known for long enough, and from is none
// of them.
func NeverUsedFrom(now time.Time, from record.Network, seen []Seen, unknown time.Time) bool {
	known := now.Add(-stableFor)
	old := slices.ContainsFunc(seen, func(s Seen) bool { return !s.First.After(known) })
	return from != 0 && old && unknown.Before(known) && !slices.ContainsFunc(seen, func(s Seen) bool { return s.Network == from })
}

// newcomer returns the only new network of a key, and how many others go on.
func newcomer(now time.Time, seen []Seen, unknown time.Time) (fresh Seen, others int, found bool) {
	if len(seen) == 0 {
		return Seen{}, 0, false
	}
	all := byNetwork(seen)
	fresh = slices.MaxFunc(all, func(a, b Seen) int { return a.First.Compare(b.First) })
	known := fresh.First.Add(-stableFor)
	if now.Sub(fresh.First) > newFor || !fresh.stays(now) || !unknown.Before(known) {
		return Seen{}, 0, false
	}
	for _, o := range all {
		if o.Network == fresh.Network || o.Last.Before(known) {
			continue
		}
		if o.First.After(known) || o.left(&fresh) {
			return Seen{}, 0, false
		}
		others++
	}
	return fresh, others, others > 0
}

// leftover returns the only network that uses an old version, if it came after the rotation, and how many
// others have moved to the new one.
func leftover(now time.Time, seen []Seen, unknown time.Time) (stray Seen, moved int, found bool) {
	latest := 0
	var rotated time.Time // the first use of the latest version
	for _, s := range seen {
		if s.Version > latest || s.Version == latest && s.First.Before(rotated) {
			latest, rotated = s.Version, s.First
		}
	}
	all := byNetwork(seen) // with the version that each used last
	i := slices.IndexFunc(all, func(n Seen) bool { return n.Version != latest })
	if i < 0 || !all[i].First.After(rotated) || !all[i].stays(now) || !unknown.Before(rotated.Add(-stableFor)) {
		return Seen{}, 0, false
	}
	for j, o := range all {
		if j != i && (o.Version != latest || o.left(&all[i])) {
			return Seen{}, 0, false
		}
		found = found || !o.First.After(rotated.Add(-stableFor))
	}
	return all[i], len(all) - 1, found
}

// stays reports whether a network was in use for long enough to judge it, and still is.
func (s *Seen) stays(now time.Time) bool {
	return s.Last.Sub(s.First) >= lasting && now.Sub(s.Last) <= changeover
}

// left reports whether a network was not used after clients came to another one, so that they may be the same.
func (s *Seen) left(fresh *Seen) bool { return s.Last.Before(fresh.First.Add(changeover)) }

// byNetwork returns each network once, with its first and its last use, and the version and source of the
// last one. If it used two versions at the same time, that is the older one.
func byNetwork(seen []Seen) []Seen {
	var all []Seen
	for _, s := range seen {
		i := slices.IndexFunc(all, func(o Seen) bool { return o.Network == s.Network })
		if i < 0 {
			all = append(all, s)
			continue
		}
		o := &all[i]
		if s.First.Before(o.First) {
			o.First = s.First
		}
		if s.Last.After(o.Last) || s.Last.Equal(o.Last) && s.Version < o.Version {
			o.Version, o.Source, o.Last = s.Version, s.Source, s.Last
		}
	}
	return all
}
