// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	// lookEvery is the pause between two looks at the engine. redrawEvery is how often a
	// terminal is drawn again, because the time moves on and its size may change.
	lookEvery   = 2 * time.Second
	redrawEvery = 500 * time.Millisecond
	// lookTime bounds one look: a Vault that takes longer counts as away.
	lookTime = 20 * time.Second
	// restFactor is the least pause after a look, as a multiple of the time that it took: with 100,000
	// keys it is work for Vault.
	restFactor = 10
)

func watchCommand() *Command {
	once := false
	return &Command{
		name: "watch", usage: "[NAME...]", arguments: keyNames, synopsis: "Shows live which clients still use an old key", reads: true,
		text: `
  Shows all rollovers, or those of the keys NAME, the most urgent first: a timeline of
  the versions, their uses, the clients that still use the old one, and the command that
  helps them. NAME can also be part of the customer's own name or contact. Ctrl-C stops
  it.

      $ apikeys watch acme

  If the output is not a terminal, it has a line for each change, or a JSON object with
  -format=json.
`,
		options: func(flags *flag.FlagSet) {
			flags.BoolVar(&once, "once", false, "Show the current state, and exit. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			for i := range args {
				var err error
				if args[i], err = namedKey(ctx, s, args[i]); err != nil {
					return err
				}
			}
			slices.Sort(args)
			w := &watch{session: s, board: newBoard(s.engine, s.Now, slices.Compact(args)), every: lookEvery}
			if once {
				return w.showOnce(ctx)
			}
			return w.run(ctx)
		},
	}
}

// watch is one run of the command.
type watch struct {
	*session
	board *board
	every time.Duration

	screen *console.Screen // nil if nothing is drawn
	room   int             // the number of rollovers on the screen
	begun  bool            // whether Vault has answered once
	// away is the time since which Vault has not answered, and trouble is its last error.
	// Both are zero while it answers.
	away    time.Time
	trouble error
}

func (w *watch) showOnce(ctx context.Context) error {
	progress := w.Progress("Reading up to %d rollovers ...")
	progress.Done(manyRollovers)
	err := w.board.look(ctx, manyRollovers)
	progress.End()
	if err := w.begin(err); err != nil {
		return err
	}
	if w.Format != console.Table {
		return w.tell()
	}
	lines, _ := w.frame(w.Width(), 0)
	for _, line := range lines {
		w.Say("%s", line)
	}
	return nil
}

// begin returns err, the error of the first look, or else an error with the names of keys
// that do not exist.
func (w *watch) begin(err error) error {
	if names := w.board.deleted(); err == nil && len(names) > 0 {
		return fmt.Errorf("there is no key %s", strings.Join(names, ", "))
	}
	return err
}

// run reads the rollovers again and again and shows them, until ctx ends or none is left to
// watch.
func (w *watch) run(ctx context.Context) error {
	w.room = manyRollovers
	if w.Format == console.Table {
		w.screen = w.Screen()
	}
	if w.screen != nil {
		_, height := w.screen.Size()
		w.room = max(1, height/4) // the first frame finds out how many have room
		defer w.leave()
	}
	first := w.Progress("%d keys looked at ...")
	defer first.End()
	for {
		began := w.Now()
		err := w.look(ctx)
		if first.End(); ctx.Err() != nil {
			return w.interrupted()
		}
		if err := w.heard(err); err != nil {
			return err
		}
		pause := w.every
		if err == nil {
			pause = max(pause, restFactor*w.Now().Sub(began))
		}
		for next, waits := time.After(pause), true; waits; {
			if !w.HasReader() {
				return nil
			}
			if err := w.show(); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return nil
			case <-next:
				waits = false
			case <-time.After(redrawEvery):
			}
		}
	}
}

// look reads the rollovers once. The first look may take as long as it needs.
func (w *watch) look(ctx context.Context) error {
	if w.begun {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookTime)
		defer cancel()
	}
	return w.board.look(ctx, w.room)
}

// errUnanswered ends a command that was interrupted before the first answer of Vault.
var errUnanswered = errors.New("interrupted before the first answer")

// interrupted returns the result of the command after Ctrl-C. That is the usual way to end
// it, and an error only before the first answer.
func (w *watch) interrupted() error {
	if !w.begun {
		return errUnanswered
	}
	return nil
}

// heard handles the result of a look. It returns an error that waiting cannot solve, which
// ends the command.
func (w *watch) heard(err error) error {
	if !w.begun {
		if err := w.begin(err); err != nil {
			return err
		}
		w.begun = true
		if w.screen == nil && len(w.board.list.Names) == 0 {
			w.Note("No rollover is under way. Waiting for one.")
		}
		return nil
	}
	switch {
	case err == nil && !w.away.IsZero():
		if w.screen == nil {
			w.Note("Vault answers again.")
		}
		w.away, w.trouble = time.Time{}, nil
	case err != nil && !vaultclient.IsUnavailable(err):
		return err
	case err != nil:
		if w.away.IsZero() && w.screen == nil {
			w.Note("Vault does not answer: %s. Trying again.", console.Plain(engine.Reason(err)))
		}
		if w.trouble = err; w.away.IsZero() {
			w.away = w.Now()
		}
	}
	return nil
}

// show draws the screen again, or prints the changes if there is none.
func (w *watch) show() error {
	if w.screen == nil {
		if err := w.tell(); err != nil {
			return err
		}
	} else if w.begun {
		width, height := w.screen.Size()
		lines, shown := w.frame(width, height)
		w.room = shown + 1
		if err := w.screen.Draw(lines); err != nil {
			return fmt.Errorf("draw on the terminal: %w", err)
		}
	}
	if n := len(w.board.asked); n > 0 && len(w.board.deleted()) == n {
		return errors.New("what was watched is deleted")
	}
	return nil
}

// leave returns the terminal to its normal state, with the last picture on it.
func (w *watch) leave() {
	w.screen.End()
	if !w.begun {
		return
	}
	lines, _ := w.frame(w.Width(), 0)
	for _, line := range lines {
		w.Say("%s", line)
	}
}

// tell prints a line for each change.
func (w *watch) tell() error {
	for _, c := range w.board.takeChanges() {
		var err error
		switch w.Format {
		case console.JSON:
			encoder := json.NewEncoder(w.Out)
			encoder.SetEscapeHTML(false)
			err = encoder.Encode(c)
		case console.YAML:
			w.Say("---")
			_, err = w.Data(c)
		default:
			w.Say("%s", console.Plain(c.line()))
		}
		if err != nil {
			return fmt.Errorf("write: %w", err)
		}
	}
	return nil
}
