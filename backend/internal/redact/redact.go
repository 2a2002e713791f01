// SPDX-License-Identifier: MPL-2.0

// Package redact keeps secrets that a caller has put into the wrong place out of errors, warnings
// and stored texts. Vault writes errors and warnings to its audit log without hashing them.
package redact

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	mask = "****"
	// maxPrefix is the length in bytes of the longest prefix of an API key.
	maxPrefix = 32
)

var (
	// words matches names such as payments-eu-west-1 and rollover.finished.
	words = regexp.MustCompile(`^[a-z*]{1,15}([-_.@+]([a-z*]{1,15}|\d{1,2}))+$`)
	// keyEnd matches an API key without its prefix, and captures its secret.
	keyEnd = regexp.MustCompile(`_[0-9A-Za-z]{12}_([0-9A-Za-z]{28,})`)
	// others matches claim codes and the secrets of webhooks, and captures their public beginning.
	others = regexp.MustCompile(`(claim_\d+_)[\w-]{43}|(whsec_)[0-9A-Za-z+/]{32,}=*`)
)

// MayQuote reports whether an error may repeat a value that names nothing in the mount. Imported
// API keys have any form, so the value must be one that cannot be imported, or short plain words.
// The mount's keys are not searched for it, because the error would then confirm guesses.
func MayQuote(value string) bool {
	return len(value) <= 32 && (token.ImportableForm(value) != nil || words.MatchString(value))
}

// Quote returns a value in quotes if MayQuote allows it, and otherwise a placeholder.
func Quote(value string) string {
	if MayQuote(value) {
		return strconv.Quote(value)
	}
	return "(withheld: it may be an API key)"
}

// Text masks the secrets that have a form of this engine: generated API keys, whose prefix and id
// stay readable, claim codes, and the secrets of webhooks. The result is not longer than text.
func Text(text string) string {
	if !strings.Contains(text, "_") {
		return text
	}
	var masked strings.Builder
	done := 0
	for _, at := range keyEnd.FindAllStringSubmatchIndex(text, -1) {
		// Letters can precede the prefix, so only the checksum shows where the key begins.
		for start := max(done, at[0]-maxPrefix); start < at[0]; start++ {
			if _, err := token.Parse(text[start:at[1]]); err == nil {
				masked.WriteString(text[done:at[2]] + mask)
				done = at[1]
				break
			}
		}
	}
	return others.ReplaceAllString(masked.String()+text[done:], "${1}${2}"+mask)
}
