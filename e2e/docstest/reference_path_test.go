// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
)

var (
	capture = regexp.MustCompile(`\(\?P<([a-z_]+)>[^)]*\)`)
	// order is that of the operations in a table.
	order = []logical.Operation{
		logical.CreateOperation, logical.UpdateOperation, logical.PatchOperation, logical.ReadOperation, logical.ListOperation, logical.DeleteOperation,
	}
	methods = map[logical.Operation]string{
		logical.CreateOperation: "POST", logical.UpdateOperation: "POST", logical.PatchOperation: "PATCH",
		logical.ReadOperation: "GET", logical.ListOperation: "LIST", logical.DeleteOperation: "DELETE",
	}
)

// pathName turns a pattern into what the pages write: roles/:role/rotate.
func pathName(pattern string) string {
	name := capture.ReplaceAllString(strings.Trim(pattern, "^$"), ":$1")
	return strings.TrimSuffix(name, "/?")
}

// title returns the heading of a path.
func title(p *framework.Path) string {
	if _, lists := p.Operations[logical.ListOperation]; lists {
		return "LIST " + pathName(p.Pattern)
	}
	return pathName(p.Pattern)
}

// slug returns the anchor of a heading.
func slug(heading string) string {
	return strings.NewReplacer(" ", "-", "/", "", ":", "", "`", "").Replace(strings.ToLower(heading))
}

// pathText is what the reference says about a path.
type pathText struct {
	title, page string
	// begin is the text before the fields, and end the text after the answer.
	begin, end     string
	fields, answer []row
}

// field is the description of a field, which several paths can share.
type field struct{ head, name, kind, meaning string }

// row is a field of one path. label is its name, in bold if the answer always has it.
type row struct {
	field
	label string
}

const (
	fieldsHead = "| field | type | meaning |\n|---|---|---|\n"
	answerHead = "| response (bold: always present) | type | meaning |\n|---|---|---|\n"
	// brief is the number of words up to which a description only spells out the name of its field.
	brief = 10
)

var (
	// itemNames matches the sentence that names the fields of an item, and all after it.
	itemNames = regexp.MustCompile(` Each (?:[a-z]+ )?has .*`)
	// saidElsewhere matches what api.md says of all paths, and the values of health, which have a table.
	saidElsewhere = regexp.MustCompile(`(?s) Absent (?:if (?:there (?:is|are) none|none is (?:set|planned)|none (?:has|was)|unknown)|until then|otherwise)\.` +
		`|; absent fields keep their value|; null sets a field to its default| health is one of these:.*`)
	// introduced are the paths whose description does not say what they do, but continues the synopsis.
	introduced = []string{"LIST keys", "import", "lookup-self", "rotate-leased/:key_id", "usage/:name"}
	// ownName matches the description of a name whose rules are in api.md.
	ownName = regexp.MustCompile(`^Name of the (?:key|role):`)
)

// describe returns the description of a path for a page. The page may describe the items of
// a list below a heading such as "### `versions` of `keys/:name`".
func describe(t *testing.T, p *framework.Path, file, page string) *pathText {
	t.Helper()
	d, path := &pathText{title: title(p), page: file}, pathName(p.Pattern)
	if p.HelpSynopsis == "" || p.HelpDescription == "" {
		t.Errorf("%s has no help", path)
	}
	var out strings.Builder
	fmt.Fprintf(&out, "## %s\n\n", d.title)
	if slices.Contains(introduced, d.title) {
		out.WriteString(p.HelpSynopsis + " ")
	}
	for paragraph := range strings.SplitSeq(saidElsewhere.ReplaceAllString(p.HelpDescription, ""), "\n\n") {
		fmt.Fprintf(&out, "%s\n\n", strings.Join(strings.Fields(paragraph), " "))
	}
	if len(p.Operations) > 1 {
		out.WriteString("| operation | capability | what it does |\n|---|---|---|\n")
	}
	answered, always, answering := fields{}, map[string]map[string]bool{}, map[string]bool{}
	for _, op := range order {
		handler, has := p.Operations[op]
		if !has {
			continue
		}
		o := handler.Properties()
		if len(o.Responses) == 0 {
			t.Errorf("%s %s declares no answer", op, path)
		}
		for _, r := range o.Responses[http.StatusOK] {
			maps.Copy(answered, r.Fields)
			for name, f := range r.Fields {
				if always[name] == nil {
					always[name] = map[string]bool{}
				}
				answering[methods[op]] = true
				// A list without names is a 404.
				always[name][methods[op]] = f.Required || op == logical.ListOperation && !saidElsewhere.MatchString(f.Description)
			}
		}
		if len(p.Operations) > 1 {
			fmt.Fprintf(&out, "| %s | `%s` | %s%s |\n", methods[op], op, saidElsewhere.ReplaceAllString(o.Summary, ""), remarks(o))
		} else {
			fmt.Fprintf(&out, "**%s** (capability `%s`).%s\n", methods[op], op, remarks(o))
		}
	}
	d.begin = escape(out.String())
	for _, name := range slices.Sorted(maps.Keys(p.Fields)) {
		f := p.Fields[name]
		kind := typeName(f.Type) + defaultText(f)
		if strings.Contains(path, ":"+name) {
			if ownName.MatchString(f.Description) {
				continue
			}
			kind = "in the path"
		}
		d.fields = append(d.fields, row{field{fieldsHead, name, kind, escape(f.Description)}, "`" + name + "`"})
	}
	same, writeOnly := readsBack(p, answered)
	if same {
		maps.DeleteFunc(answered, func(name string, _ *framework.FieldSchema) bool { return p.Fields[name] != nil })
		except := ""
		if len(writeOnly) > 0 {
			except = ", except `" + strings.Join(writeOnly, "`, `") + "`"
		}
		d.end = fmt.Sprintf("\nThe response %shas all fields that can be written%s.\n", map[bool]string{true: "also "}[len(answered) > 0], except)
	}
	var written []string
	for _, name := range slices.Sorted(maps.Keys(answered)) {
		f, label := answered[name], nameInAnswer(name, always[name], answering)
		meaning := saidElsewhere.ReplaceAllString(f.Description, "")
		if in := p.Fields[name]; in != nil && p.Operations[logical.CreateOperation] != nil && in.Type == f.Type &&
			(in.Description == f.Description || len(strings.Fields(meaning)) <= brief) {
			written = append(written, label)
			continue
		}
		if items := fmt.Sprintf("`%s` of `%s`", name, path); strings.Contains(page, "\n### "+items+"\n") {
			meaning = itemNames.ReplaceAllString(meaning, "") + " [Items](#" + slug(items) + ")."
		}
		d.answer = append(d.answer, row{field{answerHead, name, answerType(f.Type), escape(meaning)}, label})
	}
	if len(written) > 0 {
		d.end += "\nThe response also has these fields of the request: " + strings.Join(written, ", ") + ".\n"
	}
	return d
}

// remarks returns how an operation differs from the usual one, which the active node answers with fields.
func remarks(o framework.OperationProperties) string {
	var text string
	for _, r := range o.Responses[http.StatusOK] {
		if strings.Contains(r.Description, ",") { // the others only name the answer
			text += " Returns " + strings.ToLower(r.Description[:1]) + strings.TrimSuffix(r.Description[1:], ".") + "."
		}
	}
	if len(o.Responses[http.StatusNoContent]) > 0 {
		text += map[bool]string{true: " Status 204.", false: " Otherwise 204."}[len(o.Responses) == 1]
	}
	if !o.ForwardPerformanceStandby {
		text += " Any node responds."
	}
	return text
}

// sharedFields returns the tables of the fields that at least four paths have, and for each other
// field the path that describes it.
func sharedFields(all []*pathText) (string, map[field]*pathText) {
	uses, homes := map[field]int{}, map[field]*pathText{}
	for _, d := range all {
		for _, r := range slices.Concat(d.fields, d.answer) {
			uses[r.field]++
			if homes[r.field] == nil || d.title == "verify" { // the path that is read most
				homes[r.field] = d
			}
		}
	}
	lines := map[string][]string{}
	for f, n := range uses {
		if n >= 4 {
			delete(homes, f)
			lines[f.head] = append(lines[f.head], row{f, "`" + f.name + "`"}.line())
		}
	}
	sorted := func(head string) string { return strings.Join(slices.Sorted(slices.Values(lines[head])), "") }
	return fieldsHead + sorted(fieldsHead) + "\n" + strings.Replace(answerHead, " (bold: always present)", "", 1) + sorted(answerHead), homes
}

func (r row) line() string { return fmt.Sprintf("| %s | %s | %s |\n", r.label, r.kind, r.meaning) }

// text returns the section of a path.
func (d *pathText) text(homes map[field]*pathText) string {
	return d.begin + d.table("Fields", d.fields, homes) + d.table("Response", d.answer, homes) + d.end
}

// table returns a table of the rows that d describes, and a line with links to the others. The API
// key, and a brief description on another page, are repeated instead.
func (d *pathText) table(label string, rows []row, homes map[field]*pathText) string {
	var own strings.Builder
	linked := map[string][]string{}
	for _, r := range rows {
		link := "[common](api.md#common-fields)"
		if home := homes[r.field]; home != nil {
			if home == d || r.name == "api_key" || home.page != d.page && len(strings.Fields(r.meaning)) <= brief {
				own.WriteString(r.line())
				continue
			}
			link = fmt.Sprintf("see [`%s`](%s#%s)", home.title, strings.TrimPrefix(home.page, d.page), slug(home.title))
		}
		linked[link] = append(linked[link], r.label)
	}
	text := own.String()
	if text != "" {
		text, label = "\n"+rows[0].head+text, "Also"
	}
	var groups []string
	for _, link := range slices.Sorted(maps.Keys(linked)) {
		groups = append(groups, strings.Join(linked[link], ", ")+" ("+link+")")
	}
	if len(groups) > 0 {
		text += "\n" + label + ": " + strings.Join(groups, "; ") + ".\n"
	}
	return text
}

type fields = map[string]*framework.FieldSchema

func escape(text string) string { return strings.ReplaceAll(text, "<", "&lt;") }

// nameInAnswer returns a name in bold if the field is always in the answer, followed by the methods
// if that holds only for some. always has the methods that can return the field, and answering
// those that return anything.
func nameInAnswer(name string, always, answering map[string]bool) string {
	with := slices.DeleteFunc(slices.Sorted(maps.Keys(answering)), func(method string) bool { return !always[method] })
	switch len(with) {
	case 0:
		return "`" + name + "`"
	case len(answering):
		return "**`" + name + "`**"
	}
	return "**`" + name + "`** (" + strings.Join(with, ", ") + ")"
}

// readsBack reports whether an answer has the fields that can be written, with the same
// meaning, except for one or two, which it returns. Then the page does not describe these
// fields twice.
func readsBack(p *framework.Path, answered fields) (same bool, writeOnly []string) {
	written := 0
	for name, in := range p.Fields {
		if strings.Contains(pathName(p.Pattern), ":"+name) {
			continue
		}
		written++
		if f := answered[name]; f == nil {
			writeOnly = append(writeOnly, name)
		} else if f.Type != in.Type || f.Description != in.Description {
			return false, nil
		}
	}
	slices.Sort(writeOnly)
	return written > 2*len(writeOnly) && len(writeOnly) <= 2, writeOnly
}

var typeNames = map[framework.FieldType]string{
	framework.TypeString:           "string",
	framework.TypeBool:             "boolean",
	framework.TypeInt:              "integer",
	framework.TypeInt64:            "integer",
	framework.TypeDurationSecond:   "duration",
	framework.TypeCommaStringSlice: "list of strings",
	framework.TypeStringSlice:      "list of strings",
	framework.TypeCommaIntSlice:    "list of integers",
	framework.TypeKVPairs:          "map of strings",
	framework.TypeTime:             "time",
	framework.TypeSlice:            "list of maps",
	framework.TypeMap:              "map",
	framework.TypeFloat:            "number",
}

func typeName(kind framework.FieldType) string {
	return cmp.Or(typeNames[kind], "unknown: "+kind.String())
}

// answerType is typeName, but durations are read back as seconds.
func answerType(kind framework.FieldType) string {
	if kind == framework.TypeDurationSecond {
		return "seconds"
	}
	return typeName(kind)
}

// defaultText returns what follows the type of a field: that it is required, or its default.
func defaultText(f *framework.FieldSchema) string {
	if f.Required {
		return ", required"
	}
	text := fmt.Sprint(f.Default)
	switch v := f.Default.(type) {
	case nil:
		return ""
	case int:
		if f.Type == framework.TypeDurationSecond && v > 0 {
			text = short(time.Duration(v) * time.Second)
		}
	case []int:
		text = strings.Trim(strings.ReplaceAll(text, " ", ","), "[]")
	}
	if text == "" || text == "false" {
		return ""
	}
	return ", default `" + text + "`"
}

// short writes 24h, not 24h0m0s.
func short(d time.Duration) string {
	text := d.String()
	text = strings.TrimSuffix(text, "0s")
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
