// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	// fewKeys and fewLines are how many keys of an incident, and lines of its history, are
	// shown. allKeys is the greatest number of keys that the engine returns, and that one
	// incident can name.
	fewKeys  = 20
	fewLines = 10
	allKeys  = 1000
)

func incidentShowCommand() *Command {
	all := false
	return &Command{
		name: "incident show", usage: "[ID]", arguments: incidentNames, synopsis: "Shows the progress of an incident, or lists open ones", reads: true,
		text: `
  Shows the affected keys, the checklist, the timeline and the next steps of an
  incident. Without an id, it lists the open incidents.
`,
		options: func(flags *flag.FlagSet) {
			flags.BoolVar(&all, "all", false, "Show all keys and the whole timeline, instead of 20 keys and 10 lines. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if len(args) == 0 {
				return listIncidents(ctx, s)
			}
			id, err := oneArgument(args, "the id of an incident")
			if err != nil {
				return err
			}
			return showIncident(ctx, s, id, all)
		},
	}
}

func listIncidents(ctx context.Context, s *session) error {
	_, open, err := s.engine.Incidents(ctx)
	if err != nil {
		return err
	}
	if done, err := s.Data(open); done {
		return err
	}
	if len(open) == 0 {
		s.Say("No incident is open.")
		return nil
	}
	ids := sortedKeys(open)
	s.Rows("Id", "State", "Mode", "Opened", "Reason").WriteAll(len(ids), func(n int) []string {
		i := open[ids[n]]
		return []string{ids[n], i.State, i.Mode, console.Date(i.Opened), i.Reason}
	})
	return nil
}

// noIncident returns an error with the command that lists the open incidents, if err means
// that this one does not exist.
func noIncident(err error, s *session, id string) error {
	if engine.IsMissing(err) {
		return fmt.Errorf("there is no incident %s. This lists those that are open: %s", id, s.commands.Apikeys("incident", "show"))
	}
	return err
}

// showIncident reads an incident and shows it.
func showIncident(ctx context.Context, s *session, id string, all bool) error {
	keys := fewKeys
	if all {
		keys = allKeys
	}
	i, err := s.engine.Incident(ctx, id, keys)
	if err != nil {
		return noIncident(err, s, id)
	}
	if done, err := s.Data(i); done {
		return err
	}
	s.Tell(fmt.Sprintf("Incident %s: %s.", i.ID, advice.State(i.State, i.Mode)))
	about := [][2]string{
		{"What happened", i.Reason}, {"Reference", i.Reference},
		{"Reported by", strings.TrimSpace(i.Source + " " + i.URL)},
		{"Opened", byWhom(console.Date(i.Opened), i.OpenedBy)},
	}
	if !i.Closed.IsZero() {
		by := ""
		if n := len(i.Timeline); n > 0 {
			by = i.Timeline[n-1].Actor // the last line is about the closing
		}
		about = append(about, [2]string{"Closed", byWhom(console.Date(i.Closed), by)}, [2]string{"Closed because", i.CloseReason})
	}
	for _, line := range about {
		if line[1] != "" {
			s.Tell(line[0] + ": " + line[1])
		}
	}
	s.Tell(advice.Progress(i))
	showKeysOf(s, i)
	showChecklist(s, i)
	showTimeline(s, i, all)
	if steps := s.commands.NextSteps(i); len(steps) > 0 {
		s.Say("\nNext steps:")
		for _, step := range steps {
			s.Tell(step.What + ":")
			s.Say("    %s", console.Plain(step.Command))
		}
	}
	return nil
}

func byWhom(when, who string) string {
	if who == "" {
		return when
	}
	return when + " by " + who
}

// showKeysOf prints the keys that are affected, and how to see the rest of them.
func showKeysOf(s *session, i *engine.Incident) {
	if i.Role != "" {
		s.Tell(fmt.Sprintf("Affected are the keys of the role %s that were accepted when the work began. This shows them:", i.Role))
		s.Say("    %s", console.Plain(s.commands.Apikeys("keys", "-role="+i.Role)))
	}
	if len(i.Affected) == 0 {
		if i.Keys > 0 {
			s.Tell("It was about " + plural(i.Keys, "key") + ".")
		}
		return
	}
	rows := make([][]string, 0, len(i.Affected))
	for _, k := range i.Affected {
		now := "refused"
		switch {
		case k.Deleted:
			now = "deleted"
		case k.Disabled:
			now = "disabled"
		case k.Accepted && k.Until.IsZero():
			now = "accepted"
		case k.Accepted:
			now = "accepted until " + console.Date(k.Until)
		}
		successor := "-"
		switch {
		case k.Successor > 0:
			successor = fmt.Sprint(k.Successor)
		case k.NoSuccessor != "":
			successor = "none yet"
		}
		rows = append(rows, []string{cmp.Or(k.Name, k.KeyID), numbers(k.Versions), now, successor})
	}
	s.Say("")
	s.Rows("Key", "Versions", "They are", "New version").Write(rows)
	for _, k := range i.Affected {
		for _, text := range reachTexts(cmp.Or(k.Name, k.KeyID), k.Reach) {
			s.Tell(text)
		}
	}
	if more := i.Keys - len(i.Affected); more > 0 {
		s.Tell(fmt.Sprintf("... and %d more. This shows all:", more))
		s.Say("    %s", console.Plain(s.commands.Apikeys("incident", "show", i.ID, "-all")))
	}
}

// reachTexts says what an incident does to a key beyond the API keys that were given.
func reachTexts(name string, r response.Reach) (texts []string) {
	if len(r.Exchanged) > 0 {
		texts = append(texts, fmt.Sprintf("%s: version %s was issued for the leaked key at rotate-self, to the customer or to an attacker, and ends with it.",
			name, numbers(r.Exchanged)))
	}
	if len(r.Secondary) > 0 {
		texts = append(texts, fmt.Sprintf("%s: the new key also replaces the secondary imported version %s, whose overlap ends at %s UTC.",
			name, numbers(r.Secondary), console.Date(r.SecondaryEnds)))
	}
	return texts
}

func numbers(all []int) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(all), " ", ", "), "[]")
}

func showChecklist(s *session, i *engine.Incident) {
	if i.Mode != "decide" {
		s.Say("")
		s.Rows("Item", "State", "Condition", "Evidence").WriteAll(len(i.Checklist), func(n int) []string {
			c := &i.Checklist[n]
			return []string{c.Item, c.State, advice.CheckText(c.Item), engine.ShownText(c.Evidence)}
		})
	}
	for _, f := range i.Failures {
		s.Tell(f.Key + ": " + f.Error)
	}
}

// showTimeline prints what happened, notes included, the latest last.
func showTimeline(s *session, i *engine.Incident, all bool) {
	lines := i.Timeline
	if !all {
		lines = lines[max(0, len(lines)-fewLines):]
	}
	if len(lines) == 0 {
		return
	}
	s.Say("")
	if left := len(i.Timeline) - len(lines); left > 0 {
		s.Tell(fmt.Sprintf("%s before these: see them with -all.", plural(left+i.Dropped, "line")))
	}
	s.Rows("When", "Who", "What").WriteAll(len(lines), func(n int) []string {
		return []string{console.Date(lines[n].Time), cmp.Or(lines[n].Actor, "-"), lines[n].Text}
	})
}
