// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// block is one fenced block of a page.
type block struct {
	page   string
	line   int // of the opening fence
	lang   string
	body   []string
	answer []string // what the next block shows as its output
	marks  marks
	indent int
}

// marks are what the comments before a block say. The comment of the package explains them.
type marks struct {
	notRun string
	// or is a text by which the test recognises another answer that the page explains.
	or         string
	exit       int
	until      bool
	background bool
	as         string
	stop       bool
	first      bool
	answer     bool
	// types is what a person types where the command reads its standard input.
	types string
}

// command is one command of a block and the output that the page shows.
type command struct {
	page string
	line int
	text string
	want []string
	// marks are those of its block for the last command, and only or for the others.
	marks
}

func (c command) at() string { return fmt.Sprintf("%s:%d", c.page, c.line) }

var (
	fenceLine = regexp.MustCompile("^( *)```([a-z]*)\\s*$")
	markLine  = regexp.MustCompile(`^\s*<!-- (not run: .+|or: .+|exit \d+|until|background|as: [a-z -]+|stop|first|answer|types: .+) -->\s*$`)
)

// blocks returns the fenced blocks of a page. A mark that no block follows is
// a mistake in the page.
func blocks(t *testing.T, page string) []block {
	t.Helper()
	var found []block
	var open *block
	var next marks
	marked := 0
	for i, line := range strings.Split(harness.ReadFile(t, harness.Checkout(t), page), "\n") {
		if open != nil {
			if strings.TrimSpace(line) == "```" {
				switch last := len(found) - 1; {
				case !open.marks.answer:
					found = append(found, *open)
				case last < 0 || found[last].lang != "shell":
					t.Errorf("%s:%d: an answer, and no shell block before it", page, open.line)
				default:
					found[last].answer = open.body
				}
				open = nil
				continue
			}
			open.body = append(open.body, strings.TrimPrefix(line, strings.Repeat(" ", open.indent)))
			continue
		}
		if m := markLine.FindStringSubmatch(line); m != nil {
			marked = i + 1
			switch kind, rest, _ := strings.Cut(m[1], " "); kind {
			case "not":
				next.notRun = strings.TrimPrefix(rest, "run: ")
			case "or:":
				next.or = rest
			case "exit":
				next.exit, _ = strconv.Atoi(rest)
			case "until":
				next.until = true
			case "background":
				next.background = true
			case "as:":
				next.as = rest
			case "stop":
				next.stop = true
			case "first":
				next.first = true
			case "answer":
				next.answer = true
			case "types:":
				next.types = rest
			}
			continue
		}
		if m := fenceLine.FindStringSubmatch(line); m != nil {
			open = &block{page: page, line: i + 1, lang: m[2], marks: next, indent: len(m[1])}
			next, marked = marks{}, 0
			continue
		}
		if marked > 0 && strings.TrimSpace(line) != "" {
			t.Errorf("%s:%d: a mark with no block after it", page, marked)
			next, marked = marks{}, 0
		}
	}
	if open != nil {
		t.Errorf("%s:%d: the block is not closed", page, open.line)
	}
	return found
}

// captures returns what the first group of a pattern matches in a text, each time.
func captures(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

// section returns the text of a page after begin, up to end or to the end of the page.
func section(t *testing.T, page, begin, end string) string {
	t.Helper()
	_, text, found := strings.Cut(harness.ReadFile(t, harness.Checkout(t), page), begin)
	if !found {
		t.Fatalf("%s has no %q", page, begin)
	}
	text, _, _ = strings.Cut(text, end)
	return text
}

var hereDoc = regexp.MustCompile(`<<-?'?([A-Z]+)'?`)

// commands splits a block into its commands.
func (b block) commands(t *testing.T) []command {
	t.Helper()
	var list []command
	if b.lang == "shell" {
		text := strings.Join(b.body, "\n")
		list = []command{{page: b.page, line: b.line + 1, text: text, want: b.answer}}
	} else {
		for i := 0; i < len(b.body); i++ {
			line := b.body[i]
			text, isCommand := strings.CutPrefix(line, "$ ")
			if !isCommand {
				if len(list) == 0 {
					t.Fatalf("%s:%d: output before the first command of a console block", b.page, b.line+1+i)
				}
				list[len(list)-1].want = append(list[len(list)-1].want, line)
				continue
			}
			c := command{page: b.page, line: b.line + 1 + i}
			end := ""
			if m := hereDoc.FindStringSubmatch(text); m != nil {
				end = m[1]
			}
			for i+1 < len(b.body) && (strings.HasSuffix(text, `\`) && end == "" || end != "") {
				i++
				text += "\n" + b.body[i]
				if end != "" && b.body[i] == end {
					break
				}
			}
			c.text = text
			list = append(list, c)
		}
	}
	for i := range list {
		list[i].or = b.marks.or
	}
	if len(list) > 0 {
		list[len(list)-1].marks = b.marks
	}
	return list
}

var (
	spaces    = regexp.MustCompile(`[ \t]+`)
	claims    = regexp.MustCompile(`\bclaim_[0-9]+_[0-9A-Za-z_-]{43}`)
	apiKeys   = regexp.MustCompile(`\b[a-z][a-z0-9_]*_[0-9A-Za-z]{12}_[0-9A-Za-z*]{4,}`)
	stamps    = regexp.MustCompile(`\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| \+0000 UTC)`)
	hashes    = regexp.MustCompile(`\b[0-9a-f]{64}\b`)
	idRows    = regexp.MustCompile(`"?\b(key_id|job_id|fingerprint|wrapping_token|wrapping_accessor|lease_id)\b"?:? ?"?[^\s",\]]+"?`)
	tableRule = regexp.MustCompile(`^-+( -+)*$`)
)

// normal makes two lines of the same form equal. It replaces keys, ids, times and
// hashes, which the pages invent, and the spaces between columns.
func normal(line string) string {
	line = hashes.ReplaceAllString(line, "<hash>")
	line = claims.ReplaceAllString(line, "claim_<code>") // parts of a code may look like a key
	line = apiKeys.ReplaceAllString(line, "<key>")
	line = stamps.ReplaceAllString(line, "<time>")
	line = strings.TrimSpace(spaces.ReplaceAllString(line, " "))
	line = idRows.ReplaceAllString(line, "$1 <id>")
	if tableRule.MatchString(line) {
		return "---"
	}
	return line
}

// matches reports whether got is what the page shows.
func matches(want, got []string) bool {
	return match(trimBlank(want), trimBlank(got))
}

func match(want, got []string) bool {
	if len(want) == 0 {
		return len(got) == 0
	}
	if strings.TrimSpace(want[0]) == "..." {
		for skip := 0; skip <= len(got); skip++ {
			if match(want[1:], got[skip:]) {
				return true
			}
		}
		return false
	}
	return len(got) > 0 && matchLine(normal(want[0]), normal(got[0])) && match(want[1:], got[1:])
}

// matchLine reports whether got is want, in which "..." stands for any text.
func matchLine(want, got string) bool {
	return regexp.MustCompile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(want), `\.\.\.`, ".*") + "$").MatchString(got)
}

// trimBlank drops empty lines: tools put them around their output as they like.
func trimBlank(lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.TrimSpace(line) == "" })
}

func TestDocsOutputMatching(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, want, got string
		equal           bool
	}{
		{"columns", "key_id  ab\nstate   active", "key_id      6ktgqrKaXiGx\nstate       active", true},
		{"another state", "state   active", "state   retired", false},
		{"keys and times", "tm_live_Exam9leKey1d_**** until 2026-01-02T03:04:05Z", "tm_live_6ktgqrKaXiGx_xWi1QFF6RZY2WRGvt9MvLwc9Bp0jmQEA3Tonb5 until 2026-11-23T07:50:56.136Z", true},
		{"a code like a key", `"claim_code":"claim_...","name":"a"`, `"claim_code":"claim_20783_abcdefghijkl_mnopq-rstuvwxyzABCDEFGHIJKLMNOPQRS","name":"a"`, true},
		{"elided lines", "a\n...\nd", "a\nb\nc\nd", true},
		{"elided text", "version ... is active: ...", "version 4 of key is active: set rotate", true},
		{"missing line", "a\nb", "a", false},
		{"extra line", "a", "a\nb", false},
		{"rules", "Key   Value\n---   -----", "Key        Value\n---        -----", true},
	} {
		if got := matches(strings.Split(c.want, "\n"), strings.Split(c.got, "\n")); got != c.equal {
			t.Errorf("%s: matches = %v, want %v", c.name, got, c.equal)
		}
	}
}
