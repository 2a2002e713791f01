// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// DateOrder says whether the day or the month comes first in dates such as 03/04/2026.
type DateOrder string

// The orders of dates. If the order is not known, ambiguous dates are refused.
const (
	DayFirst   DateOrder = "dmy"
	MonthFirst DateOrder = "mdy"
	// eitherFirst is the order of a column that has dates of both kinds.
	eitherFirst DateOrder = "both"
)

// numbers matches a date that ends with its year, and a time after it.
var numbers = regexp.MustCompile(`^(\d{1,2})([/.-])(\d{1,2})([/.-])(\d{4}|\d{2})(?:,? +(\S.*))?$`)

// orderOf returns the order of a date, or "" if both are possible.
func orderOf(text string) DateOrder {
	m := numbers.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return ""
	}
	a, _ := strconv.Atoi(m[1])
	b, _ := strconv.Atoi(m[3])
	switch {
	case m[2] == ".", a > 12 && b <= 12: // nobody writes the month first before a dot
		return DayFirst
	case b > 12 && a <= 12:
		return MonthFirst
	}
	return ""
}

// and returns the order of a column that has dates of these two orders.
func (o DateOrder) and(other DateOrder) DateOrder {
	if o == "" || o == other {
		return other
	}
	if other == "" {
		return o
	}
	return eitherFirst
}

const unreadable = "cannot be read: write it as 2026-12-31"

// moments and days are the accepted forms of times and dates that begin with the year.
var (
	moments = []string{
		"2006-01-02 15:04:05", "2006-01-02 15:04", "2006-01-02 3:04:05 PM", "2006-01-02 3:04 PM",
		"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05Z0700", "2006-01-02 15:04:05Z07", "2006-01-02 15:04:05 -0700", "2006-01-02 15:04Z07:00",
	}
	days = []string{"2006-01-02", "2006-1-2", "20060102", "2 January 2006", "2 Jan 2006", "2-Jan-2006", "2-Jan-06", "Jan 2, 2006", "January 2, 2006", "Jan 2 2006"}
)

// parseTime parses a time as exports write it. isDay reports whether it is a day without a
// time. fault says what is wrong and what to type instead.
func parseTime(text string, order DateOrder) (t time.Time, isDay bool, fault string) {
	return parseTimeIn(text, order, time.UTC)
}

// isLocal reports whether a text is a day, or a time without a zone.
func isLocal(text string) bool {
	if text = strings.TrimSpace(text); isNothing(text) {
		return false
	}
	utc, _, _ := parseTime(text, DayFirst)
	other, _, _ := parseTimeIn(text, DayFirst, time.FixedZone("", 3600))
	return !utc.Equal(other)
}

// parseTimeIn is parseTime with the zone for a text that has none.
func parseTimeIn(text string, order DateOrder, zone *time.Location) (t time.Time, isDay bool, fault string) {
	written := text
	if m := numbers.FindStringSubmatch(text); m != nil {
		day, month := m[1], m[3]
		own := orderOf(text)
		switch {
		case own == MonthFirst, own == "" && order == MonthFirst:
			day, month = month, day
		case own == "" && order != DayFirst && day != month:
			return t, false, "may begin with the day or with the month: say -dates=dmy or -dates=mdy, or write it as 2026-12-31"
		}
		if len(m[5]) == 2 {
			if m[2] == "-" {
				return t, false, unreadable // 31-12-26 might also begin with the year
			}
			m[5] = century(m[5]) + m[5]
		}
		text = fmt.Sprintf("%s-%02s-%02s", m[5], month, day)
		if m[6] != "" {
			text += " " + m[6]
		}
	}
	text = strings.ReplaceAll(text, "/", "-")
	for _, layout := range days {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true, ""
		}
	}
	if len(text) > 10 && (text[10] == 'T' || text[10] == 't') {
		text = text[:10] + " " + text[11:]
	}
	for _, utc := range []string{" UTC", " GMT", " Z"} {
		if rest, ok := strings.CutSuffix(text, utc); ok {
			text = rest + "Z"
		}
	}
	for _, layout := range moments {
		if t, err := time.ParseInLocation(layout, strings.ToUpper(text), zone); err == nil {
			return t, false, ""
		}
	}
	if t, ok := epoch(written); ok {
		return t, false, ""
	}
	if serial.MatchString(written) {
		return time.Time{}, false, "is the number that a spreadsheet has for a date: format the column as dates, and save it again"
	}
	return time.Time{}, false, unreadable
}

// serial matches a day as spreadsheets count them. The file does not say on which day the
// count begins.
var serial = regexp.MustCompile(`^\d{5}([.,]\d+)?$`)

// century returns the first two digits of a year that is written with the last two: 1970 to
// 2069.
func century(year string) string {
	if year >= "70" {
		return "19"
	}
	return "20"
}

// epoch parses a number of seconds or milliseconds since 1970, for times since 2001.
func epoch(text string) (time.Time, bool) {
	whole, _, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	switch {
	case err != nil:
	case len(whole) == 10:
		return time.Unix(n, 0), true
	case len(whole) == 13:
		return time.UnixMilli(n), true
	}
	return time.Time{}, false
}
