// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"strings"
	"testing"
)

// TestHeadersInOtherLanguages checks that the customer and the key are found by the names
// that their columns have in spreadsheets, below a title.
func TestHeadersInOtherLanguages(t *testing.T) {
	t.Parallel()
	for _, header := range []string{
		"Kunde;API-Schlüssel", "Kundennummer;Schlüssel", "KUNDEN-NR.;API Schluessel", "Firma;Zugangsschlüssel", "Nom du client;Clé d'API", "Société;Clé",
		"Nombre del cliente;Clave de la API", "Empresa;Clave API", "Klantnaam;API-sleutel", "Kundenavn;API-nøgle", "Foretag;API-nyckel", "Azienda;Chiave API",
		"Nome do cliente;Chave de API", "E-Mail;Token", "consumer.username;key", "Customer\u00a0Name;X-API-Key", "\"API\n customer\";key;Client",
	} {
		got := read(t, "Stand: 1. Dezember 2026;;\n;;\n"+header+"\nacme;"+key+"1;b\n", Options{})
		if len(got) != 1 || got[0] != "acme=1" && got[0] != "b=1" {
			t.Errorf("%s: %s", header, got)
		}
	}
}

// TestColumnsThatAreNotFoundAreNamed checks that the error says which columns there are
// and what to type, and never shows a key.
func TestColumnsThatAreNotFoundAreNamed(t *testing.T) {
	const letters = "qwertyuiopasdfghj"
	t.Parallel()
	for name, tt := range map[string]struct {
		text    string
		columns map[string]string
		want    []string
	}{
		"a title as wide as the header": {"Kundenliste 2026;;\nRef;Kd Text;Geheimwort, neu\n1;Müller;" + key + "1\n2;Meyer;" + key + "2\n", nil,
			[]string{`the customer or the key: the columns in row 2 are "Ref", "Kd Text", "Geheimwort, neu".`, "Say which one has it, such as -map=name=COLUMN,key=COLUMN"}},
		"the key alone":            {"Kunde;Geheimwort\nMüller;" + key + "1\n", nil, []string{"known to have the key", "-map=key=COLUMN"}},
		"no keys at all":           {"id;name;createdDate\nabc12;acme;2026-01-01\n", nil, []string{"the file has no keys", "Export the customers with their keys"}},
		"ids beside the customers": {"ref,name\n7d444840-9dc0-11d1-b245-5ffdce74fad2,acme\n", nil, []string{"known to have the key", "-map=key=COLUMN"}},
		"AWS without values":       {`{"items":[{"id":"abc12","name":"x","stageKeys":[]}]}`, nil, []string{"the file has no keys", "`aws apigateway get-api-keys --include-values`"}},
		"no header":                {"acme;" + key + "1\nbeta;" + key + "2\n", nil, []string{"there is no row with the names of the columns"}},
		"keys of letters":          {"acme," + letters + "\nbeta," + letters + "x\n", nil, []string{"there is no row with the names of the columns"}},
		"a wrong -map":             {"name,key\nacme," + key + "1\n", map[string]string{FieldKey: "apiKey"}, []string{`there is no column "apiKey" for -map=key: the columns in row 1 are "name", "key"`}},
		"JSON":                     {`{"items":[{"id":"abc12","label_":"x","enabled":true},{"id":"abc13","enabled":true}],"n":2}`, nil, []string{`the file has no keys: its entries have "enabled", "id", "label_"`}},
	} {
		_, err := Open(strings.NewReader(tt.text), Options{Columns: tt.columns})
		text := strings.Join(read(t, tt.text, Options{Columns: tt.columns}), "\n")
		if err == nil && !strings.HasPrefix(tt.text, "{") {
			t.Errorf("%s: no error", name)
		}
		for _, want := range tt.want {
			if !strings.Contains(text, want) || strings.Contains(text, key) || strings.Contains(text, letters) {
				t.Errorf("%s: %s\nhas no %s, or a key", name, text, want)
			}
		}
	}
	// A -map like the proposed one works.
	wantTexts(t, "with -map", read(t, "Ref;Geheimwort, neu\nacme;"+key+"1\n", Options{Columns: map[string]string{FieldName: "Ref", FieldKey: "Geheimwort neu"}}), "acme=1")
}

// TestWhatIsTakenFromWhichColumnIsSaid checks the lists of columns that are read, not
// imported, there twice, or missing.
func TestWhatIsTakenFromWhichColumnIsSaid(t *testing.T) {
	t.Parallel()
	f, _ := rowsOf(t, "Notes,Key,Name,key,Notes\nx,"+key+"1,acme,y,z\n", Options{Columns: map[string]string{FieldRole: "", FieldContact: "Mail"}, Metadata: []string{"Plan"}})
	wantTexts(t, "taken", f.Taken, `name from "Name"`, `key from "Key"`)
	wantTexts(t, "unused", f.Unused, "Notes", "Notes")
	wantTexts(t, "twice", f.Twice, "key")
	wantTexts(t, "missing", f.Missing, "Plan", "Mail")
}

// TestRowsSayWhichOthersTheyAreLike checks that all rows which share a name or a key are
// refused, and name each other.
func TestRowsSayWhichOthersTheyAreLike(t *testing.T) {
	t.Parallel()
	got := read(t, "name,key,notes,key2\nFoo Ltd.,"+key+"1,,\nfoo ltd,"+key+"2,\"two\nlines\",\n\na,"+key+"3,,\nb,"+key+"3,,\nsame,"+key+"4,,\nsame,"+key+"4,,\n"+
		"f,n/a,,\ng,n/a,,\nc,"+key+"5,,"+key+"6\nd,"+key+"6,,\nname,key,notes,key2\ne,"+key+"7,,\n", Options{})
	want := []string{
		"2: the name comes to foo-ltd, as in row 3: change it, or put the second key of one customer in a column second_key",
		"3: the name comes to foo-ltd, as in row 2: change it, or put the second key of one customer in a column second_key",
		"5: the key is also in row 6: keep it only for the customer to whom it belongs", "6: the key is also in row 5: keep it only for the customer to whom it belongs",
		"same=4", "8 repeats 7",
		"9: the key has 3 characters and must have 16 to 512: give the customer a new one", "10: the key has 3 characters and must have 16 to 512: give the customer a new one",
		"11: the key is also in row 12: keep it only for the customer to whom it belongs", "12: the key is also in row 11: keep it only for the customer to whom it belongs",
		"e=7",
	}
	wantTexts(t, "the rows", got, want...)
	for n, want := range map[int]string{1: "row 1", 2: "rows 1 and 2", 5: "rows 1, 2, 3, 4 and 5", 6: "rows 1, 2, 3, 4, 5 and others"} {
		if got := rowsText("row", []int{1, 2, 3, 4, 5, 6}[:n]); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
