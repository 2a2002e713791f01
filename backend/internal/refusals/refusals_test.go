// SPDX-License-Identifier: MPL-2.0

package refusals

import (
	"strconv"
	"testing"
	"time"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// TestRefusalsAreJoinedAndForgottenAfterADay checks that refusals of the same client are
// counted together. If a key has many clients, the last ones are kept.
func TestRefusalsAreJoinedAndForgottenAfterADay(t *testing.T) {
	t.Parallel()
	r := New(noon)
	for i := range 3 {
		r.Add(noon.Add(time.Duration(i)*time.Minute), "k", Refusal{Code: "RETIRED", Version: 1, Source: "eu", Count: 2, Last: noon.Add(time.Duration(i) * time.Minute), Scopes: []string{"a", "b", "c", "d", "e"}})
	}
	r.Add(noon.Add(3*time.Minute), "k", Refusal{Code: "RETIRED", Version: 1, Source: "eu", Count: 1, Last: noon}) // a late report
	all := r.Of("k", noon.Add(time.Hour))
	if len(all) != 1 || all[0].Count != 7 || !all[0].Last.Equal(noon.Add(2*time.Minute)) || !all[0].First.Equal(noon) {
		t.Errorf("it has %+v", all)
	}
	for i := range 2 * maxEach {
		r.Add(noon.Add(time.Hour), "k", Refusal{Code: "DISABLED", Source: strconv.Itoa(i), Count: 1, Last: noon.Add(time.Hour)})
	}
	if all := r.Of("k", noon.Add(time.Hour)); len(all) != maxEach || all[0].Code != "DISABLED" {
		t.Errorf("of many clients it has %+v", all)
	}
	if ids, more := r.Keys(noon.Add(25*time.Hour-1), 5); len(ids) != 1 || more != 0 {
		t.Errorf("a day later it has %v and %d more", ids, more)
	}
	if ids, more := r.Keys(noon.Add(25*time.Hour), 5); len(ids) != 0 || more != 0 || len(r.Of("k", noon.Add(25*time.Hour))) != 0 {
		t.Errorf("after a day it has %v and %d more", ids, more)
	}
}

// TestWhatHadToMakeRoomIsNotSaidToBeAll checks that with too many keys, the last refused
// ones are kept, and that the answer says since when it is complete.
func TestWhatHadToMakeRoomIsNotSaidToBeAll(t *testing.T) {
	t.Parallel()
	r := New(noon)
	at := func(i int) time.Time { return noon.Add(time.Duration(i) * time.Second) }
	for i := range maxKeys + 2 {
		r.Add(at(i), strconv.Itoa(i), Refusal{Count: 1, Last: at(i)})
	}
	ids, more := r.Keys(at(maxKeys+2), 3)
	if len(ids) != 3 || ids[0] != strconv.Itoa(maxKeys+1) || more != maxKeys-3 || !r.Since(at(maxKeys+2)).Equal(at(1)) {
		t.Errorf("it has %v and %d more since %s", ids, more, r.Since(at(maxKeys+2)))
	}
}

// TestTimesOfAWrongClockAreForgotten checks that refusals from while the wall clock was ahead are not
// remembered once it was set back, and that new ones are, also of the same client.
func TestTimesOfAWrongClockAreForgotten(t *testing.T) {
	t.Parallel()
	later := noon.Add(400 * 24 * time.Hour)
	for _, begun := range []time.Time{noon, later} {
		r := New(begun)
		for i := range maxKeys + 1 {
			r.Add(later, strconv.Itoa(i), Refusal{Source: "eu", Count: 3, Last: later})
		}
		if ids, more := r.Keys(noon, 5); len(ids)+more != 0 || len(r.Of("7", noon)) != 0 || r.Since(noon).After(noon) {
			t.Errorf("after the clock was set back it has %v and %d more since %s", ids, more, r.Since(noon))
		}
		r.Add(noon, "7", Refusal{Source: "eu", Count: 1, Last: noon})
		if all := r.Of("7", noon); len(all) != 1 || all[0].Count != 1 || !all[0].Last.Equal(noon) || !all[0].First.Equal(noon) {
			t.Errorf("a new refusal is %+v", all)
		}
		if ids, more := r.Keys(noon, 5); len(ids) != 1 || more != 0 {
			t.Errorf("with a new refusal it has %v and %d more", ids, more)
		}
	}
}

// TestAShortStepBackLosesNoCount checks that refusals are still counted together if the wall clock is
// set back a little, and that those of other clients are there again with their time.
func TestAShortStepBackLosesNoCount(t *testing.T) {
	t.Parallel()
	r := New(noon.Add(-time.Hour))
	for _, source := range []string{"eu", "us"} {
		r.Add(noon, "k", Refusal{Source: source, Count: 3, Last: noon})
	}
	back := noon.Add(-30 * time.Minute)
	r.Add(back, "k", Refusal{Source: "eu", Count: 1, Last: back})
	if all := r.Of("k", back); len(all) != 1 || all[0].Count != 4 || !all[0].Last.Equal(back) || all[0].First.After(back) {
		t.Errorf("while the clock is behind it has %+v", all)
	}
	if all := r.Of("k", noon); len(all) != 2 || all[0].Source != "us" || all[0].Count != 3 || all[1].Count != 4 {
		t.Errorf("once it is right again it has %+v", all)
	}
}
