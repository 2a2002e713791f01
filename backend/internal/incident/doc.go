// SPDX-License-Identifier: MPL-2.0

// Package incident keeps what is known of leaked keys: which are affected, what was
// decided, how far that is, and what must still become true.
//
// An Incident is a value: what is stored of one, with the rules for it. Checklist judges it.
// Records has all incidents of a mount, and is the only one that writes them, each under a lock of
// its own.
//
// A Register does the work: it ends the leaked versions, key by key (Keeper.EndLeaked). A key
// remembers the incident in the commit that changes it, so that a crash leaves each key done once.
//
// What the checklist says is never what the incident has done, but how its keys stand now, whoever
// has changed them: progressOf (counts.go) judges one key. Each commit of a key that has the UID of an
// incident corrects the sum in memory. After a start, Count reads the keys once.
//
// Begin with incident.go, then counts.go and register.go.
package incident
