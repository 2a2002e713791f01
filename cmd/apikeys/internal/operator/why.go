// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/leaks"
)

func whyCommand() *Command {
	return &Command{
		name: "why", usage: "NAME", arguments: keyNames, synopsis: "Shows why a client is refused, and what helps", reads: true,
		text: `
  Shows why a client is refused, or was refused recently, and which command helps. NAME
  is the name of its key, part of the customer's own name or contact, or a value of its
  metadata, such as a customer number. With - instead of NAME, the key itself is read
  from standard input, without showing it. Of a deleted key, it shows who deleted it.

      $ apikeys why acme
`,
		run: func(ctx context.Context, s *session, args []string) error {
			name, err := oneArgument(args, "the name of a key")
			if err != nil {
				return err
			}
			return why(ctx, s, name)
		},
	}
}

// customerKey returns the name of the key that belongs to a customer, whose own name or contact has
// text in it. It returns "" if there is none, and an error if there are several.
func customerKey(ctx context.Context, s *session, text string) (string, error) {
	const most = 6
	progress := s.Progress("%d keys read ...")
	defer progress.End()
	found, err := s.engine.OfCustomer(ctx, text, most, progress.Done)
	if err != nil || len(found) == 0 {
		return "", nil //nolint:nilerr // the error about the name says more
	}
	if len(found) > 1 {
		names := make([]string, len(found))
		for i := range found {
			names[i] = withCustomer(found[i].Name, found[i].Metadata)
		}
		more := ""
		if len(names) == most {
			names, more = names[:most-1], " and others"
		}
		return "", fmt.Errorf("several keys belong to customers with that name or contact: %s%s. Give the name of one", strings.Join(names, ", "), more)
	}
	return found[0].Name, nil
}

// namedKey returns text if it is the name of a key. Otherwise it returns the name of the key of the customer
// whose own name or contact has text in it, or text if there is none.
func namedKey(ctx context.Context, s *session, text string) (string, error) {
	if _, err := s.engine.Identify(ctx, "name", text); !engine.IsMissing(err) && !engine.IsUnfit(err) {
		return text, nil
	}
	found, err := customerKey(ctx, s, text)
	if derived := imports.KeyName(text); err == nil && found == "" && derived != "" && derived != text {
		// A write of custom_metadata removes the customer's own name, after which an import has named the key.
		if k, err := s.engine.Key(ctx, derived); err == nil && k.Customer() == "" {
			found = derived
		}
	}
	if err != nil || found == "" {
		return text, err
	}
	s.Note("The key of %s is %s.", console.Plain(text), found)
	return found, nil
}

func why(ctx context.Context, s *session, name string) error {
	what := "name"
	if name == "-" {
		s.Note("Paste the API key, and end with a line break:")
		pasted, err := leaks.ReadOne(ctx, s.In, s.Err)
		if err != nil {
			return err
		}
		if len(pasted) > 1 {
			return fmt.Errorf("expected one API key, got %d lines", len(pasted))
		}
		what, name = "api_key", pasted[0]
	}
	progress := s.Progress("%d answers of Vault read ...")
	defer progress.End()
	if what == "name" {
		var err error
		if name, err = namedKey(ctx, s, name); err != nil {
			return err
		}
	}
	id, err := s.engine.Identify(ctx, what, name)
	known := err == nil && (id.KeyID != "" || id.Name != "")
	if engine.IsMissing(err) && what == "name" || err == nil && !known {
		deleted, err := s.advisor().Deleted(ctx, name)
		if err != nil {
			return err
		}
		if deleted != nil {
			progress.End()
			return showWhy(s, deleted.Name, "NOT_FOUND", []advice.Advice{deleted.Advice})
		}
	}
	if what == "name" && (engine.IsMissing(err) || engine.IsUnfit(err)) {
		reason, _, _ := strings.Cut(engine.Reason(err), ";") // the rest speaks of fields
		if engine.IsUnfit(err) {
			reason = fmt.Sprintf("no customer has %q in their name or contact", name)
		}
		return fmt.Errorf("%s. `%s` lists all, and `%s` reads an API key itself. `%s` also has keys that were deleted more than %d days ago",
			reason, s.commands.Apikeys("keys"), s.commands.Apikeys("why", "-"), s.commands.Apikeys("report"), advice.DeletedDays)
	}
	if err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("no key of this mount has this API key (%s): it is mistyped, cut off, or belongs elsewhere. "+
			"If it was imported, its key may have been deleted: `%s` finds that by its name", id.Code, s.commands.Apikeys("why", "NAME"))
	}
	all, err := s.advisor().Identified(ctx, id)
	if err != nil {
		return err
	}
	if what == "name" {
		if similar := similarKeys(ctx, s, id.Name); len(similar) > 0 {
			all = append(all, advice.Advice{Text: fmt.Sprintf("This is about %s. Similar names: %s.",
				withCustomer(id.Name, id.Metadata), strings.Join(similar, ", "))})
		}
	}
	progress.End()
	return showWhy(s, id.Name, id.Code, all)
}

func showWhy(s *session, name, code string, all []advice.Advice) error {
	if done, err := s.Data(map[string]any{"name": name, "code": code, "advice": all}); done {
		return err
	}
	for _, a := range all {
		s.Tell(engine.ShownText(a.Text))
		if a.Command != "" {
			s.Say("\n    %s\n", console.Plain(a.Command))
		}
	}
	return nil
}

// similarKeys returns the first keys that may be meant instead of name, with their customers. An import gives
// Müller and Muller the names muller and Muller, or adds a number to one of them. It returns nothing if the token
// may not list keys.
func similarKeys(ctx context.Context, s *session, name string) (similar []string) {
	const most = 5
	pattern := regexp.MustCompile(`(?i)^` + regexp.QuoteMeta(name) + `(-\d)?$`)
	names, _ := s.engine.Names(ctx, "")
	for _, other := range names {
		if other == name || len(similar) == most || !pattern.MatchString(other) {
			continue
		}
		if k, err := s.engine.Key(ctx, other); err == nil {
			other = withCustomer(other, k.Metadata)
		}
		similar = append(similar, other)
	}
	return similar
}

// withCustomer returns the name of a key, and that of its customer if it is another.
func withCustomer(name string, metadata map[string]string) string {
	if customer := (&engine.Key{Metadata: metadata}).Customer(); customer != "" {
		return name + " (" + customer + ")"
	}
	return name
}
