// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// moreTime is what a client that was left behind gets to change to the new version.
const moreTime = 24 * time.Hour

// Extension returns the overlap_period with which extend accepts an old version for a day longer,
// or for as long as the role allows. It is zero if extend would refuse it, if a person has ended
// the version, or if it is tainted. Whatever proposes to accept a version for longer asks here.
func Extension(k *keyring.Key, p keyring.Policy, s Suspects, number int, now time.Time) time.Duration {
	v, ok := k.Version(number)
	if _, tainted := s.Tainted(k, &v); !ok || tainted || !v.Lapsed() {
		return 0
	}
	current, _ := k.Active()
	if _, doubtful := k.Doubtful(current.Number); doubtful { // first somebody has to find out who has the key
		return 0
	}
	now = k.Now(now)
	left := max(0, v.AcceptedUntil.Sub(now))
	if v.StateAt(now).Ended() {
		left = 0
	}
	// The time counts from when somebody runs the command, so the most that is possible now
	// would be too much then.
	most := v.SupersededTime.Add(p.MaxOverlap).Sub(now) * 9 / 10
	for _, period := range []time.Duration{(left + moreTime + time.Hour - 1).Truncate(time.Hour), most.Truncate(time.Second)} {
		if period <= left {
			continue
		}
		if _, err := k.Extend(keyring.Cause{Now: now}, p, number, period); err == nil {
			return period
		}
	}
	return 0
}
