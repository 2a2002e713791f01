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
		try(t, "ui -port=70000 -format="+format).exits(exitUsage).omits("format").warns("-port")
	}
	for _, flag := range []string{"", " -format=table", " -format=csv"} {
		try(t, "handover acme"+flag).exits(exitOK).printsFirst("name,contact,link,last_day,old_key_ends\nacme,")
	}
	// vault has formats that apikeys has not, and other names for some.
	for format, begins := range map[string]string{"pretty": "Name", "raw": "Name", "JSON": "[", "yml": "-"} {
		t.Setenv("VAULT_FORMAT", format)
		try(t, "keys").exits(exitOK).printsFirst(begins)
	}
	t.Setenv("VAULT_FORMAT", "csv")
	try(t, "keys").exits(exitUsage).warns(`VAULT_FORMAT must be one of table, json, yaml, got "csv"`)
	try(t, "keys -format=table").exits(exitOK).printsFirst("Name")
}
