// SPDX-License-Identifier: MPL-2.0

// Package leaks finds API keys in places where they should not be: in text that somebody
// pastes, in logs, and in any other file. It shows the keys to nobody, and
// leaves it to the engine to find out whose they are.
package leaks

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/term"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// MaxTokens is the greatest number of tokens in one incident.
	MaxTokens = 1000
	// MaxOthers bounds the strings of a file that are looked up as imported keys. The engine answers for
	// a thousand a second.
	MaxOthers = 100_000
	// maxReport is the size up to which a file is checked as the report of a scanner, in bytes, because
	// that reads it as a whole. Files of any length are searched.
	maxReport = 64 << 20
	// maxToken bounds one token, in bytes.
	maxToken = 4096
)

// ReadOne reads a key that somebody pastes. A terminal does not show it. ReadOne returns
// when ctx ends.
func ReadOne(ctx context.Context, in io.Reader, out io.Writer) ([]string, error) {
	terminal := func() {}
	decoded := transform.NewReader(in, unicode.BOMOverride(transform.Nop)) // a file can be UTF-16
	read := func() ([]byte, error) { return io.ReadAll(io.LimitReader(decoded, maxToken*MaxTokens)) }
	if f, ok := in.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		fd := int(f.Fd())
		before, err := term.GetState(fd)
		if err != nil {
			return nil, fmt.Errorf("read the key: %w", err)
		}
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
		terminal = func() {
			_ = term.Restore(fd, before) // after giving up, the person must see again what they type
			_, _ = fmt.Fprintln(out)
		}
	}
	type pasted struct {
		text []byte
		err  error
	}
	done := make(chan pasted, 1)
	go func() {
		text, err := read()
		done <- pasted{text, err}
	}()
	var p pasted
	select {
	case p = <-done:
	case <-ctx.Done():
		p.err = ctx.Err()
	}
	terminal()
	if p.err != nil {
		return nil, fmt.Errorf("read the key: %w", p.err)
	}
	text := string(p.text)
	tokens := newSet(MaxTokens)
	for line := range strings.Lines(text) {
		tokens.add(strings.TrimSpace(line))
	}
	if len(tokens.all) == 0 {
		return nil, errors.New("no key was given on the standard input")
	}
	return tokens.all, tokens.tooMany()
}

// set collects strings, each once, up to a limit.
type set struct {
	all   []string
	seen  map[string]bool
	limit int
	// over is set if there were more.
	over bool
}

func newSet(limit int) *set { return &set{seen: map[string]bool{}, limit: limit} }

func (s *set) add(text string) {
	if s.over || text == "" || len(text) > maxToken || s.seen[text] {
		return
	}
	if s.over = len(s.all) == s.limit; !s.over {
		text = strings.Clone(text) // it is part of a megabyte
		s.seen[text], s.all = true, append(s.all, text)
	}
}

func (s *set) tooMany() error {
	if !s.over {
		return nil
	}
	return fmt.Errorf("there are more than %d possible keys, which is what one incident takes: divide the file, or open an incident for the role", s.limit)
}

// Found are the possible keys in a file.
type Found struct {
	// Keys match a pattern, or are API keys that an engine has made.
	Keys []string
	// Others are all further strings that can be imported keys, and secrets of other systems, too.
	Others []string
	// Partial is set if there are more than MaxOthers. Others then has only those that stand behind a
	// name such as api_key, or alone in a line.
	Partial bool
}

// Find returns the possible keys in a file of any structure, also where they are escaped or in base64.
// The file can be UTF-16, or compressed by gzip. If Find cannot read all of it, or it is the report of a
// scanner that hides its secrets, it returns an error.
func Find(in io.Reader, patterns []string) (*Found, error) {
	return find(in, patterns, maxReport, MaxOthers)
}

func find(in io.Reader, patterns []string, maxReport, maxOthers int) (*Found, error) {
	s := &search{keys: newSet(MaxTokens), others: newSet(maxOthers), named: newSet(maxOthers)}
	for _, p := range patterns {
		re, err := regexp.Compile(p)
		if err != nil {
			return nil, fmt.Errorf("the scan_pattern of a role cannot be used: %w", err)
		}
		s.patterns = append(s.patterns, re)
	}
	text, err := unpacked(in)
	if err != nil {
		return nil, err
	}
	begun, err := checkReport(text, maxReport)
	if err != nil {
		return nil, err
	}
	if err := s.scan(io.MultiReader(bytes.NewReader(begun), text)); err != nil {
		return nil, err
	}
	found := &Found{Keys: s.keys.all, Partial: s.others.over}
	if !found.Partial {
		found.Others = slices.DeleteFunc(s.others.all, func(other string) bool { return s.named.seen[other] })
	}
	found.Others = slices.DeleteFunc(append(s.named.all, found.Others...), func(other string) bool { return s.keys.seen[other] })
	return found, s.keys.tooMany()
}

// checkReport returns an error if text is the report of a scanner that is not whole. It returns what it
// has read of text to find out.
func checkReport(text *bufio.Reader, maxReport int) ([]byte, error) {
	head, _ := text.Peek(512)
	if !slices.ContainsFunc(forms(head), func(form []byte) bool { return jsonFile.Match(form) || secretColumn.Match(form) }) {
		return nil, nil
	}
	data, err := io.ReadAll(io.LimitReader(text, int64(maxReport)+1))
	if err != nil || len(data) > maxReport { // no scanner writes so much
		return data, err
	}
	read := false
	for _, form := range forms(data) {
		var r report
		read = r.read(form) || read
		if r.hidden > 0 {
			return nil, fmt.Errorf("it hides %d of its secrets: make the report again with them, such as by gitleaks without --redact, by ggshield with --show-secrets, or from GitHub without hide_secret", r.hidden)
		}
	}
	if !read && slices.ContainsFunc(forms(data), needsWhole.Match) {
		return nil, errors.New("the report is cut off or damaged: make it again")
	}
	return data, nil
}

// jsonFile matches the beginning of a file with objects in JSON. A line of a log can also begin with a
// time in brackets, which is no list of objects.
var jsonFile = regexp.MustCompile(`^\x{FEFF}?\s*(\{|\[[\s\[]*[{\]])`)

// scan searches a text of any length in parts that overlap, so that no key is cut in two.
func (s *search) scan(in io.Reader) error {
	part, kept := make([]byte, 1<<20), 0
	for {
		n, err := io.ReadFull(in, part[kept:])
		s.read(part[:kept+n])
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
		kept = copy(part, part[len(part)-maxToken:])
	}
}
