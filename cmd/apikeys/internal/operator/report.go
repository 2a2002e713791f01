// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"bufio"
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"flag"
	"html"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// The formats that only this command has.
const (
	formatCSV  = "csv"
	formatHTML = "html"
)

// auditOptions says what to report.
type auditOptions struct {
	from, to string
	maxAge   age
	role     string
}

// audit is a report for auditors. It says of each key who has made it, what it may access, how old
// it is, and how its last old version ended.
type audit struct {
	Made time.Time `json:"made_time"`
	// Complete is the time since which the report has the end of every version.
	Complete time.Time   `json:"complete_since,omitzero"`
	MaxAge   string      `json:"max_age,omitempty"`
	Keys     []*auditRow `json:"keys"`
}

type auditRow struct {
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	State   string    `json:"state"`
	Version int       `json:"version,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Days    int       `json:"age_days"`
	// Exception means that the key is older than -max-age allows.
	Exception bool `json:"exception"`
	// Ended, By and Why describe the end of the last version that has ended.
	Ended time.Time `json:"last_ended_time,omitzero"`
	By    string    `json:"ended_by,omitempty"`
	Why   string    `json:"why,omitempty"`
	// What follows is not known of deleted keys, and with an older plugin.
	CreatedBy string    `json:"created_by,omitempty"`
	Expires   time.Time `json:"expire_time,omitzero"`
	Scopes    []string  `json:"scopes"`
	Used      time.Time `json:"last_used_time,omitzero"`
	Unread    bool      `json:"use_unread,omitempty"`
	Customer  string    `json:"customer,omitempty"`
	Contact   string    `json:"contact,omitempty"`
	// A request must come from BoundCIDRs and from RoleBoundCIDRs, if they are not empty.
	BoundCIDRs     []string  `json:"bound_cidrs,omitzero"`
	RoleBoundCIDRs []string  `json:"role_bound_cidrs,omitempty"`
	RotatedBy      string    `json:"rotated_by,omitempty"`
	RotationReason string    `json:"rotation_reason,omitempty"`
	DisabledBy     string    `json:"disabled_by,omitempty"`
	DisabledTime   time.Time `json:"disabled_time,omitzero"`
	DisabledReason string    `json:"disabled_reason,omitempty"`
}

// stateDeleted is the state in the row of a deleted key.
const stateDeleted = "deleted"

func reportCommand() *Command {
	opts := &auditOptions{}
	return &Command{
		name: "report", synopsis: "Writes evidence for an audit: who created each key, what it can access, and which versions ended", reads: true,
		values: map[string]suggestion{"role": roleNames},
		text: `
  Lists all keys, including deleted ones, with their age, owner, scopes, addresses, last
  use and end, who created, rotated or disabled them, and when, by whom and why the
  previous version ended. It also says since when the data is complete.

      $ apikeys report -max-age=90d -format=csv > keys.csv
`,
		formats: append(slices.Clone(commonFormats), formatCSV, formatHTML),
		options: func(flags *flag.FlagSet) {
			flags.StringVar(&opts.from, "from", "", "Only versions that ended on or after this `date`, such as 2026-01-31.")
			flags.StringVar(&opts.to, "to", "", "Only versions that ended before this `date`.")
			flags.Var(&opts.maxAge, "max-age", "Mark keys whose current version is older, such as 90d.")
			flags.StringVar(&opts.role, "role", "", "Only keys of this role.")
		},
		run: func(ctx context.Context, s *session, _ []string) error { return writeAudit(ctx, s, opts) },
	}
}

// dayFlag returns a flag with a day in the form that the engine takes.
func dayFlag(name, text string) (string, error) {
	if text == "" {
		return "", nil
	}
	t, err := time.Parse(time.DateOnly, text)
	if err != nil {
		return "", wrong("-%s must be a day such as 2026-01-31, got %q", name, text)
	}
	return t.Format(time.RFC3339), nil
}

func writeAudit(ctx context.Context, s *session, opts *auditOptions) error {
	from, err := dayFlag("from", opts.from)
	if err != nil {
		return err
	}
	to, err := dayFlag("to", opts.to)
	if err != nil {
		return err
	}
	if from != "" && to != "" && from >= to { // both are UTC in the same form, so they compare as text
		return wrong("-from must be a day before -to, got %s and %s", opts.from, opts.to)
	}
	a := &audit{Made: s.Now().UTC().Truncate(time.Second), Keys: []*auditRow{}}
	if opts.maxAge.set {
		a.MaxAge = console.Span(opts.maxAge.Duration)
	}
	progress := s.Progress("%d keys and ends read ...")
	defer progress.End()
	last := map[string]engine.Ended{}
	read := 0
	for page, err := range s.engine.Evidence(ctx, from, to) {
		if err != nil {
			return err
		}
		a.Complete = page.Complete
		for _, e := range page.Versions { // the oldest end first
			if opts.role == "" || e.Role == opts.role {
				last[e.KeyID] = e
			}
		}
		read += len(page.Versions)
		progress.Done(read)
	}
	for keys, err := range s.engine.Inventory(ctx, opts.role, true) {
		if engine.IsMissing(err) && len(last) > 0 {
			break // the role and its keys have been deleted
		}
		if err != nil {
			return missingRole(ctx, s, opts.role, err)
		}
		for i := range keys {
			a.Keys = append(a.Keys, opts.row(&keys[i], last[keys[i].KeyID], s.Now()))
			delete(last, keys[i].KeyID)
		}
		read += len(keys)
		progress.Done(read)
	}
	for _, id := range sortedKeys(last) { // what is left belongs to deleted keys
		e := last[id]
		a.Keys = append(a.Keys, &auditRow{Name: cmp.Or(e.Name, e.KeyID), Role: e.Role, State: stateDeleted, Ended: e.Ended, By: e.By, Why: reasonOf(e)})
	}
	progress.End()
	slices.SortStableFunc(a.Keys, func(a, b *auditRow) int {
		return cmp.Or(boolOrder(b.Exception)-boolOrder(a.Exception), strings.Compare(a.Name, b.Name))
	})
	return a.write(s)
}

func boolOrder(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (w *auditOptions) row(k *engine.Key, e engine.Ended, now time.Time) *auditRow {
	age := now.Sub(k.Issued())
	return &auditRow{
		Name: cmp.Or(k.Name, k.KeyID), Role: k.Role, State: k.State, Version: k.Current, Since: k.Issued(), Days: int(age / (24 * time.Hour)),
		Exception: w.maxAge.set && k.Current > 0 && age > w.maxAge.Duration, Ended: e.Ended, By: e.By, Why: reasonOf(e),
		CreatedBy: k.CreatedBy, Expires: k.Expires, Scopes: k.Scopes, Used: k.Used, Unread: k.Unread, Customer: k.Customer(), Contact: k.Contact(),
		BoundCIDRs: k.BoundCIDRs, RoleBoundCIDRs: k.RoleBoundCIDRs, RotatedBy: k.RotatedBy, RotationReason: k.RotationReason,
		DisabledBy: k.DisabledBy, DisabledTime: k.DisabledTime, DisabledReason: k.DisabledReason,
	}
}

// reasonOf returns the reason why a version has ended, in a few words.
func reasonOf(e engine.Ended) string {
	text := cmp.Or(e.Reason, e.Detail)
	if e.State == "compromised" {
		text = strings.TrimSuffix("compromised: "+text, ": ")
	}
	return text
}

func (a *audit) write(s *session) error {
	if done, err := s.Data(a); done {
		return err
	}
	head := "Complete since " + console.Date(a.Complete) + " UTC. Made at " + console.Date(a.Made) + " UTC."
	if a.MaxAge != "" {
		head += " A key is too old after " + a.MaxAge + "."
	}
	switch s.Format {
	case formatCSV:
		return a.writeCSV(s)
	case formatHTML:
		out := bufio.NewWriter(s.Out) // a template writes in very small pieces
		err := auditPage.Execute(out, map[string]any{"Head": head, "Header": a.header(), "Rows": a.rowsHTML})
		return errors.Join(err, out.Flush())
	}
	s.Tell(head)
	s.Rows(a.header()...).WriteAll(len(a.Keys), a.cells)
	return nil
}

// rowsHTML yields the cells of each row. It escapes them itself: for a million cells, a template takes longer than
// Vault for the keys.
func (a *audit) rowsHTML(yield func(template.HTML) bool) {
	var row strings.Builder
	for i := range a.Keys {
		row.Reset()
		for _, cell := range a.cells(i) {
			row.WriteString("<td>")
			row.WriteString(html.EscapeString(cell))
			row.WriteString("</td>")
		}
		if !yield(template.HTML(row.String())) { //nolint:gosec // each cell is escaped
			return
		}
	}
}

// auditColumns are the columns of a spreadsheet. In a table for people, the one that marks
// old keys is left out if no maximum age was given.
var auditColumns = []string{"Key", "Role", "State", "Version", "Since", "Days", tooOld, "Last version ended", "By", "Why",
	"Made by", "Ends", "Scopes", "Last used", "Customer", "Contact", "Allowed addresses", "Rotated by", "Why rotated", "Disabled", "Disabled by", "Why disabled"}

const tooOld = "Too old"

// writeCSV writes the report for spreadsheets and scripts. The columns are always the same, an age is a number,
// and unknown values are empty cells. The last ones are about the report, because the header must be the first line.
func (a *audit) writeCSV(s *session) error {
	_, err := io.WriteString(s.Out, "\uFEFF") // without this mark, Excel does not read UTF-8
	w := csv.NewWriter(s.Out)
	err = cmp.Or(err, w.Write(slices.Concat(auditColumns, []string{"Max age", "Complete since (UTC)", "Report made (UTC)"})))
	about := []string{a.MaxAge, date(a.Complete), date(a.Made)}
	for i := range a.Keys {
		r := a.Keys[i]
		old := "no"
		switch {
		case a.MaxAge == "":
			old = "no limit given"
		case r.Exception:
			old = "yes"
		}
		row := slices.Concat([]string{r.Name, r.Role, r.State, versionText(r.Version), date(r.Since), r.days(), old, date(r.Ended), r.By, r.Why}, r.facts(), about)
		for i := range row {
			row[i] = cell(row[i])
		}
		err = cmp.Or(err, w.Write(row))
	}
	w.Flush()
	return cmp.Or(err, w.Error())
}

// date returns a time for a spreadsheet, or an empty text for the zero time.
func date(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return console.Date(t)
}

func (a *audit) header() []string {
	if a.MaxAge == "" {
		return slices.DeleteFunc(slices.Clone(auditColumns), func(name string) bool { return name == tooOld })
	}
	return auditColumns
}

// cells returns the i-th row of the table for people, to go below header.
func (a *audit) cells(i int) []string {
	r := a.Keys[i]
	row := []string{r.Name, r.Role, r.State, versionText(r.Version), console.Date(r.Since), cmp.Or(r.days(), "-")}
	switch {
	case r.Exception:
		row = append(row, "yes")
	case a.MaxAge != "":
		row = append(row, "")
	}
	return append(append(row, console.Date(r.Ended), r.By, r.Why), r.facts()...)
}

// facts returns the cells from "Made by" on. They are empty for a deleted key.
func (r *auditRow) facts() []string {
	const unknown = "not recorded"
	if r.State == stateDeleted {
		return make([]string, len(auditColumns)-slices.Index(auditColumns, "Made by"))
	}
	scopes := unknown
	if r.Scopes != nil {
		scopes = cmp.Or(strings.Join(r.Scopes, " "), "none")
	}
	used := orNever(r.Used)
	if r.Unread {
		used = "unknown"
	}
	addresses, ofRole := strings.Join(r.BoundCIDRs, " "), strings.Join(r.RoleBoundCIDRs, " ")
	switch {
	case r.BoundCIDRs == nil:
		addresses = unknown
	case addresses != "" && ofRole != "":
		addresses += ", within " + ofRole
	default:
		addresses = cmp.Or(addresses, ofRole, "any")
	}
	disabledBy := r.DisabledBy
	if r.State == "disabled" {
		disabledBy = cmp.Or(disabledBy, unknown)
	}
	return []string{
		cmp.Or(r.CreatedBy, unknown), orNever(r.Expires), scopes, used, r.Customer, r.Contact,
		addresses, r.RotatedBy, r.RotationReason, date(r.DisabledTime), disabledBy, r.DisabledReason,
	}
}

func orNever(t time.Time) string { return cmp.Or(date(t), "never") }

// days returns the age of the current version in days, or an empty text if it is not known.
func (r *auditRow) days() string {
	if r.Since.IsZero() {
		return ""
	}
	return strconv.Itoa(r.Days)
}

var auditPage = template.Must(template.New("report").Parse(`<!doctype html>
<html lang="en"><meta charset="utf-8"><title>API keys</title>
<style>
body { font: 15px/1.4 system-ui, sans-serif; margin: 2rem; color-scheme: light dark }
table { border-collapse: collapse } th, td { text-align: left; padding: .3rem .8rem; border-bottom: 1px solid #8886 }
</style>
<h1>API keys</h1>
<p>{{.Head}}</p>
<table>
<thead><tr>{{range .Header}}<th scope="col">{{.}}</th>{{end}}</tr></thead>
<tbody>
{{range .Rows}}<tr>{{.}}</tr>
{{end}}</tbody>
</table>
</html>
`))
