// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// done notes that the operation has succeeded. So the next verdicts may differ from the
// last ones, except on tokens that can never be accepted again.
func (w *cutWorld) done() {
	w.revived = true
	for presented, was := range w.judged {
		if was.code != "REVOKED" && was.code != "COMPROMISED" {
			delete(w.judged, presented)
		}
	}
}

// judge compares the verdict on each token with the last one. Between two operations, a
// version that has ended stays ended, and an accepted one ends only when it was to end.
func (w *cutWorld) judge(sc cut) {
	w.t.Helper()
	asked := w
	if sc.unused {
		asked = w.another()
	}
	if w.judged == nil {
		w.judged = map[string]judgement{}
	}
	w.mu.Lock()
	tokens := slices.Sorted(maps.Keys(w.secrets))
	w.mu.Unlock()
	keys, now := w.keys(), w.clock.Now()
	for i, presented := range tokens {
		v := versionOf(keys, presented)
		is, was := judgement{code: asked.code(presented), end: plannedEnd(v)}, w.judged[presented]
		w.judged[presented] = is
		switch {
		case was.code == "" || was.code == is.code || sc.leaked && is.code == "COMPROMISED":
		case was.code == "VALID":
			if now.Before(was.end) || v == nil || plannedEnd(v).IsZero() || now.Before(plannedEnd(v)) {
				w.t.Errorf("at %s token %d is %s, which was to end at %s: %+v", now, i+1, is.code, was.end, v)
			}
		case is.code == "VALID", was.code == "COMPROMISED", was.code == "NOT_FOUND",
			was.code == "REVOKED" && is.code != "COMPROMISED" && is.code != "NOT_FOUND":
			w.t.Errorf("at %s token %d, which was %s, is %s", now, i+1, was.code, is.code)
		}
	}
}

// versionOf returns the stored version that a token belongs to, nil if no key has it.
func versionOf(keys []*keyring.Key, presented string) *keyring.Version {
	digest := token.Sum(presented)
	for _, k := range keys {
		for i := range k.Versions {
			if k.Versions[i].Digest == digest {
				return &k.Versions[i]
			}
		}
	}
	return nil
}

// plannedEnd returns the earliest known end of a version, zero if there is none.
func plannedEnd(v *keyring.Version) (end time.Time) {
	if v == nil {
		return end
	}
	for _, at := range []time.Time{v.OverlapEnds, v.AcceptedUntil, v.ExpireTime} {
		if !at.IsZero() && (end.IsZero() || at.Before(end)) {
			end = at
		}
	}
	return end
}

// endedOnPurpose reports whether all versions of a key have ended, and one that was not
// superseded was revoked.
func endedOnPurpose(k *keyring.Key) bool {
	revoked := false
	for _, v := range k.Versions {
		if !v.State.Ended() {
			return false
		}
		revoked = revoked || v.State.Final() && v.SupersededBy == 0
	}
	return revoked
}

// mayBeEnded reports whether the operation may have ended "acme".
func (w *cutWorld) mayBeEnded(sc cut) bool { return sc.ends || sc.revives && !w.revived }

// rules checks what must hold at every moment.
func (w *cutWorld) rules(sc cut) {
	w.t.Helper()
	t := w.t
	w.judge(sc)
	there := false
	for _, k := range w.keys() {
		if k.DueMinute != 0 {
			bits := uint64(0)
			if path := fmt.Sprintf("dueh/%06d", k.DueMinute/60); len(w.memory.Paths("dueh/")) > 0 && slices.Contains(w.memory.Paths("dueh/"), path) {
				w.entry(path, &bits)
			}
			if !slices.Contains(w.memory.Paths(fmt.Sprintf("due/%08d/", k.DueMinute)), fmt.Sprintf("due/%08d/%s", k.DueMinute, k.ID)) ||
				bits&(1<<(k.DueMinute%60)) == 0 {
				t.Errorf("%s is not filed in its minute, %d", k.Label(), k.DueMinute)
			}
		}
		if !k.Deleted.IsZero() {
			continue
		}
		if !slices.ContainsFunc(w.memory.Paths("member/"+k.Role+"/"), func(p string) bool { return strings.HasSuffix(p, "/"+k.ID) }) {
			t.Errorf("%s is not a member of its role", k.Label())
		}
		if k.Name == "" {
			continue
		}
		if got := w.keyID(k.Name); got != k.ID {
			t.Errorf("the name of %s leads to %s", k.Label(), got)
		}
		there = there || k.Name == "acme"
		if k.Disabled || k.ExpiredAt(w.clock.Now()) || endedOnPurpose(k) || w.read("roles/" + k.Role)[fieldEnabled] == false {
			if k.Name == "acme" && !w.mayBeEnded(sc) {
				t.Errorf("%s has ended: %s", k.Label(), w.states("acme"))
			}
			continue
		}
		// No gap: the key that its client reads is accepted.
		a := w.request(logical.ReadOperation, "static-creds/"+k.Name, nil)
		if (k.Imported || k.Role == "new") && a.status == http.StatusNotFound && len(k.Accepted(w.clock.Now())) > 0 {
			continue // imported by its hash, or not stored
		}
		if a.status != http.StatusOK {
			t.Errorf("at %s nobody can read %s: %s", w.clock.Now(), k.Label(), a)
			continue
		}
		if code := w.code(text(t, a.data[fieldAPIKey])); code != "VALID" {
			t.Errorf("at %s the current token of %s is %s", w.clock.Now(), k.Label(), code)
		}
	}
	if !there && !w.mayBeEnded(sc) {
		t.Error("acme is gone")
	}
}

// atTheEnd checks what may take a while to come true.
func (w *cutWorld) atTheEnd() {
	w.t.Helper()
	t := w.t
	present := w.clock.Now().Unix() / 60
	for _, path := range w.memory.Paths("due/") {
		if minute, err := strconv.ParseInt(strings.Split(path, "/")[1], 10, 64); err != nil || minute < present {
			t.Errorf("a past minute of the due index holds %s", path)
		}
	}
	living := map[string]bool{}
	events := map[string]uint64{}
	for _, k := range w.keys() {
		events[k.ID] = k.EventSeq
		if k.Deleted.IsZero() && k.Name != "" {
			living[k.Name] = true
		}
		if len(k.Unqueued) > 0 || k.Cleanup != nil {
			t.Errorf("%s still owes events or a clean-up", k.Label())
		}
		r, err := w.engineNow().keeper.RoleOf(t.Context(), k)
		if err != nil || !k.Deleted.IsZero() {
			continue
		}
		if rotation := r.NextRotation(k, w.clock.Now()); !rotation.IsZero() && w.clock.Now().Sub(rotation) > minutes(2) {
			t.Errorf("%s should have been rotated at %s", k.Label(), rotation)
		}
		if k.Leased() && w.leasedID == "" && k.CreatedTime.Before(w.clock.Now().Add(-27*time.Hour)) {
			t.Errorf("an ended leased key is still there: %s", k.Label())
		}
	}
	if names := w.list("rollovers/", nil); len(names) > len(living) {
		t.Errorf("rollovers are %v of keys %v", names, living)
	}
	for _, path := range w.memory.Paths("work/") {
		t.Errorf("a job is never finished: %s", path)
	}
	for _, path := range w.memory.Paths("outbox/") {
		if hook := strings.Split(path, "/")[1]; !slices.Contains(w.memory.Paths("webhook/"), "webhook/"+hook) {
			t.Errorf("what waited for a deleted webhook is still there: %s", path)
		}
	}
	w.incidentsAtTheEnd()
	for _, path := range w.memory.Paths("claimend/") {
		t.Errorf("what is filed of a claim stays: %s", path)
	}
	for _, path := range w.memory.Paths("claim/") {
		claim := object{}
		if w.entry(path, &claim); claim["sealed"] != nil || claim["untold"] != nil {
			t.Errorf("%s holds a key, or is still to be told", path)
		}
	}
	w.endsAreTold()
	// The events of each key are numbered from 1, and each is in the outbox once.
	told := map[string]uint64{}
	for _, path := range w.memory.Paths("outbox/log/") {
		id, number, _ := strings.Cut(strings.TrimPrefix(path, "outbox/log/"), ".")
		if n, err := strconv.ParseUint(number, 10, 64); err != nil || n != told[id]+1 {
			t.Errorf("after event %d of key %s comes %s", told[id], id, path)
		}
		told[id]++
	}
	for id, n := range events {
		if told[id] != n {
			t.Errorf("of key %s %d events are told, and %d have happened", id, told[id], n)
		}
	}
}
