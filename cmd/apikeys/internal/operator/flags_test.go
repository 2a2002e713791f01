// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"strings"
	"testing"
)

// TestFormatIsOfferedWhereItDoesSomething checks that only commands which use -format
// offer it. The others accept and ignore it, because a script may give it to each command.
func TestFormatIsOfferedWhereItDoesSomething(t *testing.T) {
	for name, c := range Commands(Streams{}) {
		want := "Print the output as table, json"
		switch name {
		case "ui", "gateway", "dev", "version", "export":
			want = ""
		case "handover":
			want = "Print the output as csv, json or yaml. The default is csv."
		}
		_, completed := c.AutocompleteFlags()["-format"]
		if offered := strings.Contains(c.Help(), "-format=<string>"); offered != (want != "") || completed != offered || !strings.Contains(c.Help(), want) {
			t.Errorf("%s: -format is offered: %t, and completed: %t\n%s", name, offered, completed, c.Help())
		}
	}
	vault(t, map[string]any{"keys/acme": object{"name": "acme"}, "handover/acme": object{"code": "a-code", "expire_time": "2026-01-12T00:00:00Z"}, "inventory": inventory()})
	for _, format := range []string{"json", "xml"} {
		// The wrong port ends the command before it serves the page.
		if code, _, errs := typed("ui -port=70000 -format="+format, ""); code != exitUsage || strings.Contains(errs, "format") || !strings.Contains(errs, "-port") {
			t.Errorf("ui -format=%s: exit %d: %s", format, code, errs)
		}
	}
	for _, flag := range []string{"", " -format=table", " -format=csv"} {
		if code, out, errs := typed("handover acme"+flag, ""); code != exitOK || !strings.HasPrefix(out, "name,contact,link,last_day,old_key_ends\nacme,") {
			t.Errorf("handover%s: exit %d\n%s%s", flag, code, out, errs)
		}
	}
	// vault has formats that apikeys has not, and other names for some.
	for format, begins := range map[string]string{"pretty": "Name", "raw": "Name", "JSON": "[", "yml": "-"} {
		t.Setenv("VAULT_FORMAT", format)
		if code, out, errs := typed("keys", ""); code != exitOK || !strings.HasPrefix(out, begins) {
			t.Errorf("VAULT_FORMAT=%s: exit %d\n%s%s", format, code, out, errs)
		}
	}
	t.Setenv("VAULT_FORMAT", "csv")
	if code, _, errs := typed("keys", ""); code != exitUsage || !strings.Contains(errs, `VAULT_FORMAT must be one of table, json, yaml, got "csv"`) {
		t.Errorf("exit %d: %s", code, errs)
	}
	if code, out, errs := typed("keys -format=table", ""); code != exitOK || !strings.HasPrefix(out, "Name") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}
