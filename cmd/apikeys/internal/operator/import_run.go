// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
)

// The results of a row. The first three are those of the engine.
const (
	importCreated   = "created"
	importUnchanged = "unchanged"
	importFailed    = "failed"
	// importUnknown is the result of a row that was sent but got no answer, importWaiting
	// that of one that was not sent because the import ended before it.
	importUnknown = "unknown"
	importWaiting = "waiting"
)

const (
	// importBatch is how many rows one request has.
	importBatch = 500
	// maxProblems bounds the refused rows that are shown one by one.
	maxProblems = 50
)

// ImportedRow is the result of a row. It never has a key.
type ImportedRow struct {
	Row      int    `json:"row"`
	Customer string `json:"customer"`
	Name     string `json:"name"`
	Result   string `json:"result"`
	Error    string `json:"error,omitempty"`
	// Note says what is special about a row that was not refused.
	Note string `json:"note,omitempty"`
}

// ImportSummary is what `apikeys import` prints as JSON or YAML.
type ImportSummary struct {
	File      string        `json:"file"`
	DryRun    bool          `json:"dry_run"`
	Created   int           `json:"created"`
	Unchanged int           `json:"unchanged"`
	Disabled  int           `json:"disabled"`
	Updated   int           `json:"updated"`
	Failed    int           `json:"failed"`
	Refused   []ImportedRow `json:"refused"`
}

// importRun reads a file twice: once to say what would happen, and once to import it.
type importRun struct {
	*session
	file *imports.File
	name string
	opts *importOptions
	// report is nil if none was asked for.
	report *importReport
	// counts has the number of rows with each result, in the present pass.
	counts map[string]int
	// ended are the new keys that have ended already, by the dates in the file. weak are those that
	// can be guessed, and returned those whose names belonged to keys that were deleted.
	ended, weak, returned someKeys
	// deleted has the names of keys that have ended versions. It is nil until the first new key.
	deleted map[string]bool
	// keyless is the first refused row whose customer needs a new key.
	keyless imports.Row
	// offs are the new keys that are disabled, and ending those that end later, because the file
	// says that their customers are blocked.
	offs, ending someKeys
	// disabled and updated are the keys that -disable and -update have changed in the present pass, or would.
	// made are those that -create has made.
	disabled, updated, made someKeys
	// blocked is the number of rows that were refused because -disable was not given.
	blocked int
	// refused has the first maxProblems rows that were refused, or all of them if the
	// output is for a program.
	refused []ImportedRow
}

// all says what would happen, asks whether to go on, and imports the rows.
func (r *importRun) all(ctx context.Context) error {
	opts := r.opts
	defer func() { _ = r.report.close() }() // for returns before the end, which checks the error
	if opts.try {
		if err := r.report.begin(); err != nil {
			return err
		}
	}
	if err := r.pass(ctx, true); err != nil {
		return nothingImported(ctx, err)
	}
	fresh := r.counts[importCreated]
	r.showRefused()
	r.Note("%s to import, %d unchanged, %d refused.", plural(fresh, "key"), r.counts[importUnchanged], r.counts[importFailed])
	r.noteNew()
	if opts.try {
		return r.end(true)
	}
	if fresh+r.disabled.n+r.updated.n > 0 && !opts.yes {
		ok, err := r.Ask(r.question(fresh), "-yes")
		if ctx.Err() != nil {
			return nothingImported(ctx, nil)
		}
		if err != nil {
			return err
		}
		if !ok {
			r.Note("%s.", r.nothing())
			return nil
		}
	}
	if fresh+r.disabled.n+r.updated.n == 0 && r.report == nil {
		return r.end(false)
	}
	if err := r.report.begin(); err != nil {
		return nothingImported(ctx, err)
	}
	shown := r.refused
	if err := r.pass(ctx, false); err != nil {
		return err
	}
	r.showUnforeseen(shown)
	return r.end(false)
}

// nothingImported returns the error of an import that ends before its first key.
func nothingImported(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted. Nothing was imported")
	}
	return fmt.Errorf("%w. Nothing was imported", err)
}

// end prints what was done. It returns an error with the number of rows that were refused,
// if there are any.
func (r *importRun) end(try bool) error {
	unwritten := r.report.close()
	summary := ImportSummary{
		File: r.name, DryRun: try, Created: r.counts[importCreated], Unchanged: r.counts[importUnchanged], Disabled: r.disabled.n, Updated: r.updated.n,
		Failed: r.counts[importFailed], Refused: append([]ImportedRow{}, r.refused...),
	}
	if done, err := r.Data(summary); err != nil {
		return err
	} else if !done && !try {
		before := summary.Unchanged + r.counts[importDisabled] + r.counts[importUpdated]
		r.Say("Imported %s; %d were there before, and %s refused.", plural(summary.Created, "key"), before, console.Subject(summary.Failed, "row", "was", "were"))
		if r.disabled.n > 0 {
			r.Say("Disabled %s.", plural(r.disabled.n, "key"))
		}
		if r.updated.n > 0 {
			r.Say("Updated the metadata of %s.", plural(r.updated.n, "key"))
		}
	}
	if try {
		r.Note("%s, since this was a dry run.", r.nothing())
	}
	if unwritten != nil {
		return unwritten
	}
	if r.report != nil {
		r.Note("%s has the result of each row.", r.report.name)
	}
	return r.errRefused(try)
}

// pass reads the file from its beginning, and imports its rows, or only checks them if try
// is set.
func (r *importRun) pass(ctx context.Context, try bool) error {
	r.counts, r.refused, r.keyless = map[string]int{}, nil, imports.Row{}
	r.ended, r.weak, r.returned = someKeys{}, someKeys{}, someKeys{}
	r.updated, r.made = someKeys{}, someKeys{}
	r.offs, r.ending, r.disabled, r.blocked = someKeys{}, someKeys{}, someKeys{}, 0
	what := "%d rows imported ..."
	if try {
		what = "%d rows checked ..."
	}
	progress := r.Progress(what)
	defer progress.End()
	var batch []imports.Row
	var stopped error
	read := 0
	send := func() {
		if stopped == nil {
			stopped = r.send(ctx, batch, try)
		} else {
			r.leave(batch, importWaiting, "the import ended before this row")
		}
		batch = batch[:0]
		r.report.flush()
		progress.Done(read)
	}
	for row, err := range r.file.Rows() {
		if err != nil {
			if stopped == nil {
				stopped = fmt.Errorf("%s: %w", r.name, err)
			}
			break
		}
		read++
		if row.Fault == "" && row.Item["role"] == "" {
			row.Fault = "there is no role: give -role, or fill in the column"
		}
		if batch = append(batch, row); len(batch) == importBatch {
			send()
		}
		if stopped != nil && r.report == nil {
			break
		}
	}
	send()
	if stopped == nil || try {
		return stopped
	}
	rest := "existing keys do not change"
	if done := r.counts[importCreated] + r.counts[importUnchanged] + r.counts[importDisabled]; done > 0 {
		rest = fmt.Sprintf("at least %s in the engine", console.Subject(done, "key", "is", "are"))
	}
	rest += ". Run the same command again to continue"
	if err := r.report.close(); err != nil {
		rest += fmt.Sprintf(" (%v)", err)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted; %s", rest)
	}
	return fmt.Errorf("%w; %s", stopped, rest)
}

// send imports rows in one request, or only checks them if try is set.
func (r *importRun) send(ctx context.Context, batch []imports.Row, try bool) error {
	if err := r.haveKeys(ctx, batch); err != nil {
		r.leave(batch, importUnknown, "no answer came for this row")
		return err
	}
	var items []map[string]any
	for i := range batch {
		if isSent(&batch[i]) {
			items = append(items, batch[i].Item)
		}
	}
	var results []engine.ImportResult
	if len(items) > 0 {
		var err error
		if results, err = r.engine.Import(ctx, items, try, r.opts.create); err == nil {
			err = r.disableBlocked(ctx, items, results, try)
		}
		if err == nil {
			err = r.updateMetadata(ctx, items, results, try)
		}
		if err == nil && r.deleted == nil && slices.ContainsFunc(results, func(one engine.ImportResult) bool { return one.Result == importCreated }) {
			err = r.readDeleted(ctx)
		}
		if err != nil {
			r.leave(batch, importUnknown, "no answer came for this row")
			return err
		}
	}
	for i := range batch { // in the order of the file
		if !isSent(&batch[i]) {
			r.setUnsentResult(&batch[i])
			continue
		}
		if results[0].Result == importFailed {
			results[0].Error = r.explain(ctx, &batch[i], results[0].Error)
		}
		if row := &batch[i]; row.New && !try && results[0].Result == importCreated && row.Item["enabled"] != false {
			r.opts.created = append(r.opts.created, recipient{name: row.Name})
		}
		r.setResult(&batch[i], results[0].Result, results[0].Error)
		results = results[1:]
	}
	return nil
}

// leave gives a result to rows for which the engine returned none.
func (r *importRun) leave(batch []imports.Row, result, why string) {
	for i := range batch {
		if !isSent(&batch[i]) {
			r.setUnsentResult(&batch[i])
		} else {
			r.setResult(&batch[i], result, why)
		}
	}
}

// isSent reports whether the engine is asked to import a row.
func isSent(row *imports.Row) bool { return row.Fault == "" && row.Repeats == 0 && !row.NeedsKey }

// setUnsentResult stores the result of a row that is not sent.
func (r *importRun) setUnsentResult(row *imports.Row) {
	if row.Fault == "" {
		r.setResult(row, importUnchanged, "")
		return
	}
	r.setResult(row, importFailed, row.Fault)
}

// setResult stores the result of a row.
func (r *importRun) setResult(row *imports.Row, result, fault string) {
	r.counts[result]++
	done := ImportedRow{Row: row.Line, Customer: row.Original, Name: row.Name, Result: result, Error: fault}
	switch result {
	case importFailed:
		if row.NeedsKey && r.keyless.Name == "" {
			r.keyless = *row
		}
	case importUnchanged:
		if row.NeedsKey {
			done.Note = "the customer has another key here"
		} else if row.Repeats > 0 {
			done.Note = fmt.Sprintf("the same as %s %d", strings.ToLower(r.file.Unit), row.Repeats)
		}
	case importUpdated:
		r.updated.add(row.Name)
	case importCreated:
		done.Note = r.noteOf(row)
	}
	r.report.write(&done)
	if result == importFailed && (len(r.refused) < maxProblems || r.Format != console.Table) {
		r.refused = append(r.refused, done)
	}
}
