// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"net/url"
	"slices"
	"strings"
	"testing"
)

// incidentShows returns what incident show says of the incident leak, and the commands in it.
func (o *office) incidentShows() (out string, commands []string) {
	o.Helper()
	out = try(o.T, "incident show leak").exits(exitOK).out
	_, steps, _ := strings.Cut(out, "Next steps:")
	return out, shown(strings.ReplaceAll(steps, "'-reason=a false alarm'", "-reason=mistaken"))
}

// TestEachCommandOfAnIncidentHelps runs each command that incident show proposes as it stands, from the
// decision to the end.
func TestEachCommandOfAnIncidentHelps(t *testing.T) {
	for _, kept := range []bool{true, false} {
		for decision := range 4 {
			o := newOffice(t)
			o.write("roles/r", object{"overlap_period": "1h", "max_overlap_period": "48h", "retrievable": kept})
			leaked := o.key(object{"role": "r"})
			o.write("incidents/leak", object{"tokens": leaked, "mode": "decide"})
			_, commands := o.incidentShows()
			if len(commands) != 4 {
				t.Fatalf("to decide, it shows %q", commands)
			}
			o.paste(commands[decision])
			if want := map[int]string{0: "COMPROMISED", 1: "VALID", 2: "COMPROMISED", 3: "VALID"}[decision]; o.use(leaked, nil) != want {
				t.Errorf("after %s the leaked key is %s", commands[decision], o.use(leaked, nil))
			}
			out, commands := o.incidentShows()
			if strings.Contains(out, "NAME") {
				t.Errorf("after %s, somebody has to fill something in:\n%s", commands, out)
			}
			for _, command := range commands {
				o.paste(command)
			}
			if decision > 1 {
				continue
			}
			if makes := slices.ContainsFunc(commands, func(c string) bool { return strings.Contains(c, "rotate/acme") }); makes == kept {
				t.Errorf("with retrievable=%t it shows %q", kept, commands)
			}
			var k struct {
				Current int `json:"current_version"`
			}
			if err := o.vault.Read(t.Context(), "keys/acme", url.Values{}, &k); err != nil || k.Current != 2 {
				t.Errorf("after %q the client has version %d, %v", commands, k.Current, err)
			}
		}
	}
}

// TestASecondOperatorIsToldWhatIsTrue has two people deal with one leak with incident open. The second
// one hears neither that the key has ended while it is accepted, nor that a client without any key needs
// nothing.
func TestASecondOperatorIsToldWhatIsTrue(t *testing.T) {
	o := newOffice(t)
	o.write("roles/r", object{"overlap_period": "1h"})
	leaked := o.key(object{"role": "r"})
	open := func(flags, want string) {
		t.Helper()
		try(t, "incident open -yes "+flags, leaked+"\n").exits(exitOK).says(want)
	}
	open("-id=one -mode=rotate -overlap-period=1h", "accepted until")
	open("-id=two -mode=rotate -overlap-period=5m", "The old ones are still accepted")
	open("-id=three -mode=end", "Vault refuses 1 version of 1 key")
	o.write("revoke/acme", object{"all": true, "compromised": true, "force": true})
	try(t, "handover acme").exits(exitFailed).warns("has no active version")
	open("-id=four -mode=replace", "with 1 successor")
	open("-id=five -mode=replace", "an incident would change nothing")
}
