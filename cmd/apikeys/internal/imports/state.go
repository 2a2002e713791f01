// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Several columns can say who is blocked, such as active, revoked_at and deleted_at. A customer who
// is blocked in one of them is blocked. A record has the cells of these columns under names of their
// own: see cellName.

// cellName returns the name that a record uses for a column that is read as a field. column is its
// folded name.
func cellName(field, column string) string {
	if field == FieldEnabled || field == FieldDisabled {
		return field + " " + column
	}
	return field
}

// stateField returns FieldEnabled or FieldDisabled if a cell with this name says who is blocked, or
// else "".
func stateField(cell string) string {
	for _, field := range []string{FieldEnabled, FieldDisabled} {
		if strings.HasPrefix(cell, field+" ") {
			return field
		}
	}
	return ""
}

// state is what a row says of its customer.
type state struct {
	// said means that the row says whether the customer is blocked.
	said, blocked bool
	// ends is the time from which the customer is blocked, if that is still to come.
	ends time.Time
}

// final matches columns with dates that nobody takes back. Other dates may stay in a row when the
// customer is active again.
var final = regexp.MustCompile(`delet|losch|loesch|supprim|elimin|excluido|verwijderd|slettet|raderad|revo|widerruf`)

// dated matches cells of columns such as revoked_at. There, -1 may mean never: it is a yes only in
// columns such as revoked, as Access writes it.
var dated = regexp.MustCompile(`^` + FieldDisabled + ` .*(at|[^i]on|since|date|am|seit|datum)$`)

// state reads all columns that say who is blocked. It returns a fault if one of them cannot be
// understood, or if one says that the customer is active, and another one since when it is blocked.
func (f *File) state(cells map[string]string) (s state, fault string) {
	yes := false                     // a column such as active says yes
	var active, missing, past string // columns that say that the customer is active, that are empty, and that have a past date
	for _, cell := range slices.Sorted(maps.Keys(f.known.states)) {
		text := strings.TrimSpace(cells[cell])
		switch enabled, ok := parseEnabled(text, stateField(cell) == FieldEnabled); {
		case ok && !(text == "-1" && dated.MatchString(cell)):
			s.said, s.blocked = true, s.blocked || !enabled
			yes = yes || enabled && stateField(cell) == FieldEnabled
			if enabled && !final.MatchString(cell) { // who is not deleted can be blocked
				active = cell
			}
		case isNothing(text):
			if stateField(cell) == FieldEnabled {
				missing = cell
			}
		case stateField(cell) == FieldEnabled:
			return s, f.unclear(cell, "true or false, yes or no, active or blocked")
		default:
			since, fault := f.since(cell, text)
			switch {
			case fault != "":
				return s, fault
			case f.o.Now.IsZero() || !since.After(f.o.Now):
				if past = cell; final.MatchString(cell) {
					s.said, s.blocked = true, true
				}
			case s.ends.IsZero() || since.Before(s.ends):
				s.ends = since
			}
		}
	}
	switch {
	case s.blocked:
	case past != "" && active != "":
		return s, fmt.Sprintf("the column %s says that the customer is active, but %s has a past date: correct the one that is wrong. "+
			"If all such customers are active again, leave the dates out by -map=%q", f.columns[active], f.columns[past], f.without(past))
	case past != "":
		s.said, s.blocked = true, true
	case missing != "" && !yes:
		return s, fmt.Sprintf("the column %s is empty, but not in other rows: write yes, or no if the customer is blocked", f.columns[missing])
	}
	return s, ""
}

// unclear returns a fault that says what a column must have, and how to leave it out.
func (f *File) unclear(cell, want string) string {
	return fmt.Sprintf("the column %s must have %s: correct it. If it does not say who is blocked, leave it out by -map=%q", f.columns[cell], want, f.without(cell))
}

// without returns the value of -map that leaves out a column which says who is blocked. The others
// are still read then.
func (f *File) without(cell string) string {
	field := stateField(cell)
	var others []string
	for _, other := range slices.Sorted(maps.Keys(f.columns)) {
		if stateField(other) == field && other != cell {
			others = append(others, field+"="+Typeable(f.columns[other]))
		}
	}
	if len(others) == 0 {
		others = []string{field + "="}
	}
	return strings.Join(others, ",")
}

// firstYear is the first year in which a customer can have been blocked, or a key can have ended.
const firstYear = 1971

// noDate is the beginning of a fault about an earlier date.
const noDate = "is one that programs also write if there is none: leave it empty, or "

// since returns the time from which a customer is blocked who has this text in a column.
func (f *File) since(cell, text string) (time.Time, string) {
	day, _, dayFault := parseTimeIn(text, DayFirst, f.zone())
	month, _, monthFault := parseTimeIn(text, MonthFirst, f.zone())
	if dayFault == "" && monthFault == "" && day.Before(f.o.Now) && month.Before(f.o.Now) && min(day.Year(), month.Year()) >= firstYear {
		return day, "" // it does not matter which of them is right
	}
	t, _, fault := parseTimeIn(text, f.order(cell), f.zone())
	switch {
	case strings.EqualFold(text, "-infinity"), fault == "" && t.Year() < firstYear:
		return t, fmt.Sprintf("the date in the column %s %swrite yes if the customer is blocked", f.columns[cell], noDate)
	case fault == unreadable:
		return t, f.unclear(cell, "true or false, yes or no, active or blocked, or the day from which the customer is blocked, such as 2026-12-31")
	case fault != "":
		return t, fmt.Sprintf("the date in the column %s %s", f.columns[cell], fault)
	}
	return t, ""
}

// never matches dates that programs write if there is none, or for the end of time.
var never = regexp.MustCompile(`^(0000-00-00|0001-01-01|9999-12-31|00[./]00[./]0000|0?1[./]0?1[./]0001|31[./]12[./]9999|12/31/9999)(\D|$)`)

// isNothing reports whether a text says that there is no value.
func isNothing(text string) bool {
	return text == "" || slices.Contains(nothingWords, plainLetters(text)) || never.MatchString(text)
}

// parseEnabled returns whether a customer is enabled who has this text in a column. yes is
// what an answer such as "yes" means there. Words such as "blocked" mean the same in each
// column.
func parseEnabled(text string, yes bool) (enabled, ok bool) {
	switch word := plainLetters(text); {
	case slices.Contains(yesWords, word):
		return yes, true
	case slices.Contains(noWords, word):
		return !yes, true
	case slices.Contains(activeWords, word):
		return true, true
	case slices.Contains(blockedWords, word):
		return false, true
	}
	return false, false
}

// mayBlock returns the field as which a column could be read that may say who is blocked, or when a
// key ends, or "".
// name is its folded name. If the options name other columns for that field, only a column that is
// read without the options counts. If they say that there is none, no column does.
func (f *finder) mayBlock(name string) string {
	asked := func(field string, may bool) bool {
		columns, given := f.o.Columns[field]
		return !given && may || columns != "" && slices.Contains(usual[field], name)
	}
	_, given := f.o.Columns[FieldExpires]
	switch {
	case asked(FieldEnabled, slices.Contains(statusColumns, name)):
		return FieldEnabled
	case asked(FieldDisabled, blockedColumns.MatchString(name) && !aboutBlocked.MatchString(name)):
		return FieldDisabled
	case !given && slices.Contains(endColumns, name):
		return FieldExpires
	}
	return ""
}

// StatusMap returns the value of -map with which the columns in Status are read, together with those
// that are read for the same field already.
func (f *File) StatusMap() string {
	var pairs []string
	for _, field := range []string{FieldEnabled, FieldDisabled, FieldExpires} {
		var more []string
		for _, column := range f.Status {
			if f.mayBlock(f.folded(column)) == field {
				more = append(more, field+"="+Typeable(column))
			}
		}
		for _, cell := range slices.Sorted(maps.Keys(f.columns)) {
			if len(more) > 0 && stateField(cell) == field {
				pairs = append(pairs, field+"="+Typeable(f.columns[cell]))
			}
		}
		pairs = append(pairs, more...)
	}
	return strings.Join(pairs, ",")
}
