// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestAMailingSaysWhyCellsAreEmpty uses a token that may make codes but not read keys.
// Without the explanation, an empty old_key_ends would mean that there is no old key.
func TestAMailingSaysWhyCellsAreEmpty(t *testing.T) {
	code := object{"code": "a-code", "name": "acme", "expire_time": "2126-01-12T08:00:00Z"}
	vault(t, map[string]any{"keys/acme": http.StatusForbidden, "handover/acme": code})
	try(t, "handover acme").exits(exitOK).prints("acme,,a-code,2126-01-11,\n").
		warns("1 key could not be read, so old_key_ends is empty", `path "apikeys/keys/+" { capabilities = ["read"] }`)
	vault(t, map[string]any{"keys/acme": object{"name": "acme"}, "handover/acme": code})
	try(t, "handover acme").exits(exitOK).omits("could not be read")
}

// TestAMailingHasTheEndThatCounts hands over the new key to a client whose old one is accepted although its overlap
// is over. It must not read that its key has ended.
func TestAMailingHasTheEndThatCounts(t *testing.T) {
	old := object{"version": 1, "state": "retiring", "overlap_ends": ago(time.Hour), "accepted_until": "2126-01-12T08:00:00Z"}
	vault(t, map[string]any{"keys/acme": object{"name": "acme", "versions": []any{old}}, "handover/acme": object{"code": "a-code", "expire_time": ago(0)}})
	try(t, "handover acme").prints(",2126-01-12 08:00\n")
}

// TestNoNameIsNoMailing runs handover as a script does whose list of names is empty, and
// checks that it is an error.
func TestNoNameIsNoMailing(t *testing.T) {
	vault(t, nil)
	for _, args := range [][]string{{""}, {"\r"}, {" ", ""}} {
		tryArgs(t, "handover", args...).exits(exitUsage).warns("expected names of keys, or -role")
	}
}

// TestTheMailingOfARole has a customer whose key ends before the link does, and one whose key is disabled.
func TestTheMailingOfARole(t *testing.T) {
	asked := vault(t, map[string]any{
		"inventory": object{"keys": []object{
			{"name": "acme", "state": "active", "current_version": 2, "expire_time": "2126-01-09T12:00:00Z", "custom_metadata": object{"contact": "Müller"}},
			{"name": "off", "state": "disabled", "current_version": 2},
		}},
		"handover/acme": object{"code": "a-code", "expire_time": "2126-01-12T08:00:00Z", "key_state": "active", "overlap_ends": "2126-01-07T08:00:00Z"},
		"handover/off":  object{"code": "b-code", "expire_time": "2126-01-12T08:00:00Z", "key_state": "disabled"},
	})
	exit, out, errs := typed("handover -role=partner", "")
	if want := "\uFEFFname,contact,link,last_day,old_key_ends\nacme,Müller,a-code,2126-01-08,2126-01-07 08:00\n"; exit != exitOK || out != want ||
		!strings.Contains(errs, "disabled or expired: 1 key") || asked.Load() != 2 {
		t.Errorf("exit %d after %d requests, %q, want %q: %s", exit, asked.Load(), out, want, errs)
	}
	try(t, "handover acme off acme").printsTimes(1, "a-code").warns("off is disabled")
}
