// SPDX-License-Identifier: MPL-2.0

package response

import (
	"encoding/json"
	"testing"
	"time"
)

func TestTagsDecideWhatIsSent(t *testing.T) {
	type item struct {
		N  int       `json:"n" sent:"always"`
		At time.Time `json:"at"`
	}
	type Embedded struct {
		Count *bool `json:"flag"`
	}
	type all struct {
		Count  int               `json:"count" sent:"with id"`
		ID     string            `json:"id,omitempty"`
		Names  []string          `json:"names" sent:"always"`
		Pairs  map[string]string `json:"pairs" sent:"with id"`
		Items  []item            `json:"items"`
		ByName map[string]item   `json:"by_name"`
		Local  bool              `json:"-"`
		Embedded
	}
	berlin := time.FixedZone("", 3600)
	for want, value := range map[string]all{
		`{"names":[]}`: {Local: true},
		`{"count":0,"id":"a","names":[],"pairs":{}}`:                 {ID: "a"},
		`{"count":2,"flag":false,"items":[],"names":["x"]}`:          {Count: 2, Names: []string{"x"}, Items: []item{}, Embedded: Embedded{new(false)}},
		`{"by_name":{"b":{"n":0}},"names":[]}`:                       {ByName: map[string]item{"b": {At: time.Time{}.In(berlin)}}},
		`{"items":[{"at":"2026-01-05T03:04:05Z","n":1}],"names":[]}`: {Items: []item{{1, time.Date(2026, 1, 5, 4, 4, 5, 999e6, berlin)}}},
	} {
		if got, err := json.Marshal(Data(&value)); err != nil || string(got) != want {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
}
