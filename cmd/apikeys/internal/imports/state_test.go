// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

// standing returns what a file says of each row: blocked, enabled, unsaid, the time at which the key
// ends, or the fault.
func standing(t *testing.T, text string, columns map[string]string) (*File, []string) {
	t.Helper()
	f, rows := rowsOf(t, text, Options{Columns: columns, Now: now})
	var all []string
	for _, row := range rows {
		says := map[any]string{true: "enabled", false: "blocked", nil: "unsaid"}[row.Item["enabled"]]
		if end := row.Item["expire_time"]; end != nil {
			says += " " + fmt.Sprint(end)
		}
		if row.Fault != "" {
			says = row.Fault
		}
		all = append(all, says)
	}
	return f, all
}

// TestDatesBlockCustomers checks what a cell means in a column that a database has for the time from
// which a customer is blocked.
func TestDatesBlockCustomers(t *testing.T) {
	t.Parallel()
	const none, unclear = "is one that programs also write if there is none", "must have true or false, yes or no, active or blocked, or the day"
	for column, cells := range map[string]map[string]string{
		"revoked_at": {
			"2021-05-31 10:00:00.123+00": "blocked", "2021-05-31T10:00:00Z": "blocked", "1622455200": "blocked", "1622455200000": "blocked",
			"03/04/2021": "blocked", "05/31/2021": "blocked",
			"": "unsaid", "NULL": "unsaid", `\N`: "unsaid", "None": "unsaid", "NaT": "unsaid", "-": "unsaid", "0000-00-00 00:00:00": "unsaid",
			"0001-01-01T00:00:00Z": "unsaid", "infinity": "unsaid",
			"9999-12-31": "unsaid", "0": "enabled", "1": "blocked", "never": "enabled",
			"1970-01-01 00:00:00": none, "1969-12-31 19:00": none, "-infinity": none, "1899-12-30": none, "gold": unclear, "-1": unclear,
			"46387":      "format the column as dates",
			"2027-01-01": "unsaid 2027-01-01T00:00:00Z", "2026-06-01 12:00:01": "unsaid 2026-06-01T12:00:01Z",
			"07/08/2026": "may begin with the day or with the month",
		},
		"Gesperrt am": {
			"31.12.2025": "blocked", "1.6.2026": "blocked", "1.7.2026": "unsaid 2026-07-01T00:00:00Z",
			"00.00.0000": "unsaid", "01.01.0001 00:00:00": "unsaid", "ja": "blocked", "nie": "enabled", "01.01.1970": none, "-1": unclear,
		},
		"Gelöscht":   {"x": "blocked", "31.12.2025": "blocked", "nein": "enabled", "": "unsaid"},
		"deleted":    {"2021-05-31": "blocked", "-1": "blocked", "true": "blocked", "false": "enabled"},
		"blocked on": {"-1": unclear}, "inactive since": {"-1": unclear}, "deaktiviert_seit": {"-1": unclear},
		"inactive":    {"t": "blocked", "f": "enabled"},
		"disabled_at": {"2021-05-31": "blocked"}, "deleted_at": {"2021-05-31": "blocked"}, "is_deleted": {"1": "blocked"},
	} {
		for cell, want := range cells {
			f, got := standing(t, "name;key;"+column+"\na;"+key+"1;"+cell+"\n", nil)
			if len(got) != 1 || got[0] != want && (len(want) < 20 || !strings.Contains(got[0], want)) || f.Status != nil || f.Unused != nil {
				t.Errorf("%s %q: %q, want %q; asked about %q, unused %q", column, cell, got, want, f.Status, f.Unused)
			}
		}
	}
	// A key that ends earlier than its customer is blocked ends then.
	for text, want := range map[string]string{"2026-12-31,2026-08-01": "unsaid 2026-08-01T00:00:00Z", "2026-07-31,2026-08-01": "unsaid 2026-07-31T23:59:59Z"} {
		_, got := standing(t, "name,key,expires,deleted_at\na,"+key+"1,"+text+"\n", nil)
		wantTexts(t, text, got, want)
	}
}

// TestKeysWithoutAnEndDoNotEnd checks what programs write for the end of a key that has none.
func TestKeysWithoutAnEndDoNotEnd(t *testing.T) {
	t.Parallel()
	const none = "the date in the column expires is one that programs also write if there is none: leave it empty, or write the day on which the key ends"
	for cell, want := range map[string]string{
		"0001-01-01T00:00:00Z": "unsaid", "0000-00-00": "unsaid", "9999-12-31": "unsaid", "never": "unsaid", "null": "unsaid", "None": "unsaid", "-": "unsaid",
		"infinity": "unsaid", "Unbegrenzt": "unsaid", "": "unsaid", "1970-01-01": none, "1970-01-01T00:00:00Z": none, "1899-12-30": none,
		"2025-12-31": "unsaid 2025-12-31T23:59:59Z", "gold": "the date in the column expires cannot be read: write it as 2026-12-31",
	} {
		_, got := standing(t, "name,key,created,expires\na,"+key+"1,-,"+cell+"\n", nil)
		wantTexts(t, cell, got, want)
	}
}

// TestAnswersOfManyPrograms checks the words for yes and no in a column such as active.
func TestAnswersOfManyPrograms(t *testing.T) {
	t.Parallel()
	for want, cells := range map[string]string{"enabled": "J j ja on ON -1 1 1.0 Y TRUE", "blocked": "N nein off 0 0.0 FALSE"} {
		for _, cell := range strings.Fields(cells) {
			_, got := standing(t, "name,key,Aktiv\na,"+key+"1,"+cell+"\n", nil)
			wantTexts(t, cell, got, want)
		}
	}
}

// TestNoColumnHidesAnother checks that all columns which say who is blocked are read, and that an
// empty cell in one of them is not taken for a yes.
func TestNoColumnHidesAnother(t *testing.T) {
	t.Parallel()
	empty := func(column string) string {
		return "the column " + column + " is empty, but not in other rows: write yes, or no if the customer is blocked"
	}
	for name, tt := range map[string]struct {
		header  string
		rows    []string
		columns map[string]string
		want    []string
	}{
		"marks":                       {"Aktiv", []string{"x", "", " "}, nil, []string{"enabled", empty("Aktiv"), empty("Aktiv")}},
		"an empty column":             {"Aktiv", []string{"", "", ""}, nil, []string{"unsaid", "unsaid", "unsaid"}},
		"marks for blocked customers": {"Gesperrt", []string{"x", ""}, nil, []string{"blocked", "unsaid"}},
		"several columns": {"active,disabled,deleted_at", []string{"yes,no,", "yes,no,2021-05-31", "yes,yes,", "no,no,", ",yes,", ",no,"}, nil,
			[]string{"enabled", "blocked", "blocked", "blocked", "blocked", empty("active")}},
		"a date that stayed in the row": {"active,suspended_at,deleted_at",
			[]string{"yes,2021-05-31,", "no,2021-05-31,", ",2021-05-31,", "yes,,2021-05-31", "yes,2026-12-31,", "yes,2021-05-31,2021-05-31"}, nil,
			[]string{"the column active says that the customer is active, but suspended_at has a past date: correct the one that is wrong. " +
				`If all such customers are active again, leave the dates out by -map="disabled=deleted_at"`,
				"blocked", "blocked", "blocked", "enabled 2026-12-31T00:00:00Z", "blocked"}},
		"such a date left out": {"active,suspended_at", []string{"yes,2021-05-31", "no,2021-05-31"}, map[string]string{FieldDisabled: ""},
			[]string{"enabled", "blocked"}},
		"such a date beside other answers": {"is_blocked,is_deleted,blocked_at", []string{"no,no,2021-05-31", ",no,2021-05-31", "yes,no,2021-05-31"}, nil,
			[]string{"the column is_blocked says that the customer is active, but blocked_at has a past date: correct the one that is wrong. " +
				`If all such customers are active again, leave the dates out by -map="disabled=is_blocked,disabled=is_deleted"`, "blocked", "blocked"}},
		"one of two is empty": {"active,enabled", []string{"true,", ",true", "false,", ",", "true,false"}, nil, []string{"enabled", "enabled", "blocked", empty("enabled"), "blocked"}},
		"two that are given":  {"A,B", []string{"yes,active", "yes,blocked"}, map[string]string{FieldEnabled: "A,B"}, []string{"enabled", "blocked"}},
		"none":                {"active,deleted_at", []string{"no,2021-05-31"}, map[string]string{FieldEnabled: "", FieldDisabled: ""}, []string{"unsaid"}},
		"one that says something else": {"deleted,revoked", []string{"gold,"}, nil,
			[]string{`the column deleted must have true or false, yes or no, active or blocked, or the day from which the customer is blocked, ` +
				`such as 2026-12-31: correct it. If it does not say who is blocked, leave it out by -map="disabled=revoked"`}},
	} {
		text := "name,key," + tt.header + "\n"
		for i, cells := range tt.rows {
			text += fmt.Sprintf("c%d,%s%d,%s\n", i, key, i, cells)
		}
		_, got := standing(t, text, tt.columns)
		wantTexts(t, name, got, tt.want...)
	}
}

// TestEntriesWithoutEmptyFields reads JSON in which entries leave out what is empty or false.
func TestEntriesWithoutEmptyFields(t *testing.T) {
	t.Parallel()
	entry := func(n int, more string) string { return fmt.Sprintf(`{"name":"c%d","key":"%s%d"%s}`, n, key, n, more) }
	for _, between := range []string{",", "\n"} {
		text := strings.Join([]string{entry(0, ""), entry(1, `,"revokedAt":"2021-05-31"`),
			entry(2, `,"accountStatus":"blocked","lockedAt":null`), entry(3, `,"plan":"gold","revokedBy":"x"`)}, between)
		if between == "," {
			text = "[" + text + "]"
		}
		f, got := standing(t, text, map[string]string{FieldContact: "plan"})
		wantTexts(t, text, got, "unsaid", "blocked", "unsaid", "unsaid")
		if want := []string{"accountStatus", "lockedAt"}; !slices.Equal(f.Status, want) || f.StatusMap() != "enabled=accountStatus,disabled=revokedAt,disabled=lockedAt" {
			t.Errorf("asked about %q with %q", f.Status, f.StatusMap())
		}
		if !slices.Contains(f.Taken, `disabled from "revokedAt"`) || len(f.Missing) > 0 || !slices.Equal(f.Unused, []string{"accountStatus", "lockedAt", "revokedBy"}) {
			t.Errorf("taken %q, missing %q, unused %q", f.Taken, f.Missing, f.Unused)
		}
	}
	_, got := standing(t, "["+entry(0, `,"enabled":true`)+","+entry(1, "")+"]", nil)
	if len(got) != 2 || got[0] != "enabled" || !strings.Contains(got[1], "the column enabled is empty") {
		t.Errorf("%q", got)
	}
}

// TestColumnsThatMayBlockAreAskedAbout checks which columns are named that are not read.
func TestColumnsThatMayBlockAreAskedAbout(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		header, enabled, disabled, status, add string
	}{
		{"active,Status", "-", "-", "Status", "enabled=active,enabled=Status"},
		{"cancelled_at,revoked_by,key_revoked_at", "-", "-", "cancelled_at key_revoked_at", "disabled=cancelled_at,disabled=key_revoked_at"},
		{"Kündigung,Sperrgrund,disabled", "-", "-", "Kündigung", "disabled=disabled,disabled=Kündigung"},
		{"Status,deleted_at", "Status", "-", "", ""},
		{"Status,deleted_at", "", "", "", ""},
		{"locked,deleted_at", "-", "locked", "deleted_at", "disabled=locked,disabled=deleted_at"},
		{"unlimited,country", "-", "-", "", ""},
		{"valid,expired,closed", "-", "-", "valid expired closed", "enabled=valid,disabled=expired,disabled=closed"},
		{"Gültig,Vertragsstatus,paused", "-", "-", "Gültig Vertragsstatus paused", "enabled=Gültig,enabled=Vertragsstatus,disabled=paused"},
		{"end,Vertragsende", "-", "-", "end", "expires=end"},
		{"end_date,active", "-", "-", "end_date", "expires=end_date"},
		{"expires,end_date", "-", "-", "", ""},
	} {
		columns := map[string]string{FieldEnabled: tt.enabled, FieldDisabled: tt.disabled}
		for field, column := range columns {
			if column == "-" { // not given
				delete(columns, field)
			}
		}
		f, _ := standing(t, "name,key,"+tt.header+"\na,"+key+"1,,\n", columns)
		if got := strings.Join(f.Status, " "); got != tt.status || f.StatusMap() != tt.add {
			t.Errorf("%+v: asked about %q with %q", tt, got, f.StatusMap())
		}
	}
}
