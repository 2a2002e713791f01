// SPDX-License-Identifier: MPL-2.0

//go:build !apikeys_uncounted

package backend

// countsUse is whether verifications are counted. In a release they always are: the build
// without it is there for e2e/bench, which measures what counting costs.
const countsUse = true
