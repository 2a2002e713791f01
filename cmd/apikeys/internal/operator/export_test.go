// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestAnExportIsNeitherOverwrittenNorReadInPart(t *testing.T) {
	o := importOffice(t)
	o.key(object{"role": "partner"})
	expect := func(command string, want int, text string) {
		t.Helper()
		if code, out, errs := typed(command, ""); code != want || !strings.Contains(out+errs, text) {
			t.Errorf("%s: exit %d, want %d and %q\n%s%s", command, code, want, text, out, errs)
		}
	}
	expect("export keys.jsonl", 0, "keys.jsonl has 1 key")
	expect("export keys.jsonl", 1, "name a new file")
	expect("restore keys.jsonl", 0, "Nothing was changed")
	whole, err := os.ReadFile("keys.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for text, says := range map[string]string{string(whole[:len(whole)-9]): "has 0 of 1 keys", "name,key\n": "no file of apikeys export"} {
		write(t, text)
		expect("restore k.csv", 2, says)
	}
	write(t, string(whole)+`{"key_id":"Ab`)
	expect("restore k.csv", 0, "Nothing was changed")
	write(t, `{"damaged":["Ab12"],`+string(whole[1:]))
	expect("restore k.csv", 3, "since:\n  Ab12")

	o.write("roles/partner", object{"scopes": "read,write", "overlap_period": "5h"})
	if _, out, errs := typed("restore keys.jsonl", "n\n"); !strings.Contains(errs, `roles/partner: {"scopes":["read"]}`) || !strings.Contains(errs, "Nothing was changed") {
		t.Errorf("a role that allows more:\n%s%s", out, errs)
	}
	expect("restore -yes keys.jsonl", 3, `roles/partner had {"overlap_period":`)
	if got := o.write("identify", object{"name": "acme", "scopes": "write"})["code"]; got != "INSUFFICIENT_SCOPE" {
		t.Errorf("a scope that the role did not have: %v", got)
	}
}

func TestARestoreWidensNoAddressesOfARole(t *testing.T) {
	o := importOffice(t)
	o.write("roles/partner", object{"bound_cidrs": "10.0.0.0/8,192.0.2.0/24"})
	typed("export keys.jsonl", "")
	for ranges, narrows := range map[string]bool{"10.1.0.0/16": false, "10.0.0.0/7": true, "": true} {
		o.write("roles/partner", object{"bound_cidrs": ranges})
		if _, out, errs := typed("restore -dry-run keys.jsonl", ""); strings.Contains(errs, "To end or restrict") != narrows || !narrows && !strings.Contains(out, "roles/partner had") {
			t.Errorf("with %q:\n%s%s", ranges, out, errs)
		}
	}
}

func TestDoctorSaysThatAnExportHasStopped(t *testing.T) {
	for since, stopped := range map[time.Duration]bool{5 * time.Minute: false, 2 * time.Hour: true} {
		vault(t, map[string]any{"info": object{"schema": 1, "export_followed_time": ago(since)}})
		if _, out, _ := typed("doctor", ""); strings.Contains(out, "export -follow") != stopped {
			t.Errorf("after %s:\n%s", since, out)
		}
	}
}
