// SPDX-License-Identifier: MPL-2.0

// Package console is the input and output of the commands for people. Tables, JSON and YAML
// go to the standard output, progress and questions to the standard error. There are
// colours only on a terminal. Text that users have typed stays text: no control character
// in a name reaches the terminal.
package console

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/term"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// The formats of the output.
const (
	Table = "table"
	JSON  = "json"
	YAML  = "yaml"
)

// Console is the input and output of a command.
type Console struct {
	In       io.Reader
	Out, Err io.Writer
	// Format is one of the formats.
	Format string
	// Now returns the time.
	Now func() time.Time
	// Stop is closed when the person gives up, which ends a question. It may be nil.
	Stop <-chan struct{}

	answers *bufio.Reader

	mu     sync.Mutex
	broken error
}

// fileOf returns the terminal behind a stream, or nil.
func fileOf(stream any) *os.File {
	f, ok := stream.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil
	}
	return f
}

// Colours reports whether the output may have colours.
func (c *Console) Colours() bool {
	_, no := os.LookupEnv("NO_COLOR")
	return !no && fileOf(c.Out) != nil && os.Getenv("TERM") != "dumb"
}

// Width returns the width of the terminal, or 0 if there is none.
func (c *Console) Width() int {
	width, _ := sizeOf(c.Out)
	return width
}

// sizeOf returns the size of the terminal behind a stream, or zeros if there is none.
func sizeOf(stream any) (width, height int) {
	if f := fileOf(stream); f != nil {
		width, height, _ = term.GetSize(int(f.Fd()))
	}
	return width, height
}

// Plain returns s without anything that a terminal would take for a command.
func Plain(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '\uFFFD'
	}, s)
}

// Say writes a line of the output for people.
func (c *Console) Say(format string, args ...any) { c.write(fmt.Sprintf(format+"\n", args...)) }

// write writes a part of the output for people. Broken returns its first error.
func (c *Console) write(s string) {
	if _, err := io.WriteString(c.Out, s); err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.broken = cmp.Or(c.broken, err)
	}
}

// Broken returns the error if a part of the output could not be written, for example
// because the disk is full, and otherwise nil.
func (c *Console) Broken() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.broken
}

// Note writes a line to the standard error.
func (c *Console) Note(format string, args ...any) {
	_, _ = fmt.Fprintf(c.Err, format+"\n", args...)
}

// Data writes v as JSON or YAML. It does nothing and returns false if the format is for
// people.
func (c *Console) Data(v any) (bool, error) {
	switch c.Format {
	case JSON:
		encoder := json.NewEncoder(c.Out)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return true, encoder.Encode(v)
	case YAML:
		return true, writeYAML(c.Out, v)
	}
	return false, nil
}

// Ask asks a question and returns whether the answer is yes. If there is nobody to answer,
// the error names the flag to use instead. If the person gives up, the error is
// context.Canceled.
func (c *Console) Ask(question, flag string) (bool, error) {
	if f, isFile := c.In.(*os.File); isFile && fileOf(f) == nil {
		return false, fmt.Errorf("cannot ask without a terminal: give %s", flag)
	}
	_, _ = fmt.Fprintf(c.Err, "%s [y/N] ", question)
	if c.answers == nil {
		c.answers = bufio.NewReader(c.In)
	}
	line := make(chan string, 1)
	go func() {
		answer, _ := c.answers.ReadString('\n') // an error leaves the answer empty
		line <- answer
	}()
	select {
	case answer := <-line:
		if answer == "" {
			c.Note("")
		}
		answer = strings.ToLower(strings.TrimSpace(answer))
		return answer == "y" || answer == "yes", nil
	case <-c.Stop:
		c.Note("")
		return false, context.Canceled
	}
}

// Age returns how long ago t was, in the largest unit that is exact enough: 5m, 3h, 12d.
func (c *Console) Age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return Span(c.Now().Sub(t))
}

// Span returns a duration in the largest unit that is exact enough.
func Span(d time.Duration) string {
	sign := ""
	if d < 0 {
		sign, d = "-", -d
	}
	const day = 24 * time.Hour
	switch {
	case d < time.Hour:
		return fmt.Sprintf("%s%dm", sign, int(d/time.Minute))
	case d < 2*day:
		return fmt.Sprintf("%s%dh", sign, int(d/time.Hour))
	}
	return fmt.Sprintf("%s%dd", sign, int(d/day))
}

// Date returns a time for people, in UTC.
func Date(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02 15:04")
}

// Subject returns a number with its noun and verb, which is one for 1 and more otherwise: 1 key is, 2 keys are.
func Subject(n int, noun, one, more string) string {
	if n == 1 {
		more = one
	}
	return phrase.Plural(n, noun) + " " + more
}
