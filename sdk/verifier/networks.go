// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"math/bits"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// The values of SyncAnswer.ClientNetworks. Older engines send none, and are told no networks.
const (
	networksMasked = "masked"
	networksOff    = "off"
)

// maxNetworks bounds the networks of one version and source in a report. The engine keeps as
// many. All further ones are unknown.
const maxNetworks = 8

// seenNetworks remembers which versions were used from which networks since the last report.
// Only the first such use takes a lock, to add the network to that report. It forgets a few
// early, if many share a group: these are added again, which changes nothing.
type seenNetworks struct {
	// turn grows with each report, after which every network is new.
	turn atomic.Uint64
	// all has a hash of a version and a network above turnBits of the turn.
	all []atomic.Uint64
}

const (
	turnBits = 8
	// networkBits are the bits of a hash.
	networkBits = 1<<20 - 1
)

// hash returns a short hash of a network, which is another one after the next report. Most keys are
// used from one network: then a shortcut has its hash, and nothing else is looked at.
func (s *seenNetworks) hash(of record.Network) int64 {
	return int64((uint64(of)*0x9E3779B97F4A7C15 ^ s.turn.Load()*0xD6E8FEB86659FD93) >> 44)
}

// newSeenNetworks has room for the clients of this many keys.
func newSeenNetworks(keys int) *seenNetworks {
	return &seenNetworks{all: make([]atomic.Uint64, (keys/group+1)*group)}
}

// find returns the group in which a version and a network are recorded, and the value that says so.
func (s *seenNetworks) find(version *record.Version, of record.Network) (some []atomic.Uint64, value uint64) {
	// The address of a version is enough: if another one gets it within a turn, the next turn
	// notes the network.
	h := (uint64(uintptr(unsafe.Pointer(version))) ^ bits.RotateLeft64(uint64(of)*0x9E3779B97F4A7C15, 32)) * 0xD6E8FEB86659FD93 //nolint:gosec // only its bits matter
	h ^= h >> 32
	first, _ := bits.Mul64(h*0x9E3779B97F4A7C15, uint64(len(s.all)/group))
	return s.all[first*group:][:group], h<<turnBits | s.turn.Load()%(1<<turnBits)
}

// has reports whether a version was seen with a network since the last report.
func (s *seenNetworks) has(version *record.Version, of record.Network) bool {
	some, value := s.find(version, of)
	for i := range some {
		if some[i].Load() == value {
			return true
		}
	}
	return false
}

// add makes has return true until the next turn.
func (s *seenNetworks) add(version *record.Version, of record.Network) {
	some, value := s.find(version, of)
	place := value >> turnBits % group
	for i := range some {
		if (some[i].Load()^value)%(1<<turnBits) != 0 { // from an earlier turn
			place = uint64(i)
			break
		}
	}
	some[place].Store(value)
}

// networkOf returns the network of a client's address. It is unknown if the engine does not want to
// know it.
func (f *feedState) networkOf(addr netip.Addr) record.Network {
	if f.clientNetworks == networksOff {
		return 0
	}
	return record.NetworkOf(addr)
}

// addNetwork adds a network to the next report, unless it is there. The uses that shortcuts have
// counted for this version will be in the same report.
func (u *usage) addNetwork(key *record.Record, version *record.Version, of record.Network) {
	seen := u.v.shortcuts.networks
	if seen.has(version, of) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	seen.add(version, of)
	u.put(useKey{key: key.KeyID, version: version.Number}, use{last: u.v.now()}, of)
}

// networkList has the networks of the uses of one version from one source: the accepted ones, or those
// refused with one code. A zero one stands for all that are unknown.
type networkList []record.Network

func (l *networkList) add(of record.Network) {
	if slices.Contains(*l, of) {
		return
	}
	if of != 0 && len(*l) >= maxNetworks {
		l.add(0)
		return
	}
	*l = append(*l, of)
}

// report returns what an entry says of the networks, if the engine wants to know them.
func (l networkList) report(wanted, complete bool) (known string, all bool) {
	if !wanted {
		return "", false
	}
	var names []string
	for _, of := range l {
		if of != 0 {
			names = append(names, of.String())
		}
	}
	return strings.Join(names, ","), complete && len(names) == len(l)
}
