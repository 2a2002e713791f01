// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// LastActive returns the active version, or the one that was active last. After a rollback
// that is not the newest. The result is the same before and after a tick has recorded that the
// version has expired. k may be nil.
func (k *Key) LastActive() (Version, bool) {
	if k == nil || len(k.Versions) == 0 {
		return Version{}, false
	}
	shown, ok := k.Active()
	if !ok {
		shown = k.Versions[0]
		for _, v := range k.Versions[1:] {
			if later := v.ActivatedTime.Compare(shown.ActivatedTime); later > 0 || later == 0 && tookOver(&v, &shown) {
				shown = v
			}
		}
	}
	return shown, true
}

// tookOver reports whether v was active after older, if both became active at the same moment:
// a rollback at that moment has superseded v, or has ended it at once.
func tookOver(v, older *Version) bool {
	if v.SupersededBy == 0 && older.SupersededBy == 0 {
		return v.EndedTime.IsZero() || !v.EndedTime.Equal(v.ActivatedTime)
	}
	return v.SupersededBy == 0 || older.SupersededBy != 0
}

// Predecessor returns the version that version has superseded, nil if there is none or it has
// ended for good. After a rollback there may be several: then it is the one superseded last.
func (k *Key) Predecessor(version int) *Version {
	var last *Version
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.SupersededBy == version && !v.State.Final() && (last == nil || v.SupersededTime.After(last.SupersededTime)) {
			last = v
		}
	}
	return last
}

// NumberOf returns the number of the version with this digest, 0 if k has none or is nil.
func (k *Key) NumberOf(d token.Digest) int {
	if k != nil {
		for i := range k.Versions {
			if k.Versions[i].Digest.Equal(d) {
				return k.Versions[i].Number
			}
		}
	}
	return 0
}

// ChangedVersion returns the number of the version that the change from before to k was about, 0 if there is none.
// If the overlap of another version was over, and the same commit records that, it does not
// count as a change.
func (k *Key) ChangedVersion(before *Key, now time.Time) int {
	for _, v := range k.Versions {
		old, was := before.Version(v.Number)
		if !was || old.StateAt(now) != v.StateAt(now) || !old.AcceptedUntil.Equal(v.AcceptedUntil) || !old.OverlapEnds.Equal(v.OverlapEnds) {
			return v.Number
		}
	}
	return 0
}
