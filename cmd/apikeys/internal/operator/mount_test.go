// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// keyValueStore starts a Vault with another engine at the mount, which accepts every write
// and answers 404 to every read. It returns what was written.
func keyValueStore(t *testing.T) *[]string {
	t.Helper()
	written := &[]string{}
	serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body)
			*written = append(*written, r.URL.Path+" "+string(body))
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"errors":[]}`)
	})
	return written
}

// TestAnotherEngineIsNoGoodNews runs commands with the wrong -mount. None may say that all
// is well, or write a key to an engine that would store it.
func TestAnotherEngineIsNoGoodNews(t *testing.T) {
	written := keyValueStore(t)
	const key = "key_Exam9leKey1d_secretSECRETsecret"
	for _, line := range []string{
		"doctor", "keys", "keys -refused", "keys -role=partner", "watch", "watch -once", "report", "incident show", "incident show leak", "incident note leak x",
		"incident open -yes", "why acme", "why -", "handover -role=partner",
	} {
		code, out, errs := typed(line+" -mount=team", key+"\n")
		if code != exitFailed || out != "" && !strings.HasPrefix(out, "name,contact") || !strings.Contains(errs, "there is no API keys engine at team/") {
			t.Errorf("%s: exit %d\n%s%s", line, code, out, errs)
		}
	}
	if len(*written) > 0 {
		t.Errorf("written to another engine: %q", *written)
	}
	// The code for a key is requested before the engine is checked. An answer without a code
	// shows that it is another engine.
	try(t, "handover acme -mount=team").exits(exitFailed).omits("acme").warns("there is no API keys engine at team/")
}

// TestARoleThatIsMistypedIsNamed checks that the error for an unknown role lists the
// existing ones.
func TestARoleThatIsMistypedIsNamed(t *testing.T) {
	commands := []string{"keys", "keys -refused", "report", "handover"}
	world := map[string]any{"list roles": object{"keys": []string{"partner", "trial"}}, "evidence": object{}, "refusals": object{"keys": []any{}}}
	check := func(says string) {
		t.Helper()
		vault(t, world)
		for _, line := range commands {
			try(t, line+" -role=nope").exits(exitFailed).printsOnly("").warns(says)
		}
	}
	check("Error: -role=nope: there is no such role. Roles: partner, trial\n")
	world["list roles"] = object{"keys": strings.Fields("a b c d e f g h i j k l")}
	check("Roles: a, b, c, d, e, f, g, h, i, j and 2 more, which this lists: vault list apikeys/roles\n")
	world["list roles"] = http.StatusForbidden
	check("-role=nope: there is no such role. This lists those that there are: vault list apikeys/roles\n")
}

// TestAReportHasTheKeysOfADeletedRole checks that -role accepts a deleted role: its keys
// have ended, and auditors ask for them.
func TestAReportHasTheKeysOfADeletedRole(t *testing.T) {
	vault(t, map[string]any{"evidence": object{"complete_since": "2026-01-05T00:00:00Z", "versions": []any{
		object{"key_id": "Exam9leKey9d", "name": "gone", "role": "former", "version": 4, "ended_time": "2026-02-02T10:00:00Z", "ended_by": "alice", "state": "revoked"}}}})
	try(t, "report -role=former").exits(exitOK).prints("gone  former  deleted")
}

// TestNothingIsSaidInWords checks that a command without results says so.
func TestNothingIsSaidInWords(t *testing.T) {
	world := map[string]any{"inventory": object{"keys": []any{}}, "refusals": object{"keys": []any{}, "more": 2, "known_since": "2026-01-05T10:20:00Z"}}
	vault(t, world)
	try(t, "keys").exits(exitOK).warns("There are no keys.")
	try(t, "keys -refused").exits(exitOK).warns("No client is refused, as far as is known since 2026-01-05 10:20 UTC.\n2 keys more were refused in the last day")
	world["inventory"] = inventory()
	try(t, "keys -unused=365d -older=300d").exits(exitOK).warns("Looked at 3 keys: none matches.")
}
