// SPDX-License-Identifier: MPL-2.0

package oracle

import (
	"slices"
	"testing"
	"time"
)

// story is what happens to a key, and what the oracle has to find.
type story struct {
	happens func(o *Oracle)
	finds   []Kind
}

func TestOracle(t *testing.T) {
	t.Parallel()
	checkStories(t, func(*Oracle) {}, map[string]story{
		"nothing": {func(*Oracle) {}, nil},
		"a key is accepted while it is, and may be refused before it was answered": {func(o *Oracle) {
			o.said(Refused, 1, 0.2, 0.8)
			o.said(Accepted, 1, 0.2, 0.8)
			o.said(Refused, 1, 0.5, 3)
			o.said(Accepted, 1, 2, 3)
		}, nil},
		"an answered key is refused": {func(o *Oracle) { o.said(Refused, 1, 2, 3) }, []Kind{FalseRefusal}},
		"an answered key is unknown": {func(o *Oracle) {
			o.Judge(Verification{Class: "test", Key: "acme", Version: 1, Sent: at(2), Answered: at(3), Verdict: Refused, Code: "NOT_FOUND"})
		}, []Kind{LostKey}},
		"no answer, and an answer that knows nothing, are no refusals": {func(o *Oracle) {
			o.said(Failed, 1, 2, 3)
			o.said(Unavailable, 1, 2, 3)
		}, nil},
		"while a rotation is under way the old version is refused": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: 30 * time.Second, Adds: true})
			o.said(Refused, 1, 20, 21)
		}, []Kind{FalseRefusal}},
		"while a cut-over is under way it may be": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}, Adds: true})
			o.said(Refused, 1, 20, 21)
			o.said(Accepted, 1, 20, 21)
		}, nil},
		"a refused change changes nothing": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}}).Refused()
			o.said(Refused, 1, 20, 21)
		}, []Kind{FalseRefusal}},
		"a revocation of unknown outcome allows both": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}}).Unknown()
			o.said(Refused, 1, 20, 21)
			o.said(Accepted, 1, 20, 21)
		}, nil},
		"read again, it was not done": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}}).Unknown()
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Accepted: true}})
			o.said(Refused, 1, 20, 29) // the outcome was unknown then, so both answers were right
			o.said(Refused, 1, 32, 33)
		}, []Kind{FalseRefusal}},
		"read again, it was done": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}}).Unknown()
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Final: true}})
			o.said(Accepted, 1, 32, 33)
		}, []Kind{LateAcceptance}},
		"a rotation of unknown outcome, done once": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: time.Minute, Adds: true}).Unknown()
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Accepted: true, Until: at(75)}, {Version: 2, Accepted: true}})
			o.said(Accepted, 2, 32, 33)
			o.said(Accepted, 1, 74, 76)
			o.said(Refused, 1, 76, 77)
		}, nil},
		"a rotation of unknown outcome, done twice": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: time.Minute, Adds: true}).Unknown()
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Accepted: true, Until: at(75)}, {Version: 2, Accepted: true, Until: at(76)}, {Version: 3, Accepted: true}})
		}, []Kind{DoubleRotation}},
		"a rotation skips a version": {func(o *Oracle) { o.rotate(3, 10, 12) }, []Kind{DoubleRotation}},
		"a key is gone":              {func(o *Oracle) { o.Missing("acme", at(20)) }, []Kind{LostKey}},
		"a version reads as ended that nobody ended": {func(o *Oracle) {
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1}})
		}, []Kind{EndedEarly}},
		"a verifier takes a key for another": {func(o *Oracle) {
			o.Judge(Verification{Class: "test", Key: "acme", Version: 1, Sent: at(2), Answered: at(3), Verdict: Accepted, AnsweredKey: "globex", AnsweredVersion: 1})
		}, []Kind{Mistaken}},
		"a new version may be fetched and used before the call that makes it is answered": {func(o *Oracle) {
			op := o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: 30 * time.Second, Adds: true})
			o.said(Accepted, 2, 11, 12)
			op.Done(at(13), Outcome{Added: 2, Active: 2, Until: map[int]time.Time{1: at(41)}})
		}, nil},
		"a version is accepted whose making was refused": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: 30 * time.Second, Adds: true}).Refused()
			o.said(Accepted, 2, 14, 15)
		}, []Kind{LateAcceptance}},
		"a version that was never made is accepted": {func(o *Oracle) { o.said(Accepted, 7, 2, 3) }, []Kind{LateAcceptance}},
		"a key of the schedule may be superseded at any time, and is then accepted for an overlap": {func(o *Oracle) {
			o.Foreign("acme", time.Minute)
			o.Observe("acme", at(10), at(11), []Seen{{Version: 2, Accepted: true}, {Version: 1, Accepted: true, Until: at(60)}})
			o.said(Accepted, 2, 500, 501)
			o.said(Refused, 2, 80, 81)
			o.said(Refused, 2, 68, 69)
		}, []Kind{FalseRefusal}},
		"a key of the schedule has more versions than before": {func(o *Oracle) {
			o.Foreign("acme", time.Minute)
			o.Observe("acme", at(10), at(11), []Seen{{Version: 1, Accepted: true, Until: at(60)}, {Version: 2, Accepted: true}})
			o.said(Accepted, 1, 61, 62)
		}, []Kind{LateAcceptance}},
		"a client is refused while it is being revoked": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}})
			o.saidInTime(12, 13, 9, 60)
		}, nil},
		"a client read its key while it was disabled, and again when it was not": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Ends: []int{1}}).Done(at(11), Outcome{Ended: []int{1}})
			o.saidInTime(15, 16, 12, 60)
			o.Begin("acme", at(20), Intent{Revives: []int{1}})
			o.Observe("acme", at(22), at(23), []Seen{{Version: 1, Accepted: true, Active: true, Until: at(25)}})
			o.saidInTime(26, 27, 22.5, 60)
			o.saidInTime(26, 27, 24, 60)
		}, []Kind{ClientRefused}},
		"the schedule makes an overlap too short for a client": {func(o *Oracle) {
			o.Foreign("acme", time.Minute)
			o.Observe("acme", at(10), at(11), []Seen{{Version: 2, Accepted: true, Active: true}, {Version: 1, Accepted: true, Until: at(12)}})
			o.saidInTime(62, 63, 9, 70)
		}, []Kind{ClientRefused}},
		"a client is told that there is no active version": {func(o *Oracle) { o.fetched(0, 2, 3, 0) }, []Kind{LostKey}},
		"a client is given either version during a rotation": {func(o *Oracle) {
			op := o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: 30 * time.Second, Adds: true})
			o.fetched(1, 10.5, 11, 0)
			o.fetched(2, 10.5, 11, 0)
			op.Done(at(12), Outcome{Added: 2, Active: 2, Until: map[int]time.Time{1: at(41)}})
			o.fetched(1, 11.5, 13, 0)
		}, nil},
		"a client is given a version that is pending": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Adds: true}).Done(at(12), Outcome{Added: 2})
			o.fetched(1, 13, 14, 0)
			o.fetched(2, 13, 14, 0)
			o.Begin("acme", at(20), Intent{Supersedes: 1, Overlap: time.Minute, Activates: 2}).Done(at(22), Outcome{Active: 2, Until: map[int]time.Time{1: at(81)}})
			o.fetched(2, 20, 21, 0)
			o.fetched(2, 23, 24, 0)
			o.fetched(1, 23, 24, 0)
		}, []Kind{Stale, Stale}},
		"a client is given the old version after a rotation of unknown outcome was seen": {func(o *Oracle) {
			o.Begin("acme", at(10), Intent{Supersedes: 1, Overlap: time.Minute, Adds: true}).Unknown()
			o.fetched(1, 28, 29, 0)
			o.fetched(2, 28, 29, 0)
			o.Observe("acme", at(30), at(31), []Seen{{Version: 2, Accepted: true, Active: true}, {Version: 1, Accepted: true, Until: at(75)}})
			o.fetched(2, 32, 33, 0)
			o.fetched(1, 32, 33, 0)
		}, []Kind{Stale}},
		"a client learns first of a version that the schedule made": {func(o *Oracle) {
			o.Foreign("acme", time.Minute)
			o.fetched(3, 10, 11, 0)
			o.fetched(2, 9, 10.5, 0) // asked before, and heard later
			o.fetched(3, 8, 9, 0)
			o.said(Accepted, 2, 11, 12)
			o.Observe("acme", at(9), at(12), []Seen{{Version: 2, Accepted: true, Active: true}, {Version: 1, Accepted: true, Until: at(50)}})
			o.fetched(3, 12, 13, 0)
			o.said(Accepted, 3, 13, 14)
			o.said(Refused, 3, 13, 14)
			o.fetched(2, 12, 13, 0)
		}, []Kind{FalseRefusal, Stale}},
	})
}

func TestOracleAfterARotation(t *testing.T) {
	t.Parallel()
	checkStories(t, func(o *Oracle) { o.rotate(2, 10, 12) }, map[string]story{
		"a superseded version is refused within its overlap": {func(o *Oracle) {
			o.said(Refused, 1, 39, 40.9)
		}, []Kind{FalseRefusal}},
		"its successor is refused": {func(o *Oracle) {
			o.said(Refused, 2, 12, 13)
		}, []Kind{FalseRefusal}},
		"around its deadline both answers are right": {func(o *Oracle) {
			o.said(Refused, 1, 40.9, 41)
			o.said(Accepted, 1, 40.9, 45)
		}, nil},
		"a superseded version is accepted after its overlap": {func(o *Oracle) {
			o.said(Accepted, 1, 42.5, 43)
		}, []Kind{LateAcceptance}},
		"late, but within the bound of the verifier": {func(o *Oracle) {
			o.saidWithin(Accepted, 1, 42.5, 43, 1)
		}, nil},
		"later than the bound of the verifier": {func(o *Oracle) {
			o.saidWithin(Accepted, 1, 43.5, 44, 1)
		}, []Kind{LateAcceptance}},
		"a verifier that may refuse a little early does": {func(o *Oracle) {
			o.Judge(Verification{Class: "test", Key: "acme", Version: 1, Sent: at(40), Answered: at(40.9), Verdict: Refused, Code: "RETIRED", Early: 200 * time.Millisecond})
		}, nil},
		"a revoked version is accepted": {func(o *Oracle) {
			o.revoke(1, 13, 14)
			o.said(Accepted, 1, 14.1, 15)
		}, []Kind{LateAcceptance}},
		"a revoked version is accepted while it is being revoked": {func(o *Oracle) {
			o.revoke(1, 13, 14)
			o.said(Accepted, 1, 13.9, 15)
			o.said(Refused, 1, 12.9, 13.1)
		}, nil},
		"a rotation answers a version that there was": {func(o *Oracle) {
			o.rotate(2, 20, 22)
		}, []Kind{LostRotation}},
		"a rotation that was answered is gone": {func(o *Oracle) {
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Accepted: true}})
		}, []Kind{LostKey, LostRotation}},
		"a revoked version reads as accepted": {func(o *Oracle) {
			o.revoke(1, 13, 14)
			o.Observe("acme", at(30), at(31), []Seen{{Version: 1, Accepted: true}, {Version: 2, Accepted: true}})
		}, []Kind{Revived}},
		"a rollback makes a version accepted for ever": {func(o *Oracle) {
			op := o.Begin("acme", at(20), Intent{Supersedes: 2, Overlap: 30 * time.Second, Activates: 1})
			op.Done(at(22), Outcome{Active: 1, Until: map[int]time.Time{2: at(51)}})
			o.said(Accepted, 1, 100, 101)
			o.said(Refused, 1, 100, 101)
			o.said(Accepted, 2, 52, 53)
		}, []Kind{FalseRefusal, LateAcceptance}},
		"an overlap is extended": {func(o *Oracle) {
			o.Begin("acme", at(20), Intent{Revives: []int{1}}).Done(at(22), Outcome{Until: map[int]time.Time{1: at(81)}})
			o.said(Refused, 1, 79, 80)
		}, []Kind{FalseRefusal}},
		"a version is rescued after its end, and may be refused until then": {func(o *Oracle) {
			o.Begin("acme", at(60), Intent{Revives: []int{1}}).Done(at(62), Outcome{Until: map[int]time.Time{1: at(121)}})
			o.said(Refused, 1, 39, 62)
			o.said(Accepted, 1, 61, 63)
			o.said(Refused, 1, 64, 65)
		}, []Kind{FalseRefusal}},
		"a version is accepted between its end and its rescue": {func(o *Oracle) {
			o.Begin("acme", at(60), Intent{Revives: []int{1}}).Done(at(62), Outcome{Until: map[int]time.Time{1: at(121)}})
			o.said(Accepted, 1, 50, 51)
		}, []Kind{LateAcceptance}},
		"a client that keeps to a ttl that is too long is refused after the overlap": {func(o *Oracle) {
			o.saidInTime(50, 51, 9, 60)
		}, []Kind{ClientRefused}},
		"a client that keeps to a shorter one is not judged any more": {func(o *Oracle) {
			o.saidInTime(50, 51, 9, 15)
		}, nil},
		"a client is refused what was revoked since it read it": {func(o *Oracle) {
			o.revoke(1, 13, 14)
			o.saidInTime(50, 51, 9, 60)
		}, nil},
		"a client is refused though the revocation was refused": {func(o *Oracle) {
			o.Begin("acme", at(13), Intent{Ends: []int{1}}).Refused()
			o.saidInTime(50, 51, 9, 60)
		}, []Kind{ClientRefused}},
		"a client is refused because another version was revoked": {func(o *Oracle) {
			o.revoke(2, 14, 15)
			o.saidInTime(50, 51, 9, 60)
		}, []Kind{ClientRefused}},
		"a client is given the old version after a rotation": {func(o *Oracle) {
			o.fetched(1, 12.5, 13, 0)
			o.fetched(2, 12.5, 13, 0)
		}, []Kind{Stale}},
		"a client is given the old version as late as may be": {func(o *Oracle) {
			o.fetched(1, 13.5, 14, 2)
			o.fetched(1, 14.5, 15, 2)
		}, []Kind{Stale}},
		"a client is given the newer version after a rollback": {func(o *Oracle) {
			o.Begin("acme", at(20), Intent{Supersedes: 2, Overlap: time.Minute, Activates: 1}).Done(at(22), Outcome{Active: 1, Until: map[int]time.Time{2: at(81)}})
			o.fetched(1, 23, 24, 0)
			o.fetched(2, 23, 24, 0)
		}, []Kind{Stale}},
	})
}

func checkStories(t *testing.T, before func(*Oracle), all map[string]story) {
	for name, test := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := history()
			before(o)
			test.happens(o)
			var got []Kind
			for _, v := range o.Summary().Violations {
				got = append(got, v.Kind)
			}
			if !slices.Equal(got, test.finds) {
				t.Errorf("found %v, want %v: %v", got, test.finds, o.Summary().Violations)
			}
		})
	}
}

func TestOracleCountsWhatItWasTold(t *testing.T) {
	t.Parallel()
	o := history()
	o.rotate(2, 10, 12)
	o.said(Accepted, 1, 20, 21)
	o.said(Refused, 1, 50, 51)
	o.said(Unavailable, 1, 50, 51)
	o.said(Failed, 1, 50, 51)
	o.saidWithin(Accepted, 1, 42.25, 44, 10)
	o.fetched(2, 50, 51, 0)
	for _, verdict := range []Verdict{Accepted, Unavailable, Failed} {
		o.Judge(Verification{Class: "calm", Key: "acme", Version: 1, Sent: at(20), Answered: at(41.2), Verdict: verdict, Calm: true, Fetched: at(9), Until: at(41.2)})
	}
	s := o.Summary()
	got := *s.Classes["test"]
	if got.Verifications != 5 || got.Accepted != 2 || got.Refused != 1 || got.Unavailable != 1 || got.Errors != 1 || got.Codes["RETIRED"] != 1 || got.Late != 1 || got.MaxLate != 250 {
		t.Errorf("counted %+v", got)
	}
	if got := *s.Classes["calm"]; got.Calm != 3 || got.CalmLost != 2 || s.Classes["test"].Calm != 0 {
		t.Errorf("counted %+v while no fault was on", got)
	}
	if s.InTime != 3 || s.Fetches != 1 {
		t.Errorf("counted %d uses in their time, %d fetches", s.InTime, s.Fetches)
	}
	if s.Rotations != 1 || s.Verifications() != 8 || s.Keys != 1 || s.Versions != 2 || len(s.Violations) != 0 {
		t.Errorf("summed up as %+v", s)
	}
}
