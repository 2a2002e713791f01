// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// markdown is a format that only doctor has, for a daily message.
const markdown = "markdown"

func doctorCommand() *Command {
	return &Command{
		name: "doctor", synopsis: "Lists refused clients and other items that need attention", reads: true,
		text: `
  Checks incidents, refused clients, rollovers, new keys that were not fetched, roles,
  verifiers and webhooks. It lists items that need attention, the most urgent first,
  with the command that helps, and then what is only good to know. The exit
  status is 3 if an item needs attention, or else 2 if your token may not look for urgent
  ones. -format=markdown is for chats.

      $ apikeys doctor
`,
		formats: append(slices.Clone(commonFormats), markdown),
		run:     func(ctx context.Context, s *session, _ []string) error { return doctor(ctx, s) },
	}
}

// doctor prints what the advisor has found.
func doctor(ctx context.Context, s *session) error {
	progress := s.Progress("%d of " + strconv.Itoa(advice.Checkups) + " checks done ...")
	defer progress.End()
	look := s.advisor()
	look.Done = progress.Done
	said := map[advice.Advice]bool{}
	show := func(found []advice.Finding) {
		printFindings(s.Console, slices.DeleteFunc(slices.Clone(found), func(f advice.Finding) bool { return said[f.Advice] }))
		for _, f := range found {
			said[f.Advice] = true
		}
	}
	if s.Format == console.Table {
		look.Urgent = func(found []advice.Finding) {
			if slices.ContainsFunc(found, func(f advice.Finding) bool { return !said[f.Advice] }) {
				progress.Aside(func() { show(found) })
			}
		}
	}
	r, err := look.Examine(ctx)
	if err != nil && len(said) > 0 {
		return unsure(err, "Nothing was changed. The list above is incomplete.")
	}
	if err != nil {
		return err
	}
	progress.End()
	if done, err := s.Data(r); err != nil {
		return err
	} else if !done {
		show(look.Summarize(r.Findings, maxAlike))
		printKnown(s.Console, r, look.Summarize(r.Ending, maxAlike))
		printRest(s.Console, r)
	}
	switch {
	case len(r.Findings) > 0:
		return errNeeds
	case r.Denied:
		return errors.New("urgent items may be missing, because your token may not look for all of them")
	}
	return nil
}

func printFindings(c *console.Console, found []advice.Finding) {
	for _, f := range found {
		text := engine.ShownText(f.Text)
		if f.Contact != "" {
			text += " Contact: " + f.Contact + "."
		}
		if !f.By.IsZero() {
			text += " By " + console.Date(f.By) + "."
		}
		command := "    %s" // on one line, so that it can be copied
		if c.Format == markdown {
			command = "\n  ```\n  %s\n  ```"
			c.Say("- %s", escapeMarkdown(console.Plain(text)))
		} else {
			c.Tell(text)
		}
		if f.Command != "" {
			c.Say(command, console.Plain(f.Command))
		}
	}
}

// maxAlike is how many findings of one kind are printed one by one, unless they are urgent.
const maxAlike = 3

// printKnown prints what needs nobody, each kind in one line, and which keys end in the next days.
func printKnown(c *console.Console, r *advice.Report, ending []advice.Finding) {
	if len(r.Known)+len(ending) == 0 {
		return
	}
	if len(r.Findings) > 0 {
		c.Say("")
	}
	c.Tell("Good to know:")
	if c.Format == markdown {
		c.Say("") // otherwise some readers take the list for a part of the line above
	}
	for _, f := range r.Known {
		f.Text, f.Command = f.Text+" See: "+f.Command, ""
		printFindings(c, []advice.Finding{f})
	}
	printFindings(c, ending)
}

// printRest prints what is well, and what could not be looked at.
func printRest(c *console.Console, r *advice.Report) {
	if len(r.Findings)+len(r.Known)+len(r.Ending) > 0 {
		c.Say("")
	}
	if len(r.Well) > 0 {
		c.Tell("Well: " + strings.Join(r.Well, "; ") + ".")
	}
	if !r.RefusalsSince.IsZero() {
		c.Tell("Refused clients are known since " + console.Date(r.RefusalsSince) + ", when the plugin started.")
	}
	for _, text := range r.Unseen {
		c.Tell("Not checked: " + text)
	}
}

// escapeMarkdown escapes text that users have typed, so that it is not taken for markup.
func escapeMarkdown(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strings.ContainsRune("\\`*_{}[]<>#|!~&@", r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
