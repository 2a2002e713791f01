// SPDX-License-Identifier: MPL-2.0

// Package rollover judges how the clients of a key move from one version to the next.
//
// Begin with Watch. As an observer of commits, it adds to the history of a key how its rollovers
// go. Judge is what rollovers/<name> answers, and Rollover.Judge has the rules.
// Source says whether a source has moved, and Extension whether a version may be accepted for longer.
package rollover
