// SPDX-License-Identifier: MPL-2.0

// Package evidence keeps a line for each version that has ended: of which key it was, who made
// it and when, and who ended it, when and why. Lines are for auditors. They stay after the
// version was pruned and the key was deleted.
//
// # How a line comes about
//
// Before a commit that ends a version, [Log.KeepEnded] adds a line to an entry beside the key.
// The commit may still fail, so the line is no proof yet. About once an hour, or when there are
// many lines, [Log.Tick] compares them with the key as it is stored. If the key still has the
// version, its end is as the key says; if it was pruned, its end is as the last line says.
// These lines move to pages, which are in the order of time, and the entry is deleted. So a
// crash at any point neither loses a line nor doubles it.
//
// A version can be brought back and end again, or be marked as compromised after its end. Its
// line then moves or changes: there is one for each version.
//
// # What it costs
//
// One small write for each commit that ends versions, and one deletion later. A page holds some
// hundred lines; old ones are removed a page at a time. Nothing is read or written where
// nothing has ended.
//
// To read the code begin with Log in log.go. ends.go makes the lines of a commit, waiting.go
// decides which of them are true, and pages.go stores those.
package evidence
