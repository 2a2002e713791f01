// SPDX-License-Identifier: MPL-2.0

package leaks

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
)

// report finds out whether the report of a scanner has its secrets: gitleaks in JSON, CSV or SARIF, TruffleHog, ggshield,
// GitHub's alerts, also several pages of them, and others with similar names.
type report struct {
	// hidden is the number of findings without their secret.
	hidden int
	// snippets is the number of snippets so far.
	snippets int
}

var (
	// secretColumn matches the header of a CSV report.
	secretColumn = regexp.MustCompile(`(?i)^\x{FEFF}?([\w "]+[,;\t])*"?secret"?[,;\t\r\n]`)
	// needsWhole matches reports, of which a part would look complete. A log may end anywhere.
	needsWhole = regexp.MustCompile(`^\x{FEFF}?\s*\[[\s\[]*\{\s*"|"(snippet|occurrences|\w*source_code_extract|` + strings.Join(findingNames, "|") + `)"\s*:|` + secretColumn.String())
	// blankLine matches a line of nothing but white space, which is no row of a table.
	blankLine = regexp.MustCompile(`(?m)^[ \t]+\r?$`)
	// findingNames are fields of which a finding has one.
	findingNames = []string{"RuleID", "secret_type", "DetectorName"}
)

// read counts the hidden secrets in data. It reports whether all of data is a report.
func (r *report) read(data []byte) bool {
	data = bytes.TrimPrefix(data, []byte(byteOrderMark))
	if !bytes.Contains(data, []byte("\n")) { // Excel for Mac can end lines by carriage returns
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	if secretColumn.Match(data) {
		return r.readTable(data)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	for {
		var value any
		if err := decoder.Decode(&value); err != nil {
			return errors.Is(err, io.EOF)
		}
		r.value("", value)
	}
}

func (r *report) readTable(data []byte) bool {
	table := csv.NewReader(bytes.NewReader(blankLine.ReplaceAll(data, nil)))
	header, _, _ := bytes.Cut(data, []byte("\n"))
	if i := bytes.IndexAny(header, ",;\t"); i >= 0 {
		table.Comma = rune(header[i])
	}
	names, err := table.Read()
	for err == nil {
		var row []string
		if row, err = table.Read(); err == nil {
			finding := map[string]any{}
			for i, name := range names {
				finding[name] = row[i]
			}
			r.value("", finding)
		}
	}
	return errors.Is(err, io.EOF)
}

// value counts the hidden secrets in a value of JSON. name is that of its field.
func (r *report) value(name string, value any) {
	switch v := value.(type) {
	case []any:
		for _, entry := range v {
			r.value(cmp.Or(name, "list"), entry)
		}
	case map[string]any:
		// An object with the name "" is a line of a log, unless it has the field of a finding.
		isFinding := name == "snippet" || name != "" && v["match"] != nil ||
			slices.ContainsFunc(findingNames, func(name string) bool { return v[name] != nil })
		if isFinding && hidesSecret(v) {
			r.hidden++
		}
		if name == "snippet" {
			r.snippets++
		}
		before := r.snippets
		for field, inner := range v {
			r.value(field, inner)
		}
		if v["ruleId"] != nil && v["locations"] != nil && r.snippets == before { // a result in SARIF says only where the secret is
			r.hidden++
		}
	}
}

// hidesSecret reports whether a finding has no secret, or not all of it.
func hidesSecret(finding map[string]any) bool {
	for _, field := range []string{"secret", "Secret", "match", "Match"} {
		if text, ok := finding[field].(string); ok {
			return imports.IsMasked(text)
		}
	}
	if text, ok := finding["text"].(string); ok { // lines of a file, which can also have such characters beside a secret
		words := newSet(MaxTokens)
		matchWords(text, words)
		return imports.IsMasked(text) && !slices.ContainsFunc(words.all, func(word string) bool { return !imports.IsMasked(word) })
	}
	return finding["secret_type"] != nil
}
