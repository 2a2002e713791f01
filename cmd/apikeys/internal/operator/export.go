// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/backup"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

func exportCommand() *Command {
	follow := false
	return &Command{
		name: "export", usage: "FILE", arguments: files, reads: true, formats: noFormats,
		synopsis: "Saves the state of all keys, for the repair of a restored snapshot",
		text: `
  Writes what decides about each key to a new file: versions, states, deadlines and
  limits, and the settings of the mount. Run it right before you restore a snapshot of
  Vault, and apikeys restore afterwards. The file contains no API key, and only this
  mount can decrypt the states in it.

      $ apikeys export before-the-restore.jsonl

  If the storage is lost, it is too late for this. So run it with -follow on another
  machine.
`,
		options: func(flags *flag.FlagSet) {
			flags.BoolVar(&follow, "follow", false, "Keep the file current, within a second, until the command is stopped. "+
				"It keeps a file that is newer than the mount. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			name, err := oneArgument(args, "a file")
			if err != nil {
				return err
			}
			if follow {
				return followChanges(ctx, s, name)
			}
			if _, err := os.Lstat(name); err == nil {
				return wrong("%s exists, and may be the only record of what a restore has undone: name a new file", name)
			}
			progress := s.Progress("%d keys read ...")
			f, err := (&backup.Exporter{Engine: s.engine, Now: s.Now, Progress: progress.Done}).All(ctx)
			if progress.End(); err == nil {
				err = f.Save(name)
			}
			if err == nil {
				s.Say("%s has %s, with those deleted since %s.", name, plural(f.Count, "key"), console.Date(f.DeletedSince))
				section(s.Say, "These keys are missing, because their stored entries cannot be read:", f.Damaged)
			}
			return err
		},
	}
}

// The pauses between two updates of the file, and the longest one after errors: each new beginning reads all keys.
const (
	followEvery = time.Second
	followAgain = 30 * time.Second
)

// followChanges keeps an export current. It ends only if it cannot begin, or when it is stopped.
func followChanges(ctx context.Context, s *session, name string) error {
	client, err := vaultclient.New(s.config)
	if err != nil {
		return err
	}
	go func() { _ = client.Run(ctx) }() // renews the token, and ends with ctx
	x := &backup.Exporter{Engine: engine.New(engine.Guard(client)), Now: s.Now, Progress: func(int) {}}
	said, pause := "", followEvery
	for {
		err := x.Update(ctx, name)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was stopped
		}
		var unwritable *os.PathError
		if said == "" && (engine.IsForbidden(err) || engine.IsOlder(err) || engine.IsUnmounted(err) || errors.As(err, &unwritable)) {
			return err
		}
		state := name + " is current."
		if pause = min(2*pause, followAgain); err == nil {
			pause = followEvery
		} else {
			state = fmt.Sprintf("%s is not updated: %s", name, console.Plain(err.Error()))
		}
		if state != said {
			s.Note("%s %s", console.Date(s.Now()), state)
			said = state
		}
		loop.Sleep(ctx, pause)
	}
}
