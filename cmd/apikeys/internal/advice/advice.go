// SPDX-License-Identifier: MPL-2.0

// Package advice finds out what needs attention, and why a client is refused. Each answer
// has the command that helps. The commands doctor and why print the answers, and the page
// of apikeys ui shows them.
//
// It only reads, and knows nothing about terminals and pages. Examine does the daily check,
// and Explain looks at one key.
package advice

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// Advice says what is wrong, and has the command that helps.
type Advice struct {
	Text    string `json:"text"`
	Command string `json:"command,omitempty"`
}

// Advisor examines one mount.
type Advisor struct {
	Engine *engine.Client
	// Commands writes the commands in the advice.
	Commands Commands
	// Now returns the time.
	Now func() time.Time
	// Done is called with the number of Checkups that are done. It may be nil.
	Done func(n int)
	// Urgent is called with everything urgent that was found so far, after each of the
	// checks that can find such things. The checks after them may read every key, which
	// takes a while. It may be nil.
	Urgent func(found []Finding)
	// Keys is called with each page of keys if Examine reads all keys of the mount, so that
	// they are read only once. It must not keep a page. It may be nil.
	Keys func(page []engine.Key)
	// Rollovers is called with each rollover that is under way. It may be nil.
	Rollovers func(name string, r *engine.Rollover)

	// since is the time since which the last part of the report is complete. It is zero if
	// it always is.
	since time.Time
	// instead is a command that finds out what the last part of the report could not. It may be
	// empty.
	instead string
	// ending is the field Ending of the report.
	ending []Finding
	// unread is the field Unread of the report.
	unread int
	// imported is the number of clients of each role that still have their imported key, as far as
	// the keys were read.
	imported map[string]int
	// aged is the number of keys of each role that are older than advisedPeriod.
	aged map[string]int
}

// age returns how long ago t was, as text.
func (a *Advisor) age(t time.Time) string { return console.Span(a.Now().Sub(t)) }
