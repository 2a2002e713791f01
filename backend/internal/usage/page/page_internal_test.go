// SPDX-License-Identifier: MPL-2.0

package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	verdicts "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestASeriesIsOneString checks that a series is stored as one string, reads back
// unchanged, and takes as many bytes as size returns.
func TestASeriesIsOneString(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		counts := map[int64]uint64{}
		first := random.Int64N(600_000)
		for range random.IntN(200) {
			counts[first+random.Int64N(1+random.Int64N(9000))] = 1 + random.Uint64N(1+random.Uint64N(math.MaxUint64))
		}
		s := seriesOf(counts)
		data, err := json.Marshal(s)
		if err != nil || len(data) != s.size() || data[0] != '"' {
			t.Fatalf("%v is %s, %v; size says %d of %d", s, data, err, s.size(), len(data))
		}
		var read Series
		if err := json.Unmarshal(data, &read); err != nil || !slices.Equal(read, s) {
			t.Fatalf("%s reads %v, %v; it was %v", data, read, err, s)
		}
	}
}

// TestHoursAreCompact checks how much room the hours of a full week take, and two hours
// that are a year apart.
func TestHoursAreCompact(t *testing.T) {
	t.Parallel()
	full := map[int64]uint64{}
	for h := range int64(168) {
		full[490_000+h] = 350
	}
	if size := seriesOf(full).size(); size > 460 {
		t.Errorf("a full week takes %d bytes", size)
	}
	if size := seriesOf(map[int64]uint64{490_000: 1, 498_760: 1}).size(); size > 20 {
		t.Errorf("two hours, a year apart, take %d bytes", size)
	}
}

// TestAPageOfSchema1IsRead checks that a page of an older release keeps its hours, and gets
// totals. It is then stored with a schema that the older release refuses to read.
func TestAPageOfSchema1IsRead(t *testing.T) {
	t.Parallel()
	p, err := Decode([]byte(`{"schema":1,"serial":3,"keys":{"k":{"v":{
		"1":{"c|eu":{"c":12,"f":490000,"h":{"490003":5,"490000":7}},"c|us":{"c":1,"h":{"490003":1}},"c|none":null},
		"2":{"c|eu":{"c":2,"h":{"490004":2,"":9,"x":9,"-4":9}}}},"later":1}},"later":{"a":1}}`))
	must(t, err)
	p.Trim(Oldest{})
	data, err := Encode(p)
	if err != nil || !strings.Contains(string(data), `"schema":2`) || !strings.Contains(string(data), `"later":1`) || !strings.Contains(string(data), `"later":{"a":1}`) || strings.Contains(string(data), `490000":`) {
		t.Fatalf("it is stored as %s, %v", data, err)
	}
	if p, err = Decode(data); err != nil {
		t.Fatal(err)
	}
	k, err := p.Key("k")
	must(t, err)
	for what, c := range map[string]struct{ got, want Series }{
		"totals":  {k.Totals, Series{{490_000, 7}, {490_003, 6}, {490_004, 2}}},
		"1 in eu": {k.Versions[1]["c|eu"].Hours, Series{{490_000, 7}, {490_003, 5}}},
		"1 in us": {k.Versions[1]["c|us"].Hours, Series{{490_003, 1}}},
		"2 in eu": {k.Versions[2]["c|eu"].Hours, Series{{490_004, 2}}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
	if before, count := k.hours(490_004, nil); !slices.Equal(before, []uint64{7, 0, 0, 6}) || count != 2 {
		t.Errorf("before the last hour %v, in it %d", before, count)
	}
}

// FuzzMembers checks that members takes objects apart as encoding/json does, and does no
// harm with any other text.
func FuzzMembers(f *testing.F) {
	for _, object := range []string{
		`{}`, ` { "a" : 1 , "b":[ "}" , {"c":"\\"} ] ,"\u0061":"\"," , "":null, "é":-1e5 } `, `{"a":{"b":[]}`, `{"a":1,}`, `{,}`, `{"a"}`, `{"a":}`, `{"a":"x\"}`, `{} {}`, `[]`, `{"a":1]`, `{"a":[}}`,
	} {
		f.Add([]byte(object))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got := map[string]string{}
		err := members(data, func(name string, value []byte) error {
			got[name] = string(value)
			return nil
		})
		var want map[string]json.RawMessage
		if json.Unmarshal(data, &want) != nil || want == nil {
			return // the error is found when the members are decoded
		}
		if err != nil || len(got) != len(want) {
			t.Fatalf("%q has %q, %v", data, got, err)
		}
		for name, value := range want {
			if got[name] != string(value) {
				t.Errorf("%q of %q is %q, want %q", name, data, got[name], value)
			}
		}
	})
}

// FuzzPage decodes any text as a page. Either the page is damaged, or it can be changed and
// stored, and reads back unchanged.
func FuzzPage(f *testing.F) {
	for _, page := range []string{
		`{"schema":2,"serial":7,"keys":{"k":{"v":{"1":{"c|eu":{"c":12,"r":1,"e":1,"l":1767574200000,"f":490992,"h":"8Psdx+bTBQ=="}}},"t":"8Psdx+bTBQ==","x":3,"later":[1]}},"later":2}`,
		`{"schema":2,"keys":{"k":{"v":{"1":{"c|eu":{"c":12,"l":9223372036854775807}},"2":{"c|eu":{"c":1,"n":"AQEBAAAB"}}},"o":491000}}}`,
		`{"schema":2,"keys":{"k":{"t":"8Psdx+bTBQ==","s":490900}},"at":1767570000,"gaps":[[490950,490960],[490999,9000000000000000000]]}`,
		`{"schema":1,"keys":{"k":{"v":{"1":{"c|eu":{"c":12,"h":{"490992":12,"0":3}},"other":null},"2":null}},"gone":null}}`,
		`{"schema":2,"keys":{"k":{"v":{"1":{"c|eu":{"h":"AAAAAA=="}}}}}}`, `{"schema":2,"keys":{"k":{"t":"gICAgICAgICAgAE="}}}`,
		`{"schema":2,"keys":{"k":{"v":{"1":{"c|eu":{"r":9,"o":{"RETIRED":[4,1767574200000],"LATER":[5,18446744073709551615],"EXPIRED":[0,1]}}}}}}}`,
		`{"schema":3}`, `{"schema":2,"keys":[]}`, `{}`, `null`, ``, `{"schema":2,"keys":{"k":{"v":{"x":{}}}}}`,
	} {
		f.Add([]byte(page))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := Decode(data)
		if err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("it is refused with %v", err)
			}
			return
		}
		now := Oldest{Hours: 490_900, totals: 490_300}
		p.AddGap(time.Unix(491_000*3600, 0), time.Unix(491_000*3600, 0))
		p.each(func(id string, _ *Key) bool {
			p.Add(id, Delta{7: {"c|us": Addition{Tally: Tally{Count: 3, Hours: Series{{491_000, 3}}}}}}, now)
			k := p.keys[id].key
			if before, _ := k.hours(491_001, p.gaps); len(before) > KeepTotals || k.Totals.From(491_000)[0].count < 3 {
				t.Errorf("%d hours are judged, totals are %v", len(before), k.Totals)
			}
			return true
		})
		stored, err := Encode(p)
		if err != nil {
			t.Fatalf("it cannot be stored: %v", err)
		}
		again, err := Decode(stored)
		if err != nil {
			t.Fatalf("stored as %s it is damaged", stored)
		}
		again.each(func(string, *Key) bool { return true })
		twice, err := Encode(again)
		if err != nil || string(twice) != string(stored) {
			t.Errorf("%s\nis stored anew as\n%s, %v", stored, twice, err)
		}
	})
}

// fullWeek returns a page of keys that were used from two sources in each hour of four
// weeks, of which the last one is kept by source.
func fullWeek(keys int) *Page {
	p := New()
	var week Series
	for h := range int64(KeepTotals) {
		week.Add(490_000+h, 350+uint64(h), lastSlot)
	}
	for i := range keys {
		add := Addition{Tally: Tally{Count: 1000, Hours: week}, LastUsed: time.UnixMilli(1_767_574_200_000)}
		p.Add(fmt.Sprintf("key%09d", i), Delta{1: {"entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|eu": add, "entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|us": add}},
			Oldest{Hours: 490_000 + KeepTotals - 168})
	}
	return p
}

// TestAReadDecodesOneKey checks that a read of one key does not decode the whole page,
// which takes many times as long.
func TestAReadDecodesOneKey(t *testing.T) { //nolint:paralleltest // it compares times
	const keys = 80
	data, err := Encode(fullWeek(keys))
	must(t, err)
	timed := func(f func(*Page)) time.Duration {
		best := time.Duration(math.MaxInt64)
		for range 20 {
			began := time.Now()
			p, err := Decode(data)
			must(t, err)
			f(p)
			best = min(best, time.Since(began))
		}
		return best
	}
	one := timed(func(p *Page) {
		if k, err := p.Key("key000000007"); err != nil || len(k.Totals) != KeepTotals {
			t.Fatalf("%v, %v", k, err)
		}
	})
	all := timed(func(p *Page) { p.each(func(string, *Key) bool { return false }) })
	t.Logf("of a page of %d KiB with %d keys one takes %s, all %s", len(data)>>10, keys, one, all)
	if all < 10*one {
		t.Errorf("one key takes %s, all %s", one, all)
	}
}

func TestGaps(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		add  gaps
		want string
	}{
		{"apart", gaps{{20, 22}, {10, 12}}, "[[10 12] [20 22]]"},
		{"beside each other", gaps{{10, 12}, {13, 14}}, "[[10 14]]"},
		{"over several", gaps{{10, 11}, {14, 15}, {20, 20}, {11, 16}}, "[[10 16] [20 20]]"},
		{"within", gaps{{10, 20}, {12, 13}}, "[[10 20]]"},
	} {
		var g gaps
		for _, one := range c.add {
			g = g.add(one)
		}
		if got := fmt.Sprint(g); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
	var many gaps
	for i := range int64(100) {
		many = many.add(gap{10 * i, 10*i + 1})
	}
	if len(many) != maxGaps || many[0] != (gap{0, 10*(100-maxGaps) + 1}) {
		t.Errorf("%d gaps, the first of them %v", len(many), many[0])
	}
	if got := fmt.Sprint(gaps{{1, 5}, {8, 9}, {12, 20}}.within(4, 15)); got != "[[4 5] [8 9] [12 15]]" {
		t.Errorf("within 4 to 15: %s", got)
	}
}

// TestRefusalsStayFew checks that refusals are stored under few codes, whatever codes
// verifiers report, and take no more room than size returns.
func TestRefusalsStayFew(t *testing.T) {
	t.Parallel()
	var r Refusals
	for i := range 1000 {
		r.Add(Code(fmt.Sprint("MADE_UP_", i)), math.MaxUint64/1000, math.MaxInt64)
		for _, code := range verdicts.Codes() {
			r.Add(code, math.MaxUint64/3000, math.MaxInt64)
		}
	}
	stored, err := json.Marshal(r)
	if err != nil || len(r) != 8 || len(stored) > r.size() || r.size() > 500 {
		t.Errorf("%d codes take %d bytes, expected are %d, %v", len(r), len(stored), r.size(), err)
	}
	var again Refusals
	if err := json.Unmarshal(stored, &again); err != nil || !maps.Equal(again.ByCode(), r.ByCode()) {
		t.Errorf("%v is read as %v, %v", r, again, err)
	}
}
