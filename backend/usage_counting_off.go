// SPDX-License-Identifier: MPL-2.0

//go:build apikeys_uncounted

package backend

// countsUse is described in usage_counting_on.go.
const countsUse = false
