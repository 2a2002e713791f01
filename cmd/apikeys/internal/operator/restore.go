// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/backup"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

type restoreOptions struct{ yes, giveBack, try bool }

// RestoreSummary is what `apikeys restore` prints as JSON or YAML.
type RestoreSummary struct {
	DryRun   bool                   `json:"dry_run"`
	Keys     []response.RestoredKey `json:"keys"`
	Settings []backup.Difference    `json:"settings"`
	// Unknown has the ids of keys that the export could not read.
	Unknown []string `json:"unknown,omitempty"`
}

func restoreCommand() *Command {
	opts := &restoreOptions{}
	return &Command{
		name: "restore", usage: "FILE", arguments: files,
		synopsis: "Repairs the keys after a snapshot of Vault was restored",
		text: `
  Compares a file of apikeys export with the mount, shows the differences, and asks twice:
  whether to end and restrict again what was over, and whether to give back the keys and
  versions that were created since the snapshot. Then it lists the clients that need a
  new key. Of roles it applies only restrictions. You can repeat it.

      $ apikeys restore before-the-restore.jsonl

  The exit status is 3 if a client needs a new key, or a setting differs.
`,
		options: func(flags *flag.FlagSet) {
			flags.BoolVar(&opts.yes, "yes", false, "Answer both questions with yes. The default is false.")
			flags.BoolVar(&opts.giveBack, "give-back", true, "With false, only end and restrict. The default is true.")
			flags.BoolVar(&opts.try, "dry-run", false, "Show the changes without making them. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			name, err := oneArgument(args, "a file")
			if err != nil {
				return err
			}
			in, err := openInput(ctx, name, s.In)
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()
			f, err := backup.Read(in)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return restore(ctx, s, f, *opts)
		},
	}
}

func restore(ctx context.Context, s *session, f *backup.File, opts restoreOptions) error {
	present, err := backup.Settings(ctx, s.engine)
	if err != nil {
		return err
	}
	keys, result := f.Keys(), RestoreSummary{DryRun: true, Unknown: f.Damaged, Settings: append([]backup.Difference{}, backup.Compare(f.Settings, present)...)}
	apply := func(doing string, try bool) (err error) {
		progress := s.Progress("%d keys " + doing + " ...")
		defer progress.End()
		result.Keys, err = s.engine.Restore(ctx, keys, opts.giveBack, try, progress.Done)
		return err
	}
	if err := apply("compared", true); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	takes, gives := result.showChanges(s)
	if opts.try || takes+gives == 0 {
		s.Note("Nothing was changed.")
		result.DryRun = opts.try
		return result.end(s)
	}
	// Both answers come first, so that no client is refused between the two steps.
	if takes > 0 && !opts.yes {
		if ok, err := s.Ask(fmt.Sprintf("End or restrict %d again?", takes), "-yes"); err != nil || !ok {
			s.Note("Nothing was changed.")
			return err
		}
	}
	if gives > 0 && !opts.yes {
		if opts.giveBack, err = s.Ask(fmt.Sprintf("Give back what was created or allowed for %s?", plural(gives, "key")), "-yes"); err != nil {
			return err
		}
	}
	for _, d := range result.Settings {
		if len(d.Restrictions) > 0 {
			if failed := s.engine.SetRole(ctx, d.Path, d.Restrictions); failed != nil { // the keys cannot wait for it
				err = cmp.Or(err, fmt.Errorf("%s: %w", d.Path, failed))
			}
		}
	}
	if err := cmp.Or(apply("restored", false), err); err != nil {
		return fmt.Errorf("%w. Run the same command again to continue", err)
	}
	result.DryRun = false
	s.Note("Done.")
	return result.end(s)
}

// showChanges prints what would change, and returns for how many keys and roles something is taken, and given.
func (r *RestoreSummary) showChanges(s *session) (takes, gives int) {
	var taken, given []string
	for _, d := range r.Settings {
		if len(d.Restrictions) > 0 {
			taken = append(taken, d.Path+": "+backup.Text(d.Restrictions))
		}
	}
	for _, k := range r.Keys {
		if len(k.Taken) > 0 {
			taken = append(taken, cmp.Or(k.Name, k.KeyID)+": "+strings.Join(k.Taken, ", "))
		}
		if len(k.Given) > 0 {
			given = append(given, cmp.Or(k.Name, k.KeyID)+": "+strings.Join(k.Given, ", "))
		}
	}
	for i, lines := range [][]string{taken, given} {
		if more := len(lines) - maxProblems; more > 0 {
			lines = append(lines[:maxProblems:maxProblems], fmt.Sprintf("... and %d more: -dry-run -format=json has all of them.", more))
		}
		section(s.Note, []string{"To end or restrict again:", "To give back:"}[i], lines)
	}
	return len(taken), len(given)
}

// end prints what is left for people to do. It returns errNeeds if there is anything.
func (r *RestoreSummary) end(s *session) error {
	var refused, unstored, links, settings []string
	for _, k := range r.Keys {
		name := cmp.Or(k.Name, "the leased key "+k.KeyID)
		if len(k.Missing) > 0 || k.Problem != "" {
			refused = append(refused, name+": "+cmp.Or(k.Problem, fmt.Sprintf("refused with version %s", strings.Trim(fmt.Sprint(k.Missing), "[]"))))
		}
		if k.Unstored {
			unstored = append(unstored, name)
		} else if k.LinkLost {
			links = append(links, name)
		}
	}
	for _, d := range r.Settings {
		switch {
		case d.Deleted:
			settings = append(settings, d.Path+" had been deleted")
		case d.Lost:
			settings = append(settings, d.Path+" is lost: "+backup.Text(d.Others))
		case len(d.Others) > 0:
			settings = append(settings, d.Path+" had "+backup.Text(d.Others))
		}
	}
	r.Keys = append([]response.RestoredKey{}, r.Keys...)
	if done, err := s.Data(r); err != nil {
		return err
	} else if !done {
		section(s.Say, "These clients may be refused, until they get a new key:", refused)
		section(s.Say, "These keys are accepted, but Vault cannot deliver them. Rotate each whose client reads it from Vault, or has not got it yet:", unstored)
		section(s.Say, "These clients had a link that does not work any more. Send them another:", links)
		section(s.Say, "These settings differ. Write them again if you still want them:", settings)
		section(s.Say, "The keys with these ids were damaged, and are as in the snapshot. End those that had ended or leaked since:", r.Unknown)
	}
	if len(refused)+len(unstored)+len(links)+len(settings)+len(r.Unknown) > 0 {
		return errNeeds
	}
	return nil
}

// section prints a heading with its lines, if there are any.
func section(say func(string, ...any), heading string, lines []string) {
	if len(lines) > 0 {
		say("%s", heading)
	}
	for _, line := range lines {
		say("  %s", console.Plain(line))
	}
}
