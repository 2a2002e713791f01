// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// maxUseEvents bounds the use events that wait, which then take 2 MB. It is high because all
// clients may fall silent in the same hour. Half of it is for findings alone: a leaked key may be
// tried only once.
const maxUseEvents = 32_768

// useEventKind is what was noticed.
type useEventKind int

const (
	sawAnomaly useEventKind = iota
	// sawFirstUse is the first accepted use of a version, and sawFirstRead the first time that
	// a client got it.
	sawFirstUse
	sawFirstRead
	// sawStaleUse is a use that was refused because the version had ended.
	sawStaleUse
	// sawExchange is that a holder of the version got a newer one for it.
	sawExchange
)

// useEvent is something about a version of a key that a request has noticed and that belongs
// into the history of the key. The request does not wait until it is written there.
type useEvent struct {
	keyID   string
	version int
	kind    useEventKind
	// finding is set if kind is sawAnomaly.
	finding *anomaly.Finding
	// network is that of the holder if kind is sawExchange.
	network record.Network
}

// useEvents counts the use of keys and notices what is remarkable about it. What it notices
// waits in a queue until the historyWriter has written it into the histories of the keys. None
// of its methods touches storage or locks a key. It is safe for concurrent use.
type useEvents struct {
	tracker  *usage.Tracker
	detector *anomaly.Detector
	// tried is told of refused uses of a leaked version.
	tried func(k *keyring.Key, v *keyring.Version, at time.Time, source string, from []record.Network, uses uint64)
	// writable is false on a node that may not write histories.
	writable bool
	// queue has the use events that the historyWriter is to write.
	queue *worker.Queue[useEvent]
	// queued has the first uses, first reads and stale uses that are in the queue or
	// being written.
	queued sync.Map
}

// countVerified counts a verification of k at now in the usage.Tracker, and queues the first use
// of a version for the history of its key. If storage may not know yet that the version is used
// from source, it returns the first use, which the caller passes to usage.Store.SaveFirstUses.
func (s *useEvents) countVerified(now time.Time, k *keyring.Key, verdict record.Verdict, source string, network record.Network) *usage.FirstUse {
	if verdict.Code == record.CodeValid {
		first := s.tracker.Add(now, k.ID, verdict.Version, source, usage.Counts{Accepted: 1, Networks: []record.Network{network}})
		s.queueFirstUse(k, verdict.Version)
		if k.Leased() {
			return nil // nobody asks whether a leased version has drained
		}
		return first
	}
	uses, ended := usage.Counts{Refused: 1, Code: verdict.Code, RefusedFrom: []record.Network{network}}, hasEnded(k, verdict.Code, now)
	if ended && isStale(verdict.Code) {
		uses.Stale = 1
	}
	if k.Deleted.IsZero() { // the counts of a deleted key would never be removed
		s.tracker.Add(now, k.ID, verdict.Version, source, uses)
	}
	if ended {
		v, _ := k.Version(verdict.Version)
		s.refused(now, now, k, &v, verdict.Code, source, uses.RefusedFrom, 1)
	}
	return nil
}

// queueFirstUse queues the first use of a version for the history of its key, unless it is
// there. A usage.FirstUse is something else: the first use from each source.
func (s *useEvents) queueFirstUse(k *keyring.Key, number int) {
	if v, ok := k.Version(number); ok && v.FirstUsedTime.IsZero() && !k.Leased() {
		s.addOnce(useEvent{keyID: k.ID, version: number, kind: sawFirstUse})
	}
}

// given queues that a client was given a version, unless the history of the key has that.
func (s *useEvents) given(k *keyring.Key, v *keyring.Version) {
	if v.FirstReadTime.IsZero() {
		s.addOnce(useEvent{keyID: k.ID, version: v.Number, kind: sawFirstRead})
	}
}

// isStale reports whether a code refuses clients because the time of their version was over: it
// had retired or expired.
func isStale(code record.Code) bool {
	return code == record.CodeRetired || code == record.CodeExpired
}

// hasEnded reports whether code refused a use of k at the time at because the version had
// ended. It is false if the key as a whole had expired, because then no client was left behind.
func hasEnded(k *keyring.Key, code record.Code, at time.Time) bool {
	return keyring.IsEndCode(code) && (code != record.CodeExpired || !k.ExpiredAt(at))
}

// refused looks at uses of a version that had ended, and queues what is remarkable about them.
// They came from source and the networks in from, the last of them at the time at, and were refused with code, here or
// by a verifier elsewhere. That a lease has run out is not remarkable.
func (s *useEvents) refused(now, at time.Time, k *keyring.Key, v *keyring.Version, code record.Code, source string, from []record.Network, uses uint64) {
	if isStale(code) && !k.Leased() && rollover.FailedBy(v, k.Now(now)) {
		s.addOnce(useEvent{keyID: k.ID, version: v.Number, kind: sawStaleUse})
	}
	if v.Incident != "" {
		s.tried(k, v, at, shownSource(source), from, uses)
	}
	if code == record.CodeExpired && k.Leased() {
		return
	}
	recorded := k.Now(at)
	if f, found := s.detector.EndedUse(now, k.ID, v.Number, v.StateAt(recorded).String(), source, at.Sub(v.EndedAt(recorded))); found {
		s.found(&f)
	}
}

// wrongSecret counts a token with the id of a real key and a secret that none of its versions
// has. It queues a finding if there are too many.
func (s *useEvents) wrongSecret(now time.Time, keyID string) {
	if f, found := s.detector.WrongSecret(now, keyID); found {
		s.found(&f)
	}
}

// found queues a finding. If there is no room, the detector is told, so that the next such use is
// a finding again.
func (s *useEvents) found(f *anomaly.Finding) {
	if !s.queue.Add(useEvent{keyID: f.KeyID, version: f.Version, finding: f}) {
		s.detector.Retract(f)
	}
}

// addOnce queues a use event that is no finding, unless the same one is in the queue or being
// written. If the queue is half full, it does nothing: the next use notices the same again.
func (s *useEvents) addOnce(one useEvent) {
	if waiting := s.queue.Items(); !s.writable || len(waiting) >= cap(waiting)/2 {
		return
	}
	if _, there := s.queued.LoadOrStore(one, struct{}{}); there {
		return
	}
	if !s.queue.Add(one) {
		s.queued.Delete(one)
	}
}

// waits reports whether the same use event is in the queue, or being written.
func (s *useEvents) waits(one useEvent) bool {
	_, there := s.queued.Load(one)
	return there
}

// finish marks a use event as handled: the same one may be queued again.
func (s *useEvents) finish(one useEvent) { s.queued.Delete(one) }

// shownSource returns the text under which people are shown a source.
func shownSource(source string) string {
	return usage.DisplayNames(map[string]bool{source: true})[source]
}
