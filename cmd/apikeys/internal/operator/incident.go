// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"flag"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// incidentOptions says what to do about a leak.
type incidentOptions struct {
	id, from, mode, reason, reference string
	overlap                           duration
	yes                               bool
}

func incidentOpenCommand() *Command {
	opts := &incidentOptions{}
	return &Command{
		name: "incident open", synopsis: "Revokes leaked keys, and shows who is affected",
		values: map[string]suggestion{"from": files, "mode": oneOf("replace", "end", "rotate", "decide")},
		text: `
  Reads a leaked key from standard input, without showing it, or all keys in a file. It
  shows the affected clients, and asks before it replaces the keys.

      $ apikeys incident open -reason="found in a public repository"
      $ apikeys incident open -from=gitleaks.json
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&opts.from, "from", "",
				"A text file with the leaked keys, also in base64 or compressed by gzip: a log, a manifest, a HAR file, or the report of a secret scanner.")
			flags.StringVar(&opts.id, "id", "", "Id of the incident. The default is leak- and the time.")
			flags.StringVar(&opts.mode, "mode", "replace", "replace ends the keys at once and creates new ones, end creates none, rotate accepts "+
				"the old ones for -overlap-period, decide changes nothing yet. The default is replace.")
			flags.Var(&opts.overlap, "overlap-period", "With -mode=rotate: how long the leaked keys are still accepted.")
			flags.StringVar(&opts.reason, "reason", "", "What has happened. The history of each key shows it.")
			flags.StringVar(&opts.reference, "reference", "", "Number or URL of a ticket.")
			flags.BoolVar(&opts.yes, "yes", false, "Do not ask. The default is false.")
		},
		run: func(ctx context.Context, s *session, _ []string) error { return openIncident(ctx, s, opts) },
	}
}

func openIncident(ctx context.Context, s *session, opts *incidentOptions) error {
	if questions[opts.mode] == "" { // check this before somebody has to find the key
		return wrong("-mode must be replace, end, rotate or decide, got %q", opts.mode)
	}
	id := cmp.Or(opts.id, "leak-"+s.Now().UTC().Format("20060102-150405"))
	keys, err := readLeaked(ctx, s, opts.from, id)
	if err != nil {
		return unsure(err, "Nothing was changed.")
	}
	fields, err := agreeOnIncident(ctx, s, opts, id, keys)
	if err != nil {
		return unsure(err, "Nothing was changed.")
	}
	if fields == nil {
		return keys.incomplete
	}
	if _, err := s.engine.WriteIncident(ctx, id, fields); err != nil {
		return unsure(err, "It is not known whether the incident was opened. This shows its progress: %s", s.commands.Apikeys("incident", "show", id))
	}
	return cmp.Or(showIncident(ctx, s, id, false), keys.incomplete)
}

// agreeOnIncident prints what an incident would do and asks whether to open it. It returns
// the fields to open it with, or nil if there is nothing to do. It changes nothing.
func agreeOnIncident(ctx context.Context, s *session, opts *incidentOptions, id string, keys *leaked) (map[string]any, error) {
	fields := keys.fields()
	fields["mode"], fields["reason"], fields["reference"] = opts.mode, opts.reason, opts.reference
	if opts.overlap.set {
		fields["overlap_period"] = int(opts.overlap.Seconds())
	}
	fields["dry_run"] = true
	preview, err := s.engine.WriteIncident(ctx, id, fields)
	if err != nil {
		return nil, err
	}
	delete(fields, "dry_run")
	if len(preview.Would) == 0 {
		s.Note("Vault refuses these keys already, so an incident would change nothing.")
		return nil, nil
	}
	shown := s.Console
	if s.Format != console.Table { // the standard output is for a program
		shown = &console.Console{Out: s.Err, Err: s.Err, Now: s.Now}
	}
	showAffected(shown, preview.Would)
	if opts.yes {
		return fields, nil
	}
	ok, err := s.Ask(questions[opts.mode], "-yes")
	if err != nil {
		return nil, err
	}
	if !ok {
		s.Note("Nothing was changed.")
		return nil, nil
	}
	return fields, nil
}

var questions = map[string]string{
	"replace": "Revoke these keys now, and create new ones?", "end": "Revoke these keys now, without new ones?",
	"rotate": "Create new keys, and accept the old ones for the overlap?", "decide": "Record the incident without changing the keys?",
}

func showAffected(c *console.Console, all []engine.Affected) {
	c.Rows("Key", "Versions", "Last used", "Affected client").WriteAll(len(all), func(i int) []string {
		a := &all[i]
		use := a.InUse
		switch use {
		case "yes":
			use = "refused: " + strings.Join(engine.ShownSources(a.Sources), ", ")
		case "no":
			use = "no client"
		default:
			use = "no use is known"
		}
		return []string{a.Name, numbers(a.Versions), c.Age(a.Used), use}
	})
	for _, a := range all {
		if a.NoSuccessor != "" {
			c.Note("%s would get no new version: %s", a.Name, engine.ShownText(a.NoSuccessor))
		}
		for _, text := range reachTexts(a.Name, a.Reach) {
			c.Tell(text)
		}
	}
}

// changeIncident changes an incident that exists, and shows it.
func changeIncident(ctx context.Context, s *session, id string, fields map[string]any) error {
	if _, err := s.engine.Incident(ctx, id, 0); err != nil {
		return unsure(noIncident(err, s, id), "Nothing was changed.") // otherwise the write would open a new one
	}
	if _, err := s.engine.WriteIncident(ctx, id, fields); err != nil {
		return unsure(err, "It is not known whether that was done. This shows its progress: %s", s.commands.Apikeys("incident", "show", id))
	}
	return showIncident(ctx, s, id, false)
}

func incidentNoteCommand() *Command {
	keys := ""
	return &Command{
		name: "incident note", usage: "ID [TEXT]", arguments: incidentNames, synopsis: "Adds a note, such as whom you have informed",
		text: `
  Adds a note to the timeline of an incident. With -keys, it also records that the
  holders of these keys have their new one.

      $ apikeys incident note leak-1 -keys=acme "called their operations"
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&keys, "keys", "", "Names of keys whose holders have the new key, separated by commas.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if len(args) == 0 {
				return wrong("expected the id of an incident, and what to note")
			}
			fields := map[string]any{"action": "note", "reason": strings.Join(args[1:], " ")}
			if keys != "" {
				fields["keys"] = keys
			}
			return changeIncident(ctx, s, args[0], fields)
		},
	}
}

func incidentCloseCommand() *Command {
	reason, force := "", false
	return &Command{
		name: "incident close", usage: "ID", arguments: incidentNames, synopsis: "Closes an incident",
		text: `
  Closes an incident when its whole checklist has passed. With -force and -reason, you
  can close it as soon as the leaked keys are revoked. If it still waits for a decision,
  -reason alone closes it as a false alarm.
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&reason, "reason", "", "Why it is closed.")
			flags.BoolVar(&force, "force", false, "Close it before the checklist is complete. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			id, err := oneArgument(args, "the id of an incident")
			if err != nil {
				return err
			}
			fields := map[string]any{"action": "close", "reason": reason}
			if force {
				fields["force"] = true
			}
			return changeIncident(ctx, s, id, fields)
		},
	}
}
