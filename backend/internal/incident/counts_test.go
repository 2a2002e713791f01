// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestOnlyASafeVersionCountsForItsClient gives one version each state, and each sign that the client has it.
// Version 1 is older than the leak, 2 has leaked, 3 is its successor, and 4 was made later.
func TestOnlyASafeVersionCountsForItsClient(t *testing.T) {
	t.Parallel()
	for _, sign := range []struct {
		want string
		give func(*keyring.Key, *keyring.Version)
	}{
		{"waiting", func(*keyring.Key, *keyring.Version) {}},
		{"told", func(k *keyring.Key, v *keyring.Version) { k.Jobs[0].ToldVersion = v.Number }},
		{"fetched", func(_ *keyring.Key, v *keyring.Version) { v.FirstReadTime = t0 }},
		{"fetched", func(_ *keyring.Key, v *keyring.Version) { v.Imported = true }},
		{"adopted", func(_ *keyring.Key, v *keyring.Version) { v.FirstUsedTime = t0 }},
		{"adopted", func(k *keyring.Key, v *keyring.Version) {
			k.Confirmations = []keyring.Confirmation{{Version: v.Number, Time: t0}}
		}},
	} {
		for _, state := range []keyring.State{
			keyring.StatePending, keyring.StateActive, keyring.StateRetiring, keyring.StateRetired, keyring.StateRevoked, keyring.StateCompromised,
		} {
			for _, leaked := range []bool{false, true} {
				for number := 1; number <= 4; number++ {
					k := &keyring.Key{Recorded: t0, Jobs: []keyring.AppliedJob{{ID: "i.1", Versions: []int{2}, Needs: 3}}, Versions: []keyring.Version{
						{Number: number, State: state, EndsCompromised: leaked, AcceptedUntil: t0.Add(time.Hour)}, {Number: 5, State: keyring.StateActive},
					}}
					sign.give(k, &k.Versions[0])
					got := ClientState(k, "i.1")
					if safe := number >= 3 && !state.Ended() && !leaked; safe && got != sign.want || !safe && got != "waiting" {
						t.Errorf("version %d is %s (leaked: %t) and was %s: the client counts as %s", number, state, leaked, sign.want, got)
					}
				}
			}
		}
	}
}

func TestACopyOfAnIncidentSharesOnlyWhatIsReplacedWhole(t *testing.T) {
	t.Parallel()
	if shared := strings.Join(storetest.Shared((*Incident).clone), " "); shared != "OverlapScopes" {
		t.Errorf("it shares %s", shared)
	}
}
