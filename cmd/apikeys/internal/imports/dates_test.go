// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"strings"
	"testing"
	"time"
)

func TestDatesAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	const may, either = "2026-05-31T00:00:00Z", "may begin with the day or with the month"
	for text, tt := range map[string]struct {
		order DateOrder
		want  string
	}{
		"2026-05-31": {"", may}, "2026/05/31": {"", may}, "31.05.2026": {"", may}, "31.5.26": {"", may}, "5/31/2026": {"", may}, "31/05/2026": {"", may}, "31 May 2026": {"", may}, "May 31, 2026": {"", may},
		"31-May-2026": {"", may}, "20260531": {"", may}, "1780185600": {"", may}, "1780185600000": {"", may}, "1780185600.0": {"", may},
		"05/31/2026 11:30 pm": {"", "2026-05-31T23:30:00Z"}, "31.05.2026, 23:30": {"", "2026-05-31T23:30:00Z"}, "2026-05-31T23:30:00+02:00": {"", "2026-05-31T21:30:00Z"},
		"2026-05-31 23:30:00 UTC": {"", "2026-05-31T23:30:00Z"}, "2026-05-31 23:30:00 CET": {"", unreadable}, "2026-05-31T23:30:00.123Z": {"", "2026-05-31T23:30:00Z"},
		"03/04/2026": {"", either}, "04/04/2026": {"", "2026-04-04T00:00:00Z"}, "3/4/2026": {DayFirst, "2026-04-03T00:00:00Z"}, "3-4-2026": {MonthFirst, "2026-03-04T00:00:00Z"},
		"03/04/26": {eitherFirst, either}, "03.04.2026": {MonthFirst, "2026-04-03T00:00:00Z"}, "12/31/2026": {DayFirst, "2026-12-31T00:00:00Z"},
		"31/31/2026": {"", unreadable}, "31/02/2026": {"", unreadable}, "26-05-31": {"", unreadable}, "31.12.99": {"", "1999-12-31T00:00:00Z"}, "never": {"", unreadable}, "46387": {"", "format the column as dates"},
	} {
		at, _, fault := parseTime(text, tt.order)
		if got := at.UTC().Truncate(time.Second).Format(time.RFC3339); fault == "" && got != tt.want || fault != "" && !strings.Contains(fault, tt.want) {
			t.Errorf("%s (%s): %s %s, want %s", text, tt.order, got, fault, tt.want)
		}
	}
}

// TestADateIsReadAsTheOthersInItsColumn checks that the dates in one column do not decide
// how those in another one are read. A key works until the end of its last day.
func TestADateIsReadAsTheOthersInItsColumn(t *testing.T) {
	t.Parallel()
	text := "name,key,created,expires\na," + key + "1,03/04/2026,03/04/2027\nb," + key + "2,,12/31/2027\nc," + key + "3,04/04/2026,\n"
	_, rows := rowsOf(t, text, Options{})
	for _, row := range rows {
		switch row.Name {
		case "a":
			if !strings.Contains(row.Fault, "the date in the column created may begin") {
				t.Error(row.Fault)
			}
		case "b":
			if row.Item["expire_time"] != "2027-12-31T23:59:59Z" {
				t.Error(row.Item)
			}
		}
	}
	_, rows = rowsOf(t, text, Options{Dates: DayFirst})
	for _, row := range rows {
		if row.Name == "a" && (row.Item["import_created_time"] != "2026-04-03T00:00:00Z" || row.Item["expire_time"] != "2027-04-03T23:59:59Z") {
			t.Error(row.Item, row.Fault)
		}
	}
}

// FuzzDates checks that the order of the column changes only ambiguous dates, and that
// these are refused without an order.
func FuzzDates(f *testing.F) {
	for _, seed := range []string{"12/31/2026", "31.12.2026 10:00", "03-04-2026", "1780185600", "2026-05-31T23:30:00+02:00", "31-May-26"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a, _, faultA := parseTime(text, DayFirst)
		b, _, faultB := parseTime(text, MonthFirst)
		if orderOf(text) != "" && (!a.Equal(b) || faultA != faultB) {
			t.Errorf("%q is %s or %s", text, a, b)
		}
		if _, _, fault := parseTime(text, ""); fault == "" && !a.Equal(b) {
			t.Errorf("%q was guessed", text)
		}
	})
}
