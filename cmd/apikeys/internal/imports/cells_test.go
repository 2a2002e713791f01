// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"slices"
	"testing"
)

// TestKeysAreImportedWithoutTheirProtection checks which key is taken from a cell that a program
// has protected from spreadsheets, and that a quote which belongs to a key stays.
func TestKeysAreImportedWithoutTheirProtection(t *testing.T) {
	t.Parallel()
	const digits, signed = "0123456789012345", "-a-key-of-a-customer"
	for name, tt := range map[string]struct {
		rows     string
		want     []string
		unquoted int
	}{
		"digits in a formula":           {"a,=\"" + digits + "\"\nb,\"=\"\"" + digits + "6\"\"\"\n", []string{digits, digits + "6"}, 0},
		"a quote before digits":         {"a,'" + digits + "\nb,1" + digits + "\n", []string{digits, "1" + digits}, 1},
		"a quote before a sign":         {"a,'" + signed + "\nb,'=" + signed + "\nc," + key + "'\n", []string{signed, "=" + signed, key + "'"}, 2},
		"a quote before all":            {"a,'" + key + "1\nb,'" + key + "2\n", []string{key + "1", key + "2"}, 2},
		"a quote that is part of a key": {"a,'" + signed + "\nb,+" + signed + "\nc,'" + key + "\nd," + key + "\n", []string{"'" + signed, "+" + signed, "'" + key, key}, 0},
		"a key in quotes":               {"a,''" + signed + "'\n", []string{"''" + signed + "'"}, 0}, // the engine removes the outer quotes
		"second keys":                   {"a," + key + ",'" + signed + "\nb,-" + key + "\n", []string{key, "'" + signed, "-" + key}, 0},
		"a second key in a formula":     {"a," + key + ",=\"" + digits + "\"\n", []string{key, digits}, 0},
		"the same key twice":            {"a,'" + signed + "\nb,'" + signed + "\n", nil, 2},
		"rounded numbers":               {"a,1234567890123450000\nb," + key + "\n", []string{key}, 0},
		"rounded numbers of 16 digits":  {"x,1234567890123450\na,2234567890123450\nb,3234567890123450\nc,4234567890123450\n", nil, 0},
		"numbers with all digits":       {"a,1234567890123450000\nb,1234567890123450001\n", []string{"1234567890123450000", "1234567890123450001"}, 0},
	} {
		f, rows := rowsOf(t, "name,key,key2\n"+tt.rows, Options{})
		var got []string
		for _, row := range rows {
			if row.Fault != "" {
				continue
			}
			first, _ := row.Item["import_key"].(string)
			second, _ := row.Item["import_previous"].([]string)
			got = append(append(got, first), second...)
		}
		if !slices.Equal(got, tt.want) || f.Unquoted != tt.unquoted {
			t.Errorf("%s: %q, %d without a quote; want %q, %d", name, got, f.Unquoted, tt.want, tt.unquoted)
		}
	}
}

// TestOtherCellsAreReadWithoutTheirProtection checks digests, names, dates and contacts.
func TestOtherCellsAreReadWithoutTheirProtection(t *testing.T) {
	t.Parallel()
	const base64 = "+aF3lqNlCLuKCQfYAc0cJ2M7UCOUNWzZ2vzQOcJrDzE="
	_, rows := rowsOf(t, "name,sha256,created,contact\n=\"00123\",'"+base64+",'2026-01-31,'+49 30 1234\n's-Hertogenbosch,=\""+digest+"\",=\"2026-01-31\",\n", Options{})
	for _, row := range rows {
		if row.Fault != "" {
			t.Fatal(row.Fault)
		}
		metadata, _ := row.Item["custom_metadata"].(map[string]string)
		got := []string{row.Original, row.Item["import_sha256"].(string), row.Item["import_created_time"].(string), metadata["contact"]} //nolint:errcheck // a panic fails the test
		want := []string{"00123", base64, "2026-01-31T00:00:00Z", "+49 30 1234"}
		if row.Line == 3 {
			want = []string{"'s-Hertogenbosch", digest, "2026-01-31T00:00:00Z", ""}
		}
		wantTexts(t, "the cells", got, want...)
	}
}
