// SPDX-License-Identifier: MPL-2.0

package page

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// maxNetworks bounds the networks of one version and source, and maxKeyNetworks those of
	// a key, for accepted and for refused uses each. Those that were used longest ago make room.
	maxNetworks    = 8
	maxKeyNetworks = 64
	// lastMinute is the highest minute that a page can have.
	lastMinute = lastSlot >> 3
)

// Networks are the client networks from which a version was accepted, or refused, at one source, in no
// order. All that are not known, because a use had no address or because a network had to make
// room, are one entry with the zero Network and their last use.
type Networks []network

type network struct {
	of record.Network
	// first is the hour of the first use, and last the minute of the last one, since 1970.
	first, last int64
}

// Client is a client network, with the hour in which it was first seen and the minute in which
// it was last seen.
type Client struct {
	Network     record.Network
	First, Last time.Time
}

// Add adds a use from a network, which is zero if it is unknown.
func (n *Networks) Add(of record.Network, at time.Time) {
	n.put(network{of, HourOf(at), at.Unix() / 60})
}

func (n *Networks) put(one network) {
	one.last = min(max(0, one.last), lastMinute)
	one.first = min(max(0, one.first), one.last/60)
	if len(*n) == 1 && (*n)[0] == (network{}) {
		*n = nil
	}
	for i := range *n {
		if old := &(*n)[i]; old.of == one.of {
			old.first, old.last = min(old.first, one.first), max(old.last, one.last)
			return
		}
	}
	*n = append(*n, one)
	if n.known() > maxNetworks {
		n.forget(n.oldest())
	}
}

// known returns how many networks are known.
func (n *Networks) known() int {
	if slices.ContainsFunc(*n, func(one network) bool { return one.of == 0 }) {
		return len(*n) - 1
	}
	return len(*n)
}

// oldest returns the index of the known network that was used longest ago, or -1.
func (n *Networks) oldest() int {
	oldest := -1
	for i, one := range *n {
		if one.of != 0 && (oldest < 0 || one.last < (*n)[oldest].last) {
			oldest = i
		}
	}
	return oldest
}

// forget makes the i-th network an unknown one.
func (n *Networks) forget(i int) {
	one := (*n)[i]
	*n = slices.Delete(*n, i, i+1)
	one.of = 0
	n.put(one)
}

// dropBefore makes the networks that were last used before a minute unknown. Those for which moved
// returns true are dropped: they are still known, with another version. It reports whether there were any.
func (n *Networks) dropBefore(minute int64, moved func(network) bool) (dropped bool) {
	for i := n.oldest(); i >= 0 && (*n)[i].last < minute; i = n.oldest() {
		dropped = true
		if !moved((*n)[i]) {
			n.forget(i)
		} else if *n = slices.Delete(*n, i, i+1); len(*n) == 0 {
			*n = Networks{{}} // none is left, and none is unknown
		}
	}
	return dropped
}

func (n *Networks) addAll(more Networks) {
	for _, one := range more {
		n.put(one)
	}
}

// Plus returns the networks of n and more together. It changes neither.
func (n Networks) Plus(more Networks) Networks {
	if len(more) == 0 {
		return n
	}
	sum := slices.Clone(n)
	sum.addAll(more)
	return sum
}

// Clients returns the known networks, the one that was used last first.
func (n Networks) Clients() []Client {
	var clients []Client
	for _, one := range n {
		if one.of != 0 {
			clients = append(clients, Client{one.of, time.Unix(one.first*3600, 0).UTC(), time.Unix(one.last*60, 0).UTC()})
		}
	}
	slices.SortFunc(clients, func(a, b Client) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Network, b.Network)) })
	return clients
}

// Unknown returns when the last use came from a network that is not known, zero if none did.
func (n Networks) Unknown() time.Time {
	for _, one := range n {
		if one.of == 0 && one.last > 0 {
			return time.Unix(one.last*60, 0).UTC()
		}
	}
	return time.Time{}
}

// CompleteSince reports whether the network of every use after at is known.
func (n Networks) CompleteSince(at time.Time) bool {
	return n.Unknown().Before(at.Truncate(time.Minute))
}

// least returns the first minute in which one of the networks was last used.
func (n Networks) least() int64 {
	return slices.MinFunc(n, func(a, b network) int { return cmp.Compare(a.last, b.last) }).last
}

// MarshalJSON returns a string of uvarints in base64: the first minute of all, and for each
// network the minutes from there to its last use, with its kind in the lowest two bits, the
// hours from its first to its last use, and the bytes of its address.
func (n Networks) MarshalJSON() ([]byte, error) {
	packed := make([]byte, 0, 8+16*len(n))
	if len(n) > 0 {
		least := n.least()
		packed = binary.AppendUvarint(packed, uint64(least)) //nolint:gosec // put leaves no negative times
		for _, one := range n {
			kind, address := packedNetwork(one.of)
			packed = binary.AppendUvarint(packed, uint64(one.last-least)<<2|kind) //nolint:gosec // the same
			packed = binary.AppendUvarint(packed, uint64(one.last/60-one.first))  //nolint:gosec // the same
			packed = append(packed, address...)
		}
	}
	data := append(make([]byte, 0, n.size()), '"')
	return append(base64.RawStdEncoding.AppendEncode(data, packed), '"'), nil
}

// packedNetwork returns how many bytes of 3 an address has, and these.
func packedNetwork(of record.Network) (kind uint64, address []byte) {
	if of == 0 {
		return 0, nil
	}
	b := binary.BigEndian.AppendUint64(nil, uint64(of))
	if of.Is6() {
		return 2, b[2:]
	}
	return 1, b[5:]
}

// UnmarshalJSON reads what MarshalJSON returns.
func (n *Networks) UnmarshalJSON(data []byte) error {
	*n = nil
	if string(data) == "null" {
		return nil
	}
	if len(data) < 2 || data[0] != '"' || data[len(data)-1] != '"' {
		return ErrDamaged
	}
	packed, err := base64.RawStdEncoding.AppendDecode(nil, data[1:len(data)-1])
	if err != nil {
		return ErrDamaged
	}
	ok := true
	next := func() int64 {
		v, length := binary.Uvarint(packed)
		if length <= 0 || v > lastSlot {
			ok, packed = false, nil
			return 0
		}
		packed = packed[length:]
		return int64(v)
	}
	var least int64
	if len(packed) > 0 {
		least = next()
	}
	for ok && len(packed) > 0 {
		last, hours := next(), next()
		kind := int(last & 3)
		if !ok || kind == 3 || len(packed) < 3*kind {
			return ErrDamaged
		}
		one := network{last: least + last>>2}
		one.first = one.last/60 - hours
		if kind > 0 {
			var b [8]byte
			copy(b[8-3*kind:], packed[:3*kind])
			one.of = record.Network(binary.BigEndian.Uint64(b[:])) | 1<<(47+kind)
			packed = packed[3*kind:]
		}
		n.put(one)
	}
	if !ok {
		return ErrDamaged
	}
	return nil
}

// size returns how many bytes the networks take in the record of a source.
func (n Networks) size() int {
	if len(n) == 0 {
		return 0
	}
	least := n.least()
	packed := uvarint(uint64(least)) //nolint:gosec // put leaves no negative times
	for _, one := range n {
		_, address := packedNetwork(one.of)
		packed += uvarint(uint64(one.last-least)<<2) + uvarint(uint64(one.last/60-one.first)) + len(address) //nolint:gosec // the same
	}
	return base64.RawStdEncoding.EncodedLen(packed) + len(`,"n":""`)
}

// AllNetworks returns the networks of all accepted uses of the source. An older plugin stored
// none: then they are unknown until the last use.
func (s *Source) AllNetworks() Networks { return s.orUnknown(s.Networks, s.Count) }

// AllRefusedFrom is AllNetworks for the refused uses.
func (s *Source) AllRefusedFrom() Networks { return s.orUnknown(s.RefusedFrom, s.Refused) }

func (s *Source) orUnknown(n Networks, uses uint64) Networks {
	if uses > 0 && len(n) == 0 {
		return Networks(nil).Plus(Networks{{last: s.LastUsed / 60_000}})
	}
	return n
}

// KeepNetworks keeps the networks of a key until a time, whatever usage_retention is: the end of
// the overlap of its former versions.
func (p *Page) KeepNetworks(id string, until time.Time) {
	k, _ := p.Key(id)
	if k == nil {
		return
	}
	hour := int64(0)
	if !until.IsZero() {
		hour = HourOf(until)
	}
	if k.Overlap != hour {
		k.Overlap = hour
		p.keys[id] = &entry{key: k}
	}
}

// usedSince reports whether the key was used from a network later, with any version.
func (k *Key) usedSince(one network) bool {
	for _, sources := range k.Versions {
		for _, s := range sources {
			if slices.ContainsFunc(s.Networks, func(o network) bool { return o.of == one.of && o.last > one.last }) {
				return true
			}
		}
	}
	return false
}

// dropNetworks drops the networks that were last used before o, unless the key is in an
// overlap, and those beyond maxKeyNetworks. It reports whether there were any.
func (k *Key) dropNetworks(o Oldest) bool {
	accepted := k.dropNetworksOf(o, func(s *Source) *Networks { return &s.Networks }, k.usedSince)
	return k.dropNetworksOf(o, func(s *Source) *Networks { return &s.RefusedFrom }, func(network) bool { return false }) || accepted
}

// dropNetworksOf is dropNetworks for one list of each source. See dropBefore for moved.
func (k *Key) dropNetworksOf(o Oldest, list func(*Source) *Networks, moved func(network) bool) (dropped bool) {
	total := 0
	for _, sources := range k.Versions {
		for _, s := range sources {
			if o.now > k.Overlap && list(s).dropBefore(o.Hours*60, moved) {
				dropped = true
			}
			total += list(s).known()
		}
	}
	for ; total > maxKeyNetworks; total-- {
		var from *Networks
		for _, sources := range k.Versions {
			for _, s := range sources {
				n := list(s)
				if i := n.oldest(); i >= 0 && (from == nil || (*n)[i].last < (*from)[from.oldest()].last) {
					from = n
				}
			}
		}
		if from == nil {
			break
		}
		from.forget(from.oldest())
		dropped = true
	}
	return dropped
}
