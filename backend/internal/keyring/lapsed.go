// SPDX-License-Identifier: MPL-2.0

package keyring

import "strings"

// Lapsed reports whether only time ends v, or has ended it: its overlap is over, it has drained, or
// it has reached its version_ttl. Every other end is somebody's decision. A reason that was typed
// replaces these texts, and so counts as one, too.
func (v *Version) Lapsed() bool {
	if v.State == StateRetired {
		return v.Reason == "overlap over" || v.Reason == "version_ttl reached" || strings.HasPrefix(v.Reason, "drained: ")
	}
	return v.State != StateUnknown && !v.State.Ended() && !v.EndsCompromised
}
