// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	// maxStrings is how many strings a request may have as JSON, names of fields
	// included, unless OpenBao is configured otherwise (max_request_json_strings).
	maxStrings = 1000
	// reportStrings is how many of them a report has besides its entries.
	reportStrings = 8
)

// texts returns the number of strings that the entry has as JSON, names of fields
// included.
func (e *Use) texts() int {
	n := 4 // key_id with its value, version, count
	if e.Source != "" {
		n += 2
	}
	if e.Refused > 0 {
		n++
	}
	if !e.LastUsed.IsZero() {
		n += 2
	}
	if e.Code != "" {
		n += 2
	}
	if e.Networks != "" || e.RefusedNetworks != "" { // no entry has both
		n += 2
	}
	if e.NetworksComplete {
		n++
	}
	return n
}

// fitting returns how many of the entries fit into one report, which may have at most
// most.
func fitting(entries []Use, most int) int {
	left := maxStrings - reportStrings
	for i := range entries {
		if left -= entries[i].texts(); left < 0 || i == most {
			return i
		}
	}
	return len(entries)
}

// judged reports whether err means that the engine, or a proxy before it, refused the
// content of a request. Sending the same request again would fail the same way.
func judged(err error) bool {
	status := (*vaultclient.StatusError)(nil)
	if !errors.As(err, &status) || vaultclient.IsUnavailable(err) {
		return false
	}
	switch status.Status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return false
}

// divide replaces the first report, which was refused, by two halves with numbers of
// their own. Reports that are sent later have no more entries than a half.
//
// If the report may have been counted before, or if ask is set because it may have been
// refused for another reason than its entries, an empty report with its number is sent
// first. The answer to that one decides both questions: see resolveDoubt.
func (u *usage) divide(ask bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	first := u.unsent[0]
	u.most = (len(first.Entries) + 1) / 2
	u.divideLarge(1)
	u.held, u.doubted = 0, u.unsure
	last := 1 // of the halves
	if ask || u.unsure {
		u.held, last = 2, 2
		empty := Report{Verifier: first.Verifier, Boot: first.Boot, Sequence: first.Sequence, Entries: []Use{}}
		u.unsent = slices.Insert(u.unsent, 0, empty)
		u.renumber()
	}
	u.unsure = false
	u.refused = u.unsent[last].Sequence // they were refused together before
}

// divideLarge divides those of the first n reports that have more entries than one may have.
// None of them may have been counted. The caller holds u.mu.
func (u *usage) divideLarge(n int) {
	whole := u.unsent
	u.unsent = make([]Report, 0, len(whole)+n)
	for _, r := range whole[:n] {
		for len(r.Entries) > u.most {
			part := r
			part.Entries, r.Entries = r.Entries[:u.most:u.most], r.Entries[u.most:]
			part.ReportedThrough = time.Time{} // it is not complete without the rest
			u.unsent = append(u.unsent, part)
		}
		u.unsent = append(u.unsent, r)
	}
	u.unsent = append(u.unsent, whole[n:]...)
	u.renumber()
}

// renumber gives new numbers to all reports after the first one. The engine has not
// seen their old ones. The caller holds u.mu.
func (u *usage) renumber() {
	for i := 1; i < len(u.unsent); i++ {
		if u.unsent[i].Boot == u.unsent[i-1].Boot {
			u.unsent[i].Sequence = u.unsent[i-1].Sequence + 1
		}
	}
	if last := &u.unsent[len(u.unsent)-1]; last.Boot == u.thisRun.Load().id {
		u.sequence = last.Sequence
	}
}

// next returns the report to send next, divided if it has too many entries. It returns
// false if there is none.
func (u *usage) next() (r Report, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.unsent) == 0 {
		return r, false
	}
	if len(u.unsent[0].Entries) > u.most && !u.unsure {
		u.divideLarge(len(u.unsent))
	}
	return u.unsent[0], true
}

// resolveDoubt is called with the answer to the first report, before that is removed. If it
// was the empty report that goes before the parts of a divided one, duplicate means
// that the engine had counted the whole before. The parts are then emptied, so that
// nothing is counted twice.
func (u *usage) resolveDoubt(duplicate bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if duplicate && u.doubted {
		for i := 1; i <= u.held; i++ {
			part := &u.unsent[i]
			uses := usesIn(part)
			u.unreported -= uses
			part.Entries = []Use{}
			if u.unsure {
				// An earlier answer to the empty report was lost, so it may have been
				// the empty one that was counted before, and not the whole.
				u.lost += uses
				u.losing = true
			}
		}
	}
	u.held, u.doubted, u.unsure = 0, false, false
}
