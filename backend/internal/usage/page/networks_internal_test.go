// SPDX-License-Identifier: MPL-2.0

package page

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func net4(n int) record.Network {
	return record.NetworkOf(netip.AddrFrom4([4]byte{10, byte(n >> 8), byte(n), 1}))
}

func TestNetworksAreOneString(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(2, 2))
	for range 2000 {
		var n Networks
		start := time.Unix(random.Int64N(2_000_000_000), 0)
		for range random.IntN(12) {
			of := record.Network(0)
			switch random.IntN(4) {
			case 0, 1:
				of = net4(random.IntN(4))
			case 2:
				of = record.NetworkOf(netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 0, byte(random.IntN(4))}))
			}
			n.Add(of, start.Add(time.Duration(random.Int64N(int64(400*24*time.Hour)))))
		}
		data, err := json.Marshal(n)
		if err != nil || n.size() < len(data) && len(n) > 0 {
			t.Fatalf("%v is %s, %v; size says %d", n, data, err, n.size())
		}
		var read Networks
		if err := json.Unmarshal(data, &read); err != nil || !slices.Equal(read, n) {
			t.Fatalf("%s reads %v, %v; it was %v", data, read, err, n)
		}
	}
	for _, data := range []string{`{}`, `"?"`, `"AQ"`, `"AQEB"`, `"AQMAAA"`, `5`} {
		var n Networks
		if err := json.Unmarshal([]byte(data), &n); err == nil && len(n) > 0 {
			t.Errorf("%s reads %v", data, n)
		}
	}
}

// TestNetworksThatAreDroppedAreUnknown checks the bounds for a source, a key and the time, and
// that nothing counts as complete where a network is missing.
func TestNetworksThatAreDroppedAreUnknown(t *testing.T) {
	t.Parallel()
	start := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	hour := func(n int) time.Time { return start.Add(time.Duration(n) * time.Hour) }
	use := func(p *Page, version int, source string, network, at int) {
		var n Networks
		n.Add(net4(network), hour(at))
		p.Add("k", Delta{version: {source: {Tally: Tally{Count: 1, Networks: n}, LastUsed: hour(at)}}}, OldestAt(hour(at), 168*time.Hour))
	}
	of := func(p *Page, version int, source string) Networks {
		k, err := p.Key("k")
		must(t, err)
		return k.Versions[version][source].AllNetworks()
	}
	p := New()
	for i := range 9 {
		use(p, 1, "eu", i, i)
	}
	eu := of(p, 1, "eu")
	if got := eu.Clients(); len(got) != maxNetworks || got[0].Network != net4(8) || got[7].Network != net4(1) || !got[0].Last.Equal(hour(8)) {
		t.Errorf("of 9 networks, there are %v", got)
	}
	if eu.CompleteSince(start) || !eu.CompleteSince(hour(1)) {
		t.Errorf("the first network is missing, not a later one: %v", eu)
	}
	for i := range 80 {
		use(p, 2, fmt.Sprint("source", i%20), 100+i, 10)
	}
	all := 0
	k, _ := p.Key("k")
	for _, sources := range k.Versions {
		for _, s := range sources {
			all += s.Networks.known()
		}
	}
	if all != maxKeyNetworks || len(of(p, 1, "eu").Clients()) != 0 {
		t.Errorf("a key has %d networks, those of its old version are %v", all, of(p, 1, "eu").Clients())
	}

	for _, overlap := range []bool{false, true} {
		p := New()
		use(p, 1, "eu", 1, 0)
		if overlap {
			p.KeepNetworks("k", hour(1000))
		}
		stored, err := Encode(p)
		must(t, err)
		if p, err = Decode(stored); err != nil {
			t.Fatal(err)
		}
		use(p, 2, "eu", 2, 400)
		if got := len(of(p, 1, "eu").Clients()); got != map[bool]int{true: 1}[overlap] {
			t.Errorf("after usage_retention, overlap %t, there are %d networks", overlap, got)
		}
		use(p, 2, "eu", 2, 1001)
		if got := of(p, 1, "eu"); len(got.Clients()) != 0 || !got.CompleteSince(hour(1)) {
			t.Errorf("after the overlap there is %v", got)
		}
	}
}

// TestNetworksOfOlderPluginsAreUnknown checks uses that a plugin without networks has counted.
func TestNetworksOfOlderPluginsAreUnknown(t *testing.T) {
	t.Parallel()
	p, err := Decode([]byte(`{"schema":2,"serial":7,"keys":{"k":{"v":{"1":{"c|eu":{"c":12,"l":1767574200000,"f":490992,"h":"8PsdDA=="}}}}}}`))
	must(t, err)
	last := time.UnixMilli(1767574200000)
	var n Networks
	n.Add(net4(1), last.Add(time.Hour))
	p.Add("k", Delta{1: {"c|eu": {Tally: Tally{Count: 1, Networks: n}, LastUsed: last.Add(time.Hour)}}}, Oldest{})
	k, _ := p.Key("k")
	if got := k.Versions[1]["c|eu"].AllNetworks(); len(got.Clients()) != 1 || got.CompleteSince(last) || !got.CompleteSince(last.Add(time.Minute)) {
		t.Errorf("the networks are %v", got)
	}
}
