// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

// AtTheEdge returns a function that lists the verifiers at the edge, each process by itself. For
// each it says whether it has asked for the changes up to since. The list includes those that this
// process has not heard from, because they may still be at work: reports knows when they last were.
// One entry stands for all programs that ask without a name, and one for the verifiers that are not
// remembered any more.
func AtTheEdge(s *store.Store, polls *verifiers.Polls, reports *verifiers.Reports) func(since feed.Position) []Verifier {
	return func(since feed.Position) []Verifier {
		position, now := s.Feed().Position(), s.Now()
		if since.Epoch != position.Epoch {
			since = feed.Position{Epoch: position.Epoch} // the change came before this process began
		}
		known, asked := reports.Verifiers(now), polls.All()
		labels := verifiers.LabelsOf(known)
		all := make([]Verifier, 0, len(known))
		for _, v := range known {
			reached := asked[v.Run].Position
			all = append(all, Verifier{
				Name: labels[v.Run], Followed: reached.Epoch == since.Epoch && reached.Seq >= since.Seq, LastSeen: v.HeardUntil, MaxStale: v.MaxStale,
			})
		}
		for _, v := range reports.Others(now) {
			name := "verifiers that are not remembered any more"
			if v.Caller != "" {
				name = "a program of " + verifiers.DisplayCaller(v.Caller) + " that asks without a name"
			}
			all = append(all, Verifier{Name: name, Unnamed: v.Caller != "", LastSeen: v.HeardUntil, MaxStale: v.MaxStale})
		}
		return all
	}
}
