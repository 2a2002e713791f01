// SPDX-License-Identifier: MPL-2.0

//go:build unix

package operator

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// impatient is the terminal of somebody who presses Ctrl-C when asked for a key.
type impatient struct{ strings.Builder }

func (i *impatient) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "Paste the API key") {
		_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
	}
	return i.Builder.Write(p)
}

// TestWhoeverIsAskedForAKeyCanGiveUp interrupts a command that waits for a key, while its
// standard input has no data and does not end.
func TestWhoeverIsAskedForAKeyCanGiveUp(t *testing.T) {
	asked := vault(t, nil)
	in, open, err := os.Pipe()
	must(t, err)
	defer func() { _, _ = in.Close(), open.Close() }()
	errs := &impatient{}
	why := Commands(Streams{In: in, Out: &strings.Builder{}, Err: errs})["why"]
	if code := why.Run([]string{"-"}); code != exitFailed || !strings.Contains(errs.String(), "Error: interrupted") || asked.Load() != 0 {
		t.Errorf("exit %d after %d requests: %s", code, asked.Load(), errs)
	}
}

// TestWhyTakesTheKeyItself checks that why accepts an API key instead of a name, and never
// shows it.
func TestWhyTakesTheKeyItself(t *testing.T) {
	vault(t, map[string]any{"identify": object{"name": "acme", "code": "VALID", "current_version": 2}, "keys/acme": object{"name": "acme", "enabled": true}})
	const key = "key_Exam9leKey1d_secretSECRETsecret"
	try(t, "why -", key+"\n").exits(exitOK).prints("acme is accepted").omits(key)
	try(t, "why -", key+"\n"+key+"2\n").exits(exitFailed).warns("expected one API key").omits(key)
}

// TestWhyKnowsLeasedAndDeletedKeys checks that why says whose a leaked key is if it is leased, and has no name, or if
// its key was deleted.
func TestWhyKnowsLeasedAndDeletedKeys(t *testing.T) {
	for want, id := range map[string]object{
		"a leased key of the role partner, with the key_id Exam9leKey1d. Its verification returns VALID.": {"key_id": "Exam9leKey1d", "role": "partner", "code": "VALID"},
		"The key acme was deleted. Its verification returns COMPROMISED.":                                 {"key_id": "Exam9leKey1d", "role": "partner", "code": "COMPROMISED", "name": "acme"},
	} {
		vault(t, map[string]any{"identify": id})
		try(t, "why -", "key_Exam9leKey1d_secretSECRETsecret\n").exits(exitOK).prints(want)
	}
}

// TestWhyNamesTheOverlap checks that why names an old version which is still accepted, and
// until when. It does not name one that has ended.
func TestWhyNamesTheOverlap(t *testing.T) {
	for until, says := range map[string]bool{ago(-time.Hour): true, ago(time.Hour): false} {
		vault(t, map[string]any{"identify": object{"name": "acme", "code": "VALID", "current_version": 2}, "keys/acme": object{"name": "acme", "enabled": true,
			"versions": []any{object{"version": 2, "state": "active"}, object{"version": 1, "state": "retiring", "accepted_until": until}}}})
		code, out, errs := typed("why acme", "")
		if code != exitOK || strings.Contains(out, "Its version 1 is accepted until ") != says || strings.Contains(out, "    apikeys watch acme\n") != says {
			t.Errorf("until %s: exit %d: %s%s", until, code, out, errs)
		}
	}
}

// TestWhyFindsACustomerByTheirOwnName checks that a part of the customer's name or contact is enough, and that
// several customers are named.
func TestWhyFindsACustomerByTheirOwnName(t *testing.T) {
	key := func(name, customer, contact string) object {
		return object{"name": name, "custom_metadata": object{"original_name": customer, "contact": contact}}
	}
	answers := map[string]any{"keys/weiss": object{"name": "weiss", "enabled": true}, "inventory": object{"keys": []any{
		key("weiss", "Weiß Maschinenbau SE", "it@weiss.example"), key("kohler", "Köhler Reisen e.K.", "ops@kohler.example"), key("kohler-2", "Köhler Bau", "ops@bau.example")}}}
	engineOfNames(t, answers, object{"name": "weiss", "code": "VALID", "current_version": 1, "help": "none"})
	tryArgs(t, "why", "weiß maschinenbau").exits(exitOK).prints("weiss is accepted")
	tryArgs(t, "why", "it@weiss.example").exits(exitOK).prints("weiss is accepted")
	tryArgs(t, "watch", "-once", "weiß maschinenbau").exits(exitOK).says("weiss has no rollover under way")
	tryArgs(t, "why", "Köhler").exits(exitFailed).says("kohler (Köhler Reisen e.K.), kohler-2 (Köhler Bau)")
	tryArgs(t, "why", "Initech Ltd").exits(exitFailed).says(`no customer has "Initech Ltd" in their name or contact`)
}

// engineOfNames starts a Vault that identifies only the key with the name in id.
func engineOfNames(t *testing.T, answers map[string]any, id object) {
	t.Helper()
	serve(t, func(w http.ResponseWriter, r *http.Request) {
		if isEngine(w, r) {
			return
		}
		path := strings.TrimPrefix(r.URL.Path, "/v1/apikeys/")
		data, known := answers[path]
		if path == "identify" {
			asked := object{}
			_ = json.NewDecoder(r.Body).Decode(&asked)
			data, known = id, asked["name"] == id["name"]
			if name, _ := asked["name"].(string); strings.Contains(name, " ") {
				refuse(w, http.StatusBadRequest, `name must be 1 to 128 characters`)
				return
			}
		}
		if !known {
			refuse(w, http.StatusNotFound, `there is no key`)
			return
		}
		_ = json.NewEncoder(w).Encode(object{"data": data})
	})
}
