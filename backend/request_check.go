// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"regexp"
	"strings"
)

var nameShape = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`)

// checkName checks the name of a role or a webhook.
func checkName(field, name string) error {
	if !nameShape.MatchString(name) || strings.Contains(name, "..") {
		return badInput("%s must be 1 to 128 of A-Z a-z 0-9 _ . - beginning with a letter or digit, without two dots in a row", field)
	}
	return nil
}

var keyNameShape = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.@+-]{0,127}$`)

// keyNameRule says what the name of a key may be. It may be an e-mail address.
const keyNameRule = "1 to 128 of A-Z a-z 0-9 _ . @ + - beginning with a letter or digit, without two dots in a row"

// checkKeyName checks the name of a key.
func checkKeyName(name string) error {
	if !keyNameShape.MatchString(name) || strings.Contains(name, "..") {
		return badInput("name must be %s", keyNameRule)
	}
	return nil
}

var labelShape = regexp.MustCompile(`^[A-Za-z0-9_.:/-]{0,128}$`)

// checkLabel checks a short text that a caller chooses to name something.
func checkLabel(field, s string) error {
	if !labelShape.MatchString(s) {
		return badInput("%s must be at most 128 of A-Z a-z 0-9 _ . : / -", field)
	}
	return nil
}

// checkReason checks a text for people that is kept in a key's history.
func checkReason(s string) error {
	if len(s) > 256 {
		return badInput("reason must be at most 256 bytes, got %d", len(s))
	}
	for _, r := range s {
		if r < ' ' || r == 0x7f {
			return badInput("reason must be one line of printable text")
		}
	}
	return nil
}
