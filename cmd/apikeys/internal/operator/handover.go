// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
)

func handoverCommand() *Command {
	page, role := "", ""
	life := &duration{}
	return &Command{
		name: "handover", usage: "[NAME...]", synopsis: "Creates claim codes, with which customers get their keys",
		arguments: keyNames, values: map[string]suggestion{"role": roleNames}, formats: []string{formatCSV, console.JSON, console.YAML},
		text: `
  Creates a claim code for each key, which its customer can exchange for the key once,
  and writes a CSV file for a mail merge: name, contact, link, its last full day, and
  end of the old key, in UTC. Your token needs the policies handover and viewer. Protect
  the file like the keys themselves. A new code for a key invalidates the previous one.

      $ apikeys handover -page=https://keys.example.com/ -role=partner > mailing.csv

  Keys without a code are listed, and the exit status is then 2.
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&page, "page", "", "URL of the customer page of a gateway, with https. Without it, the CSV has codes instead of links.")
			flags.StringVar(&role, "role", "", "All keys of this role that were not fetched or used yet, except disabled and expired ones.")
			flags.Var(life, "ttl", "Lifetime of the codes, such as 14d. The default is 7 days.")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if page != "" {
				if _, err := handover.ParseURL(page); err != nil {
					return wrong("-page %s", err)
				}
			}
			var to []recipient
			listed := map[string]bool{"": true} // a second code for a key would invalidate the first
			for _, name := range args {
				// A list of names that was written on Windows has a carriage return in each line.
				if name = strings.TrimSpace(name); !listed[name] {
					listed[name] = true
					to = append(to, recipient{name: name})
				}
			}
			if (len(to) == 0) == (role == "") { // also for "$NAME" with a variable that is not set
				return wrong("expected names of keys, or -role")
			}
			if role != "" {
				var err error
				if to, err = waitingKeys(ctx, s, role); ctx.Err() != nil {
					return errors.New("interrupted. No code was made")
				} else if err != nil {
					return err
				}
				if len(to) == 0 {
					s.Note("No key of the role %s waits for its customer.", console.Plain(role))
				}
			}
			return handOver(ctx, s, to, page, life)
		},
	}
}

// code is a line of a mailing: a customer and the code for the key.
type code struct {
	Name    string `json:"name"`
	Contact string `json:"contact"`
	Link    string `json:"link"`
	LastDay string `json:"last_day"`
	// OldKeyEnds is empty if the customer has no old key, or if the key could not be read.
	OldKeyEnds string `json:"old_key_ends"`
}

// handOverAgain says what to do after a mailing that was cut off.
const handOverAgain = "Run the command again: new codes replace the first ones"

// maxForbidden is how many keys in a row a token may be refused for before the command
// gives up: it probably may hand over none.
const maxForbidden = 5

// recipient is a key to hand over, and what is known of it.
type recipient struct {
	name string
	key  *engine.Key // nil unless it was read
}

// isClosed reports whether a key in this state is refused as a whole.
func isClosed(state string) bool { return state == "disabled" || state == "expired" }

// waitingKeys returns the keys of a role that nobody has fetched or used yet.
func waitingKeys(ctx context.Context, s *session, role string) (all []recipient, err error) {
	closed := 0
	for keys, err := range s.engine.Inventory(ctx, role, false) {
		if err != nil {
			return nil, missingRole(ctx, s, role, err)
		}
		for i := range keys {
			switch k := keys[i]; {
			case k.Collected || k.Current == 0:
			case isClosed(k.State):
				closed++
			default:
				all = append(all, recipient{k.Name, &k})
			}
		}
	}
	if closed > 0 {
		s.Note("Left out, because disabled or expired: %s.", plural(closed, "key"))
	}
	return all, nil
}

// handOver makes a code for each key and writes it at once, so that no code is lost if the
// command ends early. If one key is refused, it goes on with the others.
func handOver(ctx context.Context, s *session, to []recipient, page string, life *duration) error {
	fields := map[string]any{}
	if life.set {
		fields["ttl"] = int(life.Seconds())
	}
	mailing := newMailing(s)
	if err := mailing.begin(to); err != nil {
		return fmt.Errorf("the output cannot be written: %w. No code was made", err)
	}
	progress := s.Progress("%d codes made ...")
	made, refused, forbidden := 0, 0, 0
	var denied error             // says what the token's policy lacks
	unread, why := 0, error(nil) // keys that have a code but could not be read, and the last reason
	olderEngine := false
	for i, r := range to {
		h, err := s.engine.HandOver(ctx, r.name, fields)
		if forbidden++; !engine.IsForbidden(err) {
			forbidden = 0
		}
		switch {
		case err == nil:
		case engine.IsRefusal(err) && !engine.IsEnded(err) && forbidden <= maxForbidden:
			progress.End()
			s.Note("No code for %s: %s", console.Plain(r.name), console.Plain(noCode(err)))
			refused++
			if engine.IsForbidden(err) {
				denied = err
			}
			continue
		default:
			progress.End()
			rest := fmt.Sprintf("%s; %s no code, from %s on. %s", codesMade(made), console.Subject(len(to)-i+refused, "key", "has", "have"), r.name, handOverAgain)
			if ctx.Err() != nil {
				return errors.Join(mailing.end(), fmt.Errorf("interrupted. %s", rest))
			}
			return errors.Join(mailing.end(), fmt.Errorf("%s: %w. %s", r.name, err, rest))
		}
		if isClosed(h.KeyState) {
			progress.End()
			s.Note("%s is %s: its code gives a key that is refused.", console.Plain(r.name), h.KeyState)
		}
		if r.key == nil || h.KeyState == "" { // an older engine does not say when the old key ends
			if k, err := s.engine.Key(ctx, r.name); err != nil {
				unread, why, olderEngine = unread+1, err, h.KeyState == ""
			} else {
				r.key, h.OldEnds = &k.Key, k.OldEnds(s.Now())
			}
		}
		link := h.Code
		if page != "" {
			link = page + "#" + h.Code // no log has what follows the #
		}
		if err := mailing.add(r.line(h, link, s.Now())); err != nil {
			progress.End()
			return fmt.Errorf("the output cannot be written: %w. %s before; the code for %s is lost. %s", err, codesMade(made), r.name, handOverAgain)
		}
		made++
		progress.Done(made)
	}
	progress.End()
	if unread > 0 {
		tellUnread(s, unread, olderEngine, why)
	}
	if err := mailing.end(); err != nil {
		return fmt.Errorf("the output cannot be written: %w. %s", err, handOverAgain)
	}
	if refused > 0 {
		err := fmt.Errorf("%s; %s no code", codesMade(made), console.Subject(refused, "key", "has", "have"))
		if denied != nil {
			return fmt.Errorf("%w; %w", denied, err)
		}
		return err
	}
	return nil
}

// line returns the line of the mailing for the recipient's code.
func (r recipient) line(h *engine.Handover, link string, now time.Time) code {
	c, ends := code{Name: r.name, Link: link}, h.Expires
	if r.key != nil {
		c.Contact = r.key.Contact()
		if end := r.key.Expires; !end.IsZero() && end.Before(ends) {
			ends = end // after that, the link gives a key that is refused
		}
	}
	c.LastDay = lastDay(ends, now).UTC().Format(time.DateOnly)
	if !h.OldEnds.IsZero() {
		c.OldKeyEnds = h.OldEnds.UTC().Format("2006-01-02 15:04")
	}
	return c
}

// lastDay returns a time on the last day on which a code can be exchanged until the evening: the one before it ends,
// but not before now.
func lastDay(expires, now time.Time) time.Time {
	if last := expires.Add(-24 * time.Hour); last.After(now) {
		return last
	}
	return now
}

// tellUnread says which cells of the mailing are empty because n keys could not be read. Otherwise an empty
// old_key_ends would look as if there were no old key, and the customer would be told so.
func tellUnread(s *session, n int, olderEngine bool, err error) {
	empty := "the contact is empty there"
	if olderEngine {
		empty = "old_key_ends is empty there, and perhaps the contact"
	}
	why := engine.Reason(err)
	if engine.IsForbidden(err) {
		why = "your token may not read keys. Its policy needs: " + engine.PolicyFor(s.commands.Mount, err)
	}
	s.Note("%s could not be read, so %s: %s", plural(n, "key"), empty, console.Plain(why))
}

// codesMade returns a text with the number of codes in the output.
func codesMade(n int) string { return console.Subject(n, "code", "was", "were") + " made and written" }

// noCode returns the reason why there is no code for a key.
func noCode(err error) string {
	switch {
	case engine.IsMissing(err) && engine.Reason(err) == err.Error(): // the answer has no text
		return "there is no such key"
	case engine.IsForbidden(err):
		return "your token may not hand it over"
	}
	return engine.Reason(err)
}

// mailing writes codes one by one as CSV, or at the end in the format that was asked for.
type mailing struct {
	s   *session
	csv *csv.Writer
	// all has the codes that are written at the end, because JSON and YAML are a single
	// value.
	all []code
}

func newMailing(s *session) *mailing {
	m := &mailing{s: s, all: []code{}}
	if s.Format == console.Table {
		m.csv = csv.NewWriter(s.Out)
	}
	return m
}

// begin writes the header. If a contact is known that is not ASCII, a byte-order mark comes first, without
// which Excel and Word do not read UTF-8. Other files have none, because it disturbs scripts.
func (m *mailing) begin(to []recipient) error {
	first := "name"
	if slices.ContainsFunc(to, func(r recipient) bool {
		return r.key != nil && strings.ContainsFunc(r.key.Contact(), func(c rune) bool { return c > unicode.MaxASCII })
	}) {
		first = "\uFEFF" + first
	}
	return m.write(first, "contact", "link", "last_day", "old_key_ends")
}

func (m *mailing) add(c code) error {
	if m.csv == nil {
		m.all = append(m.all, c)
	}
	return m.write(cell(c.Name), cell(c.Contact), c.Link, c.LastDay, c.OldKeyEnds)
}

func (m *mailing) write(row ...string) error {
	if m.csv == nil {
		return nil
	}
	_ = m.csv.Write(row) // csv.Error returns its error too
	m.csv.Flush()
	return m.csv.Error()
}

func (m *mailing) end() error {
	if m.csv != nil {
		return nil
	}
	_, err := m.s.Data(m.all)
	return err
}

// formula finds places where a spreadsheet would see the beginning of a formula: at the
// start of a text, and after characters that separate cells in other countries.
var formula = regexp.MustCompile(`(^|[;|])(\s*)([=+@-])`)

// cell returns s so that a spreadsheet shows it as text, and not as a formula.
func cell(s string) string { return formula.ReplaceAllString(console.Plain(s), "$1$2'$3") }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
