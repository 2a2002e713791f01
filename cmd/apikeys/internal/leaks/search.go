// SPDX-License-Identifier: MPL-2.0

package leaks

import (
	"bytes"
	"encoding/base64"
	"html"
	"regexp"
	"strconv"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// An imported key can have any form, and a file any structure. So a search knows no format: it takes
// each string that stands between usual delimiters, and repeats that for what escapes and base64 hide.

const (
	// minKey is the length of the shortest imported key.
	minKey = 16
	// maxDepth is how many encodings can be around a key, such as base64 twice in escaped JSON.
	maxDepth = 4
	// wrapped is the shortest line after which base64 goes on in the next one. Tools wrap at 60, 64 or 76.
	wrapped = 60
)

// search collects the strings of a file.
type search struct {
	patterns []*regexp.Regexp
	// keys have the form of a role or of the engine, and others that of an imported key. named are
	// those of the others that stand behind a name such as api_key, or alone in a line.
	keys, others, named *set
}

// read searches data, which may be UTF-16.
func (s *search) read(data []byte) {
	for _, form := range forms(data) {
		text := string(form)
		for depth := 0; text != "" && depth <= maxDepth; depth++ {
			text = s.layer(text)
		}
	}
}

// layer searches a text as it is, and returns what is encoded in it.
func (s *search) layer(text string) string {
	text = colour.ReplaceAllString(text, "")
	for _, re := range s.patterns {
		for _, found := range re.FindAllString(text, -1) {
			s.keys.add(found)
		}
	}
	matchWords(text, s.named)
	var inner strings.Builder
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r < '!' || r > '~' }) {
		s.add(word)
		for word != "" {
			var part string
			part, word = cutAtQuote(word)
			s.split(part, delimiters)
			if len(part) < minKey || !strings.ContainsAny(part, `\%&`) {
				continue
			}
			if plain := escape.ReplaceAllStringFunc(part, unescaped); plain != part {
				inner.WriteString(plain + "\n")
			}
		}
	}
	decodeBase64(text, &inner)
	return inner.String()
}

// colour matches a control sequence for a terminal, whose last letter would stick to a key.
var colour = regexp.MustCompile(`\x1b\[[0-9;]*[mK]`)

// cutAtQuote cuts a word at its first double quote that is not escaped.
func cutAtQuote(word string) (before, after string) {
	for i := 0; i < len(word); i++ {
		switch word[i] {
		case '\\':
			i++
		case '"':
			return word[:i], word[i+1:]
		}
	}
	return word, ""
}

// delimiters end a string, but can also be part of a key: the later, the more likely.
var delimiters = []string{"\"'`<>|", `,;()[]{}\`, "&?#", "/@=", ":"}

// split adds a string, and its parts between each kind of delimiter.
func (s *search) split(text string, kinds []string) {
	if len(text) < minKey {
		return
	}
	s.add(text)
	for i, kind := range kinds {
		if strings.ContainsAny(text, kind) {
			for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(kind, r) }) {
				s.split(part, kinds[i+1:])
			}
			return
		}
	}
}

// add adds a string, and what it is without names before it and punctuation around it.
func (s *search) add(text string) {
	_, assigned, _ := strings.Cut(text, "=")
	_, field, _ := strings.Cut(text, ":")
	_, option, _ := strings.Cut(assigned, "=") // --env=NAME=KEY
	last, _, _ := strings.Cut(text, "@")
	last = last[strings.LastIndexByte(last, ':')+1:] // file:3:KEY, https://user:KEY@host, ${NAME:-KEY}
	bare := strings.TrimRight(strings.TrimLeft(text, "*"), ".,:;!*")
	for _, one := range [...]string{text, assigned, field, option, last, strings.TrimPrefix(last, "-"), bare} {
		if _, err := token.Parse(one); err == nil { // its role may have another prefix by now
			s.keys.add(one)
		} else if token.ImportableForm(one) == nil {
			s.others.add(one)
		}
	}
}

// escape matches one escaped character of JSON, a URL or HTML.
var escape = regexp.MustCompile(`\\u[[:xdigit:]]{4}|\\.|%[[:xdigit:]]{2}|&#?\w+;`)

// unescaped returns the character for a match of escape.
func unescaped(match string) string {
	switch {
	case match[0] == '&':
		return html.UnescapeString(match)
	case len(match) > 2:
		code, _ := strconv.ParseUint(strings.TrimLeft(match, `\u%`), 16, 16) // escape has checked the digits
		return string(rune(code))
	case match == `\n`:
		return "\n"
	case strings.Contains("rtbf", match[1:]):
		return " "
	}
	return match[1:]
}

// decodeBase64 writes the texts that are in base64 in text, each on a line. Wrapped lines are joined,
// whatever a log has put before each.
func decodeBase64(text string, out *strings.Builder) {
	var lines []string
	flush := func() {
		if len(lines) > 1 {
			decodeRun(strings.Join(lines, ""), out)
		}
		lines = lines[:0]
	}
	for line := range strings.Lines(text) {
		last := ""
		for last = range strings.FieldsFuncSeq(line, notBase64) {
			decodeRun(last, out)
		}
		if lines = append(lines, last); len(last) < wrapped {
			flush()
		}
	}
	flush()
}

func notBase64(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("+/-_", r)
}

var standardAlphabet = strings.NewReplacer("-", "+", "_", "/")

// decodeRun writes the printable stretches in some base64, of which the beginning may be missing. What
// was no base64 of a text has nearly none: one in ten million bytes begins one.
func decodeRun(run string, out *strings.Builder) {
	if len(run) < base64.RawStdEncoding.EncodedLen(minKey) {
		return
	}
	run = standardAlphabet.Replace(run)
	for from := range 4 {
		data, _ := base64.RawStdEncoding.DecodeString(run[from:]) // a last character too many does not matter
		texts := [][]byte{data}
		if bytes.Count(data, []byte{0}) > len(data)/3 { // PowerShell encodes UTF-16
			texts = forms(data)
		}
		for _, text := range texts {
			for stretch := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r > '~' || r < ' ' && r != '\n' && r != '\t' }) {
				if len(stretch) >= minKey {
					out.WriteString(stretch + "\n")
				}
			}
		}
	}
}

// matchWords adds the words of a text that most likely are keys: those behind a name such as api_key, and
// those alone in a line, which can then have any name. One regular expression for all of it would take
// ten times as long.
func matchWords(text string, words *set) {
	lower := []byte(text)
	for i, c := range lower {
		if c >= 'A' && c <= 'Z' {
			lower[i] = c + 'a' - 'A'
		}
	}
	for _, name := range []string{"key", "token", "secret", "password", "credential", "bearer", "basic", "raw", "raw result", "text", "match", "value"} {
		for _, rest, more := strings.Cut(string(lower), name); more; _, rest, more = strings.Cut(rest, name) {
			at := len(text) - len(rest)
			if found := behindName.FindStringSubmatch(text[at:min(at+maxBehind, len(text))]); found != nil {
				words.add(found[1])
			}
		}
	}
	for line := range strings.Lines(text) {
		if len(line) <= maxBehind {
			if found := alone.FindStringSubmatch(strings.TrimSpace(line)); found != nil {
				words.add(found[1])
			}
		}
	}
}

// maxBehind is how far behind its name a key can end, in bytes.
const maxBehind = 600

const wordForm, quoteForm = "([!#-%(-+\\--:=?-\\[\\]-_a-~]{16,512})", "(?:\\\\?[\"'`]|&#34;|&quot;)?"

var (
	behindName = regexp.MustCompile(`^` + quoteForm + `(?:\s*[:=]\s*|\s+)` + quoteForm + wordForm)
	// alone matches a line that has nothing but a key, perhaps with any name, as in YAML.
	alone = regexp.MustCompile(`^(?:(?:export +)?["']?[\w.-]+["']?\s*[:=]\s*)?` + quoteForm + wordForm + quoteForm + `,?$`)
)
