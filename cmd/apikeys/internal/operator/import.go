// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for -timezone, on systems without zone files

	"golang.org/x/text/encoding/htmlindex"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// importOptions says what to import, and how.
type importOptions struct {
	file                    string
	role, report            string
	columns, keep           string
	dates, text             string
	zone, page              string
	life                    duration
	yes, try                bool
	disable, update, create bool
	options                 imports.Options
	// created are the new customers whose keys were made, and are enabled.
	created []recipient
}

func importCommand() *Command {
	opts := &importOptions{}
	return &Command{
		name: "import", usage: "FILE", arguments: files,
		values:   map[string]suggestion{"role": roleNames, "report": files, "dates": oneOf(string(imports.DayFirst), string(imports.MonthFirst))},
		synopsis: "Imports customers and their keys from a file",
		text: `
  Imports API keys from another system, so that customers can keep them. It reads CSV,
  TSV, JSON, JSON lines, YAML, and exports of Apigee, AWS API Gateway, Axway, Azure API
  Management, Envoy Gateway, Kong, LiteLLM and Zuplo. It shows the changes, and asks
  before it makes them. No output contains a key.

      $ apikeys import -role=partner customers.csv
      $ apikeys import -role=partner -map=name=customer_id,key=apiKey export.json
      $ apikeys import -role=partner -create -page=https://keys.example.com/ new.csv > mailing.csv

  Refused rows are listed with the reason. Correct them in the file, and repeat the
  command: imported keys do not change.

  The exit status is 0 if every row is valid, 1 for invalid arguments, and 2 if rows
  were refused, or after another error.
`,
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&opts.role, "role", "", "Role of the keys, unless a column of FILE has one.")
			flags.StringVar(&opts.columns, "map", "", "Columns with unusual names, such as name=customer_id,key=apiKey. Without a name after the "+
				"=, no column is used. If several columns mark blocked customers, repeat enabled or disabled. You can set "+strings.Join(imports.Fields(), ", ")+
				". A role is for another schedule: map plans to scopes, or store them as metadata.")
			flags.StringVar(&opts.keep, "metadata", "",
				"Columns to store with the key as metadata, separated by commas. Each is stored under the name that you type, but Account No. becomes account-no.")
			flags.StringVar(&opts.report, "report", "",
				"Write a CSV file with the result of each row.")
			flags.StringVar(&opts.dates, "dates", "",
				"Order of day and month in dates such as 03/04/2026: dmy or mdy. By default, other dates in the column show it; otherwise the row "+
					"is refused.")
			flags.StringVar(&opts.text, "encoding", "",
				"Encoding of a file that is neither UTF-8 nor UTF-16, such as windows-1250. The default is windows-1252.")
			flags.StringVar(&opts.zone, "timezone", "", "Time zone of dates that have none, such as America/Los_Angeles. The default is UTC.")
			flags.BoolVar(&opts.update, "update", false,
				"Also write the metadata in FILE, such as a new contact, to keys that exist. Their other metadata stays. The default is false.")
			flags.BoolVar(&opts.create, "create", false, "Create a key for each row without one, and write their claim codes to standard output, as "+
				"handover does. Your token also needs the policy handover. The default is false.")
			flags.StringVar(&opts.page, "page", "", "With -create: URL of the customer page of a gateway, for links instead of codes.")
			flags.Var(&opts.life, "ttl", "With -create: lifetime of the codes, such as 14d. The default is 7 days.")
			flags.BoolVar(&opts.yes, "yes", false, "Do not ask. The default is false.")
			flags.BoolVar(&opts.try, "dry-run", false, "Show the changes without making them. The default is false.")
			flags.BoolVar(&opts.disable, "disable", false,
				"Also disable keys that were imported before, if their customers are blocked in FILE. The default is false.")
		},
		run: func(ctx context.Context, s *session, args []string) (err error) {
			if opts.file, err = oneArgument(args, "a file"); err != nil {
				return err
			}
			if opts.options, err = opts.read(); err != nil {
				return err
			}
			if opts.create {
				return importAndCreate(ctx, s, opts)
			}
			return importFile(ctx, s, opts)
		},
	}
}

// read returns the options for package imports that follow from the flags.
func (w *importOptions) read() (imports.Options, error) {
	o := imports.Options{Role: w.role, Columns: map[string]string{}, Dates: imports.DateOrder(w.dates), Create: w.create}
	if !slices.Contains([]imports.DateOrder{"", imports.DayFirst, imports.MonthFirst}, o.Dates) {
		return o, wrong("-dates must be dmy, for the day first, or mdy, for the month first")
	}
	if !w.create && (w.page != "" || w.life.set) {
		return o, wrong("-page and -ttl are for the codes that -create makes")
	}
	if _, err := handover.ParseURL(w.page); w.page != "" && err != nil {
		return o, wrong("-page %s", err)
	}
	if w.life.set && (w.life.Duration < time.Minute || w.life.Duration > 90*24*time.Hour) { // the engine would say so after the keys are made
		return o, wrong("-ttl must be between 1m and 90d")
	}
	var err error
	if o.Zone, err = time.LoadLocation(w.zone); err != nil {
		return o, wrong("-timezone must be the name of one, such as Europe/Berlin or UTC")
	}
	if w.text != "" {
		if o.Encoding, err = htmlindex.Get(w.text); err != nil {
			return o, wrong("-encoding must be the name of one, such as windows-1250 or shift_jis")
		}
	}
	if w.keep != "" {
		o.Metadata = strings.Split(w.keep, ",")
	}
	for pair := range strings.SplitSeq(w.columns, ",") {
		if pair == "" {
			continue
		}
		field, column, ok := strings.Cut(pair, "=")
		if field = strings.TrimSpace(field); !ok || !slices.Contains(imports.Fields(), field) {
			return o, wrong("-map must be pairs such as name=customer_id,key=apiKey, of %s", strings.Join(imports.Fields(), ", "))
		}
		column = strings.TrimSpace(column)
		if before := o.Columns[field]; before != "" && (field == imports.FieldEnabled || field == imports.FieldDisabled) {
			column = before + "," + column // several columns can say who is blocked
		}
		o.Columns[field] = column
	}
	return o, nil
}

// importAndCreate imports a file, and writes the codes for the new customers in it. All else goes to standard error.
func importAndCreate(ctx context.Context, s *session, opts *importOptions) error {
	aside := *s
	aside.Console = &console.Console{In: s.In, Out: s.Err, Err: s.Err, Format: console.Table, Now: s.Now, Stop: s.Stop}
	err := importFile(ctx, &aside, opts)
	if len(opts.created) == 0 {
		return err
	}
	if failed := handOver(ctx, s, opts.created, opts.page, &opts.life); failed != nil {
		s.Note("The new keys exist, so another import makes no codes. Make the missing ones with: %s", s.commands.Apikeys("handover", "NAME..."))
		return errors.Join(err, failed)
	}
	return err
}

func importFile(ctx context.Context, s *session, opts *importOptions) error {
	if opts.role != "" {
		if err := checkRole(ctx, s, opts.role); err != nil {
			return err
		}
	}
	in, err := openInput(ctx, opts.file, s.In)
	if ctx.Err() != nil {
		return nothingImported(ctx, err)
	}
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	progress := s.Progress("%d rows read ...")
	opts.options.Now = s.Now()
	opts.options.Each = func(rows int) error {
		progress.Done(rows)
		return ctx.Err()
	}
	file, err := imports.Open(in, opts.options)
	progress.End()
	if err != nil {
		return nothingImported(ctx, fmt.Errorf("%s: %w", opts.file, err))
	}
	describe(s, opts, file)
	if opts.role == "" && !file.HasRole {
		return wrong("-role is missing: it says how the keys rotate%s", rolesThereAre(ctx, s))
	}
	if opts.disable && !file.HasEnabled {
		return wrong("-disable needs a column that marks blocked customers: name it, as in -map=enabled=Status")
	}
	run := &importRun{session: s, file: file, name: opts.file, opts: opts}
	if opts.report != "" {
		if run.report, err = newImportReport(opts.report, in, file, opts.options.Encoding != nil); err != nil {
			return err
		}
	}
	return run.all(ctx)
}

// maxColumns bounds the columns of each kind that are named.
const maxColumns = 20

// describe prints which kind of file was recognised, and what is read from it.
func describe(s *session, opts *importOptions, file *imports.File) {
	if file.System.Name == "" {
		s.Note("%s is %s.", opts.file, file.Kind)
	} else {
		s.Note("%s is %s of %s.", opts.file, file.Kind, file.System.Name)
	}
	if len(file.System.Headers) > 0 {
		s.Note("By default, clients of %s send their keys where the gateway does not look. Its configuration needs this, or they get 401:\n%s",
			file.System.Name, keyBlock(file.System))
	}
	if file.Local && opts.zone == "" {
		s.Note("Dates without a time zone are read as UTC. If they are local, give -timezone, such as -timezone=America/Los_Angeles.")
	} else if file.Local {
		s.Note("Dates without a time zone are read as %s.", opts.options.Zone)
	}
	if file.Hashed {
		s.Note("Each key has the form of a SHA-256. If these are digests of the keys, say -map=sha256=COLUMN, with the name of their column.")
	}
	if file.Unquoted > 0 {
		s.Note("The ' before %s, which programs write for spreadsheets, is ignored.", plural(file.Unquoted, "key"))
	}
	if file.Sample != "" {
		s.Note("The text is not UTF-8, and was read as Windows-1252. Is this name right: %s? If not, give -encoding, such as -encoding=windows-1250.",
			console.Plain(file.Sample))
	}
	unused := slices.Clone(file.Unused[:min(len(file.Unused), maxColumns)])
	for i := range unused {
		unused[i] = imports.Typeable(unused[i])
	}
	for _, say := range []struct {
		what    string
		columns []string
		then    string
	}{
		{"Taken: ", file.Taken, "."},
		{"Metadata: ", file.Kept, "."},
		{"Unused columns: ", file.Unused, fmt.Sprintf(". To store them with the key, add -metadata=%q", strings.Join(unused, ","))},
		{"Duplicate columns, of which the first is used: ", file.Twice, "."},
		{"There is no column ", file.Missing, "."},
	} {
		if n := len(say.columns); n > 0 {
			s.Note("%s%s%s", say.what, console.Plain(phrase.Few(say.columns, maxColumns, n)), say.then)
		}
	}
	if n := len(file.Status); n > 0 {
		says := "column " + file.Status[0] + " says"
		if n > 1 {
			says = "columns " + strings.Join(file.Status, ", ") + " say"
		}
		who, columns := "who is blocked", file.StatusMap()
		if strings.Contains(columns, imports.FieldExpires+"=") {
			who += ", or when a key ends"
		}
		s.Note("If the %s %s, add -map=%q. Otherwise the keys of blocked customers work again.", console.Plain(says), who, columns)
	}
}

// keyBlock returns the block of the gateway's configuration with which it also finds keys where the clients of a system send them.
func keyBlock(system imports.System) string {
	return fmt.Sprintf("  key {\n    headers = [\"%s\", \"Authorization\", \"X-API-Key\"]\n    query   = %q\n  }", strings.Join(system.Headers, `", "`), system.Query)
}
