// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"regexp"
	"strings"

	"github.com/hashicorp/vault/sdk/framework"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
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

// checkCapture checks a name or an id in the URL.
func checkCapture(path *framework.Path, field, value string) error {
	pattern := strings.Trim(path.Pattern, "^$") // the framework anchors patterns
	switch {
	case field == fieldKeyID:
		if !token.ValidID(value) {
			return badInput("key_id must be %d letters and digits", token.IDLength)
		}
		return nil
	case field == fieldID && pattern == verifierPattern:
		return checkVerifierID(value)
	case field == fieldName && !strings.HasPrefix(pattern, webhooksFolder):
		return checkKeyName(value)
	}
	return checkName(field, value)
}

// maxLineBytes bounds a line of text for people.
const maxLineBytes = 256

// checkLine checks that a text for people is one line of at most maxLineBytes.
func checkLine(field, s string) error {
	if len(s) > maxLineBytes {
		return badInput("%s must be at most %d bytes, got %d", field, maxLineBytes, len(s))
	}
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return badInput("%s must be one line of printable text", field)
	}
	return nil
}
