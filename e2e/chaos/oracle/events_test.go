// SPDX-License-Identifier: MPL-2.0

package oracle

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestEvents(t *testing.T) {
	t.Parallel()
	created, retired := Told{"version.created", at(1)}, Told{"version.retired", at(2)}
	againAs := func(body string) func(*Events) {
		return func(e *Events) {
			e.Take("id", 1, created, []byte(`{"type":"version.created","data":{"version":1}}`), at(3))
			e.Take("id", 1, created, []byte(body), at(4))
		}
	}
	for name, test := range map[string]struct {
		takes   func(e *Events)
		history []Told
		finds   []Kind
	}{
		"all":                 {func(e *Events) { e.take(1, created); e.take(2, retired) }, []Told{created, retired}, nil},
		"again":               {func(e *Events) { e.take(1, created); e.take(1, created); e.take(2, retired) }, []Told{created, retired}, nil},
		"none":                {func(*Events) {}, []Told{created}, []Kind{LostEvent}},
		"last":                {func(e *Events) { e.take(1, created) }, []Told{created, retired}, []Kind{LostEvent}},
		"hole":                {func(e *Events) { e.take(1, created); e.take(3, retired) }, []Told{created, created, retired}, []Kind{WrongEvent, LostEvent}},
		"later":               {func(e *Events) { e.take(5001, created); e.take(9002, retired) }, []Told{created, retired}, nil},
		"back":                {func(e *Events) { e.take(9001, created); e.take(5002, retired) }, []Told{created, retired}, []Kind{WrongEvent}},
		"order":               {func(e *Events) { e.take(2, retired); e.take(1, created) }, []Told{created, retired}, []Kind{WrongEvent, WrongEvent, LostEvent}},
		"other":               {func(e *Events) { e.take(1, retired) }, []Told{created}, []Kind{LostEvent}},
		"time":                {func(e *Events) { e.take(1, Told{"version.created", at(1.5)}) }, []Told{created}, []Kind{LostEvent}},
		"extra":               {func(e *Events) { e.take(1, created); e.take(2, retired) }, []Told{created}, []Kind{WrongEvent}},
		"told otherwise":      {againAs(`{"type":"version.created","data":{"version":2}}`), []Told{created}, []Kind{WrongEvent}},
		"told as another":     {againAs(`{"type":"version.retired","data":{"version":1}}`), []Told{created}, []Kind{WrongEvent}},
		"the key has changed": {againAs(`{"type":"version.created","data":{"version":1,"accepted_until":"soon"}}`), []Told{created}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := &Events{}
			test.takes(e)
			var got []Kind
			for _, v := range append(e.Wrong(), e.Compare("id", test.history, e.Told("id"), at(9))...) {
				got = append(got, v.Kind)
			}
			if !slices.Equal(got, test.finds) {
				t.Errorf("found %v, want %v", got, test.finds)
			}
		})
	}
}

func TestTheEventsOfALife(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		told  []string
		finds bool
	}{
		"all":              {[]string{"key.created", "version.created", "version.activated", "version.created", "key.deleted"}, false},
		"none":             {nil, true},
		"no beginning":     {[]string{"version.created", "version.created", "key.deleted"}, true},
		"no end":           {[]string{"key.created", "version.created", "version.created"}, true},
		"a version lost":   {[]string{"key.created", "version.created", "key.deleted"}, true},
		"a version added":  {[]string{"key.created", "version.created", "version.created", "version.created", "key.deleted"}, true},
		"more after death": {[]string{"key.created", "version.created", "version.created", "key.deleted", "version.first_used"}, true},
	} {
		e := &Events{}
		for i, what := range test.told {
			e.take(i+1, Told{what, at(float64(i))})
		}
		if got := e.Life("id", 2, at(9)); (len(got) > 0) != test.finds {
			t.Errorf("%s: found %v", name, got)
		}
	}
}

func (e *Events) take(seq int, what Told) {
	body, _ := json.Marshal(what)
	e.Take("id", seq, what, body, at(9))
}

func TestAFullHistoryIsComparedWithTheEndOfWhatWasTold(t *testing.T) {
	t.Parallel()
	e := &Events{}
	var history []Told
	for i := range HistoryKept + 20 {
		what := Told{"version.created", at(float64(i))}
		e.take(i+1, what)
		history = append(history, what)
	}
	next := Told{"version.retired", at(999)}
	for name, test := range map[string]struct {
		history []Told
		told    int
		finds   bool
	}{
		"all":                      {history[20:], HistoryKept + 20, false},
		"one more is there":        {append(history[21:], next), HistoryKept + 20, true},
		"told since it was read":   {history[10 : HistoryKept+10], HistoryKept + 10, false},
		"two told since":           {history[:HistoryKept], HistoryKept - 2, false},
		"told, and not there":      {history[10 : HistoryKept+10], HistoryKept + 11, true},
		"another in the middle":    {append(append(slices.Clone(history[20:60]), next), history[61:]...), HistoryKept + 20, true},
		"one in the middle is new": {append(append(slices.Clone(history[21:60]), next), history[60:]...), HistoryKept + 20, true},
	} {
		if got := e.Compare("id", test.history, test.told, at(999)); (len(got) > 0) != test.finds {
			t.Errorf("%s: found %v", name, got)
		}
	}
	if events, repeated := e.Count(); events != HistoryKept+20 || repeated != 0 {
		t.Errorf("counted %d events, %d repetitions", events, repeated)
	}
}

func TestAShortHistoryIsComparedFromTheBeginning(t *testing.T) {
	t.Parallel()
	e := &Events{}
	a, b := Told{"key.created", at(1)}, Told{"version.created", at(2)}
	e.take(1, a)
	if got := e.Compare("id", []Told{a, b}, 1, at(9)); len(got) != 1 || got[0].Kind != LostEvent {
		t.Errorf("before it was told: found %v", got)
	}
	e.take(2, b)
	if got := e.Compare("id", []Told{a, b}, 1, at(9)); got != nil {
		t.Errorf("after it was told: found %v", got)
	}
	if got := e.Compare("id", []Told{a}, 1, at(9)); got != nil {
		t.Errorf("one that came since: found %v", got)
	}
	if got := e.Compare("id", []Told{b}, 1, at(9)); len(got) != 1 {
		t.Errorf("another beginning: found %v", got)
	}
}
