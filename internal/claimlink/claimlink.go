// SPDX-License-Identifier: MPL-2.0

// Package claimlink finds the claim code in a link, as it arrives after mail programs have changed it.
// The clients for Python and TypeScript follow the same examples, testdata/vectors/link.json.
package claimlink

import (
	"encoding/hex"
	"regexp"
	"strings"
)

// maxWrappers is through how many mail filters a link may have passed.
const maxWrappers = 3

var (
	// A whole code has 43 characters after its day, so what is glued to it does not count.
	codeStart = regexp.MustCompile(`^(?:claim_[0-9]+_[\w-]{43}|[\w-]*)`)
	escape    = regexp.MustCompile(`%[2-7][0-9A-Fa-f]`)
	scheme    = regexp.MustCompile(`(?i)https?://`)
	lineBreak = strings.NewReplacer("\r", "", "\n", "")
)

// Split returns what stands before the # of a link, and the code behind it. If text is only a code,
// page is empty. If it is a link without a code, both are.
//
// The code ends at the first character that it cannot have. Of a link that a filter has wrapped in its
// own, page is the inner one.
func Split(text string) (page, code string) {
	text = strings.TrimLeft(lineBreak.Replace(text), " \t<([\"'")
	plain := text
	for i := 0; i < maxWrappers && !strings.Contains(text, "#claim_"); i++ {
		text = escape.ReplaceAllStringFunc(text, func(e string) string {
			char, _ := hex.DecodeString(e[1:])
			return string(char)
		})
		text = strings.Replace(text, "*claim_", "#claim_", 1) // as Proofpoint writes it
	}
	at := strings.Index(text, "#claim_")
	if at < 0 {
		text, at = plain, strings.Index(plain, "#")
	}
	if at < 0 && strings.Contains(text, "/") {
		return "", ""
	}
	if at < 0 && !strings.HasPrefix(text, "claim_") {
		return "", strings.TrimRight(text, " \t>\"'") // the engine judges it
	}
	page = text[:max(at, 0)]
	if starts := scheme.FindAllStringIndex(page, -1); len(starts) > 0 && text == plain {
		page = page[starts[0][0]:]
	} else if len(starts) > 0 {
		page = page[starts[len(starts)-1][0]:]
	}
	return page, codeStart.FindString(text[at+1:])
}
