// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/csv"
	"strings"
	"testing"
	"time"
)

// importOffice is an office with the role partner, in an empty folder.
func importOffice(t *testing.T) *office {
	t.Helper()
	o := newOffice(t)
	o.write("roles/partner", object{"scopes": "read"})
	t.Chdir(t.TempDir())
	return o
}

// imports imports a file, and returns the standard output. The command must exit with code, and say these texts.
func (o *office) imports(file, flags string, code int, texts ...string) string {
	o.Helper()
	write(o.T, file)
	return try(o.T, "import -role=partner -yes "+flags+" k.csv").exits(code).says(texts...).out
}

func TestTheSameFileWithANewContact(t *testing.T) {
	o := importOffice(t)
	file := func(contact string) string {
		return "Company;API key;E-Mail;Customer ID\nMega Co.;" + secret + "Zq7mW2xK;" + contact + ";47\n"
	}
	o.imports(file("old@mega.example"), "-metadata=CustomerID", 0, `Metadata: CustomerID from "Customer ID".`)
	o.imports(file("old@mega.example"), "", 0, "1 were there before") // what only the key has is no difference
	o.imports(file("new@mega.example"), "", 2, "the key exists with another contact: add -update")
	o.imports(file("new@mega.example"), "-update -dry-run", 0, "1 key to update with the metadata in k.csv: mega-co.")
	o.imports(file("new@mega.example"), "-update", 0, "Updated the metadata of 1 key.")
	o.imports(file("new@mega.example"), "", 0, "0 keys to import, 1 unchanged, 0 refused")
	kept, _ := o.write("identify", object{"name": "mega-co"})["custom_metadata"].(object)
	if kept["contact"] != "new@mega.example" || kept["original_name"] != "Mega Co." || kept["CustomerID"] != "47" {
		t.Errorf("the key has %v", kept)
	}
	o.imports("Company;API key;E-Mail\nMega Co.;"+secret+"another;x@mega.example\n", "-update", 2, "the engine has another key for mega-co")
	o.write("keys/mega-co", object{"custom_metadata": object{"contact": "new@mega.example"}})
	try(t, "why Mega,Co.").exits(exitOK).warns("is mega-co.")
}

func TestNewCustomersFromAList(t *testing.T) {
	o := importOffice(t)
	file := "name,key,email,active\nacme,,ops@acme.example,yes\nold," + secret + "Zq7mW2xK,,yes\ngone,,,no\nbad,short,,yes\n"
	o.imports(file, "-dry-run", 2, "Row 2, acme: the key is empty", "-create does that")
	if out := o.imports(file, "-create -dry-run", 2, "2 of them have no key in the file, and get new ones: acme, gone."); out != "" {
		t.Errorf("a dry run writes %s", out)
	}
	out := o.imports(file, "-create -page=https://keys.example.com/", 2, "Imported 3 keys", "Row 5, bad: the key has 5 characters")
	rows, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(out, "\uFEFF"))).ReadAll()
	if err != nil || len(rows) != 2 || rows[1][0] != "acme" || rows[1][1] != "ops@acme.example" {
		t.Fatalf("the mailing is %s: %v", out, err)
	}
	if again := o.imports(file, "-create", 2, "0 keys to import, 3 unchanged"); again != "" {
		t.Errorf("a second run voids the links: %s", again)
	}
	key, _ := o.write("claim", object{"code": strings.TrimPrefix(rows[1][2], "https://keys.example.com/#")})["api_key"].(string)
	if got := o.use(key, nil); got != "VALID" {
		t.Errorf("the key of the link is %s", got)
	}
	o.write("roles/partner", object{"retrievable": false})
	o.imports("name\nlater\n", "-create", 2, "has retrievable=false")
}

func TestASecondKeyKeepsItsOwnEnd(t *testing.T) {
	o := importOffice(t)
	end := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	file := `{"data":[{"name":"acme","apiKeys":[{"key":"` + secret + `old","createdOn":"","expiresOn":"` + end + `"},{"key":"` + secret + `new","createdOn":""}]}]}`
	o.imports(file, "", 0, "k.csv is JSON of Zuplo.", "Imported 1 key")
	o.imports(file, "", 0, "1 were there before")
	for _, rotated := range []bool{false, true} {
		old, current := o.write("verify", object{"api_key": secret + "old"}), o.write("verify", object{"api_key": secret + "new"})
		if old["code"] != "VALID" || old["accepted_until"] != end || current["code"] != "VALID" || (current["accepted_until"] != nil) != rotated {
			t.Errorf("rotated %t: the old key is %v, the new one %v", rotated, old, current)
		}
		o.write("rotate/acme", object{"overlap_period": "2h", "force": true})
	}
}

func TestAnImportNamesWhatItAssumes(t *testing.T) {
	o := importOffice(t)
	file := "name,key,expires,permissions\na," + secret + "1,2099-01-31 18:00,write\n"
	o.imports(file, "", 2, "are read as UTC", "They are from the column permissions: if it has no scopes, leave it out by -map=scopes=")
	o.imports(file, "-map=scopes= -timezone=Asia/Tokyo", 0, "are read as Asia/Tokyo")
	if got := o.write("identify", object{"name": "a"})["expire_time"]; got != "2099-01-31T09:00:00Z" {
		t.Errorf("the key ends at %v", got)
	}
	o.imports(file, "-timezone=Mars", 1, "-timezone must be")
}
