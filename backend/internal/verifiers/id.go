// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// ID names a verifier, or a source of use, under the caller that speaks for it. So no caller
// can speak for another one, whatever name it chooses.
type ID struct {
	// Caller is the entity, or else the token, that makes the request. It may contain a bar,
	// because the display name of a token may.
	Caller string
	// Name is what the caller calls the verifier or the source. It never contains a bar.
	Name string
}

// String returns the form in which an ID is stored: the caller, a bar and the name. The
// stored form of the empty ID is empty.
func (id ID) String() string {
	if id == (ID{}) {
		return ""
	}
	return id.Caller + "|" + id.Name
}

// ParseID returns the ID with this stored form. Text without a bar is a name without a
// caller.
func ParseID(text string) ID {
	bar := strings.LastIndexByte(text, '|')
	return ID{Caller: text[:max(0, bar)], Name: text[bar+1:]}
}

// MarshalText returns the stored form, so that an ID can be the key of a JSON object.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText reads what MarshalText returns.
func (id *ID) UnmarshalText(text []byte) error {
	*id = ParseID(string(text))
	return nil
}

// Run identifies one run of a verifier, from start to stop.
type Run struct {
	ID
	// Boot is a text that is new each time the verifier starts. It is empty if the verifier
	// does not send it.
	Boot string
}

// Labels returns a text for people for each of some runs: its name. If others have the same
// name, a short hash follows that tells callers apart, such as "eu~1f0a93c2". If these are
// runs with the same caller, the hash tells the runs apart.
func Labels(runs []Run) map[Run]string {
	names, ids := map[string]int{}, map[ID]int{}
	for _, s := range runs {
		names[s.Name]++
		ids[s.ID]++
	}
	labels := make(map[Run]string, len(runs))
	for _, s := range runs {
		switch {
		case names[s.Name] == 1:
			labels[s] = s.Name
		case ids[s.ID] == 1:
			labels[s] = s.ByCaller()
		default:
			labels[s] = s.ByStart()
		}
	}
	return labels
}

// ByCaller returns the label of a verifier whose name other callers use, too.
func (id ID) ByCaller() string { return id.Name + "~" + shortHash(id.Caller) }

// ByStart returns the label of a run if the same caller has others with this name.
func (s Run) ByStart() string { return s.Name + "~" + shortHash(s.ID.String()+"|"+s.Boot) }

// callerEntity begins the name of a caller that has an entity.
const callerEntity = "entity:"

// DisplayCaller returns the text by which people are shown a caller: its entity, or else a
// short hash of its token. The accessor of a token is never shown, because it gives power
// over the token.
func DisplayCaller(caller string) string {
	if strings.HasPrefix(caller, callerEntity) {
		return caller
	}
	kind, _, _ := strings.Cut(caller, ":")
	return kind + ":" + shortHash(caller)
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}

// LabelsOf returns the id of each verifier that people are shown.
func LabelsOf(all []Verifier) map[Run]string {
	runs := make([]Run, 0, len(all))
	for i := range all {
		runs = append(runs, all[i].Run)
	}
	return Labels(runs)
}
