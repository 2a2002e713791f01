// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

var keyName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.@+-]{0,127}$`)

// maxName is the length of the longest name that a key can have.
const maxName = 128

// letters has the plain spelling of letters that are not an ASCII letter with an accent.
var letters = map[rune]string{
	'ß': "ss", 'ø': "o", 'æ': "ae", 'œ': "oe", 'ł': "l", 'đ': "d", 'ð': "d", 'þ': "th", 'ħ': "h", 'ı': "i",
}

// plainLetters returns a text in lower case, without accents: Łódź becomes lodz.
func plainLetters(text string) string {
	var b strings.Builder
	for _, r := range norm.NFKD.String(strings.ToLower(text)) {
		switch ascii, known := letters[r]; {
		case known:
			b.WriteString(ascii)
		case !unicode.Is(unicode.Mn, r): // no accent
			b.WriteRune(r)
		}
	}
	return b.String()
}

// KeyName returns a name for the key of a customer, who may have any name in the file:
// Super Mega Co., Ltd. becomes super-mega-co-ltd. It does not change a name that a key can
// have. It returns "" if most of its letters are not Latin, or if it has no letter or digit.
func KeyName(original string) string {
	if keyName.MatchString(original) && !strings.Contains(original, "..") {
		return original
	}
	plain, latin := plainLetters(original), 0
	for _, r := range plain {
		if r >= 'a' && r <= 'z' {
			latin++
		} else if unicode.IsLetter(r) {
			latin--
		}
	}
	if latin < 0 {
		return ""
	}
	words := strings.FieldsFunc(plain, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	name := strings.Join(words, "-")
	return strings.TrimRight(name[:min(len(name), maxName)], "-")
}

// keyNameOf returns the name of the key for a row. If the customer's name is in another script, that is its
// number, else its address, else a hash of the name, which is the same in each import.
func keyNameOf(r rawRow) string {
	original := nameIn(r)
	if name := KeyName(original); name != "" || !strings.ContainsFunc(original, unicode.IsLetter) {
		return name
	}
	for _, cell := range []string{cellNumber, FieldContact} {
		if text := strings.TrimSpace(r.cells[cell]); text != "" && KeyName(text) == text && (cell == cellNumber || strings.Contains(text, "@")) {
			return text
		}
	}
	return fmt.Sprintf("customer-%.5x", sha256.Sum256([]byte(norm.NFC.String(original))))
}
