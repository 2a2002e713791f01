// SPDX-License-Identifier: MPL-2.0

package anomaly

const (
	// These are the most bytes that one entry takes with the tables around it, as
	// TestMemoryIsBounded measures them, rounded up.
	wrongBytes = 200
	endedBytes = 250
	toldBytes  = 250
	slotBytes  = 80
)

// Forget drops what is known of a deleted key.
func (d *Detector) Forget(keyID string) {
	s := d.lock(keyID)
	defer s.mu.Unlock()
	s.wrong.Remove(keyID)
	s.ended.Remove(keyID)
	s.coolDowns.Remove(keyID)
}

// Memory has the size of what a Detector holds.
type Memory struct {
	// These are the numbers of keys with wrong secrets, with uses of ended versions, and with
	// findings about their networks or rate.
	WrongKeys, EndedKeys, ToldKeys int
	// Bytes is an upper estimate.
	Bytes int
}

// MaxBytes is the size of a full Detector, about 130 MB: 100,000 keys of each kind, and 8
// sources of ended versions for each key, all at once.
const MaxBytes = maxKeys * (wrongBytes + endedBytes + toldBytes + maxSlots*slotBytes)

// Memory returns the size of what the detector holds now.
func (d *Detector) Memory() Memory {
	var m Memory
	slots := 0
	for i := range d.shards {
		s := &d.shards[i]
		s.mu.Lock()
		m.WrongKeys += s.wrong.Len()
		m.EndedKeys += s.ended.Len()
		m.ToldKeys += s.coolDowns.Len()
		slots += s.slots
		s.mu.Unlock()
	}
	m.Bytes = m.WrongKeys*wrongBytes + m.EndedKeys*endedBytes + m.ToldKeys*toldBytes + slots*slotBytes
	return m
}
