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
	try(t, "export keys.jsonl").exits(0).says("keys.jsonl has 1 key")
	try(t, "export keys.jsonl").exits(1).says("name a new file")
	try(t, "restore keys.jsonl").exits(0).says("Nothing was changed")
	whole, err := os.ReadFile("keys.jsonl")
	must(t, err)
	for text, says := range map[string]string{string(whole[:len(whole)-9]): "has 0 of 1 keys", "name,key\n": "no file of apikeys export"} {
		write(t, text)
		try(t, "restore k.csv").exits(2).says(says)
	}
	write(t, string(whole)+`{"key_id":"Ab`)
	try(t, "restore k.csv").exits(0).says("Nothing was changed")
	write(t, `{"damaged":["Ab12"],`+string(whole[1:]))
	try(t, "restore k.csv").exits(3).says("since:\n  Ab12")

	o.write("roles/partner", object{"scopes": "read,write", "overlap_period": "5h"})
	try(t, "restore keys.jsonl", "n\n").warns(`roles/partner: {"scopes":["read"]}`, "Nothing was changed")
	try(t, "restore -yes keys.jsonl").exits(3).says(`roles/partner had {"overlap_period":`)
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
