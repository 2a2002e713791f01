// SPDX-License-Identifier: MPL-2.0

// Package verifiers remembers the verifiers at the edge: programs that check keys
// without asking Vault for each request. An [ID] names one. Several processes can use one
// name, so everything is remembered for each [Run] of a verifier.
//
// [Polls] has the last question of each run about what has changed, and how far it had
// followed then. It is in memory only.
//
// [Reports] has the time up to which each run has reported the use of keys, and until
// when it may accept keys from its memory. It is stored, because a version counts as drained
// only once every run that may have accepted it has reported ([Reports.Known]), and because
// an incident waits for each run that may still accept a leaked key.
//
// Both keep [Max] runs. If there are more, one of the caller with the most is forgotten, so
// that nobody pushes out the verifiers of others.
package verifiers
