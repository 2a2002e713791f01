// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// refusing starts a Vault that answers every request with this status and text, except the
// one for the version of the plugin.
func refusing(t *testing.T, status int, text string) {
	t.Helper()
	serve(t, func(w http.ResponseWriter, r *http.Request) {
		if isEngine(w, r) {
			return
		}
		valid := strings.HasSuffix(r.URL.Path, "/auth/token/lookup-self") && !strings.Contains(text, "invalid token")
		if valid || status == http.StatusNotFound && strings.HasSuffix(r.URL.Path, "/refusals") { // it is an engine of today
			_, _ = w.Write([]byte(`{"data":{}}`))
			return
		}
		refuse(w, status, text)
	})
}

// TestAnErrorSaysWhatIsSoAndHowToGoOn checks that an error names the problem and what to
// do next.
func TestAnErrorSaysWhatIsSoAndHowToGoOn(t *testing.T) {
	const denied, ended = `1 error occurred:\n\t* permission denied\n\n`, `2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n`
	for name, tt := range map[string]struct {
		line   string
		status int
		text   string
		says   []string
	}{
		"a path of the policy": {"incident show leak", 403, denied, []string{"your token may not read apikeys/incidents/leak", `path "apikeys/incidents/+" { capabilities = ["read"] }`}},
		"a token that ended":   {"doctor", 403, ended, []string{"Vault does not know your token", "It is the one of VAULT_TOKEN"}},
		"another mount":        {"keys -mount=team", 404, "no handler for route \\\"team/inventory\\\". route entry not found.", []string{"there is no API keys engine at team/", "-mount"}},
		"a mistyped mount":     {"keys -mount=apikey", 403, denied, []string{"Is -mount=apikey right?"}},
		"a forgotten mount":    {"keys", 403, denied, []string{"Is -mount=apikeys right?"}},
		"a plugin without file": {"keys", 404, "no handler for route \\\"apikeys/inventory\\\". route entry not found.", []string{
			"there is no API keys engine at apikeys/", "If that lists apikeys/, its plugin could not start", "vault operator step-down"}},
		"a locked storage": {"incident note leak x", 500, "write incidentpart entry: cannot write to storage during setup", []string{
			"the plugin cannot store anything", "A reload does not help", "vault operator step-down"}},
		"a rate limit":          {"keys", 429, "request path \\\"apikeys/inventory\\\": rate limit quota exceeded", []string{"refuses the request: ", "Wait a moment"}},
		"a leader that is gone": {"keys", 500, "rpc error: dial tcp 10.0.0.2:8201: connect: connection refused", []string{"answers, but its leader does not"}},
		"an older plugin":       {"why acme", 404, `1 error occurred:\n\t* unsupported path\n\n`, []string{"the plugin on the server is older than this command"}},
		"a sealed Vault":        {"keys", 503, "Vault is sealed", []string{"Vault is sealed", "Nothing was changed.", "vault operator unseal"}},
		"a Vault in trouble":    {"why acme", 500, "internal error", []string{"does not answer: internal error", "Nothing was changed.", "vault status"}},
		"no such incident":      {"incident close nope -force", 404, "", []string{"there is no incident nope", "apikeys incident show"}},
		"no such key":           {"why nobody", 404, `1 error occurred:\n\t* there is no key named nobody\n\n`, []string{"Error: there is no key named nobody. `apikeys keys` lists all, and `apikeys why -` reads"}},
	} {
		t.Run(name, func(t *testing.T) {
			refusing(t, tt.status, tt.text)
			try(t, tt.line).exits(exitFailed).warns(tt.says...)
		})
	}
}

// TestATokenThatHasEndedOnOpenBao uses a server that says "permission denied" and no more, to every request.
func TestATokenThatHasEndedOnOpenBao(t *testing.T) {
	serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"errors":["permission denied"]}`, http.StatusForbidden)
	})
	if code, _, errs := typed("keys", ""); code != exitFailed || !strings.HasPrefix(errs, "Error: Vault does not know your token") {
		t.Errorf("exit %d: %s", code, errs)
	}
}

// TestTheMountMayComeFromTheEnvironment also checks that a proposed command keeps a mount that differs from it.
func TestTheMountMayComeFromTheEnvironment(t *testing.T) {
	t.Setenv("APIKEYS_MOUNT", "team/")
	refusing(t, 404, "no handler for route")
	try(t, "keys").warns("there is no API keys engine at team/ ")
	refusing(t, 404, "")
	try(t, "incident close nope -force -mount=apikeys").warns("apikeys incident show -mount=apikeys")
}

// TestStepDownGoesToTheServerThatWasAsked checks that a command for another cluster than that of VAULT_ADDR shows no
// step-down that would hit the latter, nor one in a namespace, where Vault refuses it.
func TestStepDownGoesToTheServerThatWasAsked(t *testing.T) {
	world := refusedWorld()
	world["info"] = object{"schema": 1, "read_only": true}
	for line, start := range map[string]func(){
		"doctor":               func() { vault(t, world) },
		"incident note leak x": func() { refusing(t, 500, "cannot write to storage during setup") },
	} {
		start()
		there := os.Getenv("VAULT_ADDR")
		_, out, errs := typed(line+" -namespace=ops -address="+there, "")
		if all := strings.ReplaceAll(out+errs, "`", "\n"); !strings.Contains(all, "vault operator step-down -address="+there+"\n") {
			t.Errorf("%s: %s%s", line, out, errs)
		}
	}
}

// TestFieldsAreSaidAsFlags checks that errors of the engine name the flags of the command
// instead of the engine's fields.
func TestFieldsAreSaidAsFlags(t *testing.T) {
	for text, want := range map[string]string{
		`the checklist has items left: told. Wait for them, or do without by force=true and a reason`: "or do without by -force and a reason",
		`reason is required with force=true: why the incident is closed without told`:                 "-reason is required with -force",
	} {
		serve(t, func(w http.ResponseWriter, r *http.Request) {
			if isEngine(w, r) {
				return
			}
			if r.Method == http.MethodGet {
				_, _ = w.Write([]byte(`{"data":{"id":"leak"}}`))
				return
			}
			refuse(w, http.StatusBadRequest, text)
		})
		try(t, "incident close leak").exits(exitFailed).warns(want)
	}
}

// TestALoginThatHasEndedIsToldAtOnce checks that a command does not wait for a new token,
// because nobody logs in again while it runs.
func TestALoginThatHasEndedIsToldAtOnce(t *testing.T) {
	refusing(t, 403, `2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n`)
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("VAULT_TOKEN", "")
	try(t, "keys").exits(exitUsage).warns("you are not logged in to Vault")
	t.Setenv("BAO_TOKEN_PATH", filepath.Join(home, "token"))
	writeFile(t, filepath.Join(home, "token"), "hvs.ended")
	began := time.Now()
	if code, _, errs := typed("keys", ""); code != exitFailed || !strings.Contains(errs, "your login to Vault has ended") || time.Since(began) > 3*time.Second {
		t.Errorf("exit %d after %s: %s", code, time.Since(began), errs)
	}
}

// TestAPartIsNotTakenForAll checks that a command says if its output is not complete.
// Vault goes away between two pages of keys, or after the first findings of doctor.
func TestAPartIsNotTakenForAll(t *testing.T) {
	world := refusedWorld()
	world["inventory"], world["list roles"] = inventory(), http.StatusServiceUnavailable
	vault(t, world)
	try(t, "doctor").exits(exitFailed).prints("extend/retired version=1 overlap_period=24h").warns("The list above is incomplete")
	pages := 0
	serve(t, func(w http.ResponseWriter, _ *http.Request) {
		if pages++; pages > 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte(`{"data":{"keys":[{"name":"acme"}],"next":"more"}}`))
	})
	try(t, "keys").exits(exitFailed).prints("acme").warns("The list above is incomplete")
}

// TestWhatWasBegunIsDoneThoughNobodyReadsOn checks that a command finishes its change even
// if its output is closed, as by a pipe into head.
func TestWhatWasBegunIsDoneThoughNobodyReadsOn(t *testing.T) {
	vault(t, map[string]any{"incidents/leak": object{"id": "leak", "state": "waiting"}})
	reader, writer, err := os.Pipe()
	must(t, err)
	_ = reader.Close()
	defer func() { _ = writer.Close() }()
	var errs strings.Builder
	note := Commands(Streams{In: strings.NewReader(""), Out: writer, Err: &errs})["incident note"]
	if code := note.Run([]string{"leak", "called them"}); code != exitOK || runtime.GOOS != "windows" && !strings.Contains(errs.String(), "The command itself has completed.") {
		t.Errorf("exit %d: %s", code, &errs)
	}
}

// fullDisk is an output on a disk without space.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// TestAnAnswerThatIsNotWholeIsNoSuccess checks that a command fails if it cannot write its
// answer, because a file that is cut off would look complete. A command that has made its
// change succeeds.
func TestAnAnswerThatIsNotWholeIsNoSuccess(t *testing.T) {
	world := refusedWorld()
	world["inventory"], world["evidence"], world["incidents/leak"] = inventory(), object{}, object{"id": "leak", "state": "waiting"}
	vault(t, world)
	for line, want := range map[string]int{"keys": exitFailed, "keys -sort=age": exitFailed, "report": exitFailed, "report -format=csv": exitFailed, "doctor": exitFailed, "incident note leak x": exitOK} {
		var errs strings.Builder
		c, args := commandOf(Streams{In: strings.NewReader(""), Out: fullDisk{}, Err: &errs}, line)
		if code := c.Run(args); code != want || want == exitFailed && !strings.Contains(errs.String(), syscall.ENOSPC.Error()) {
			t.Errorf("%s: exit %d, want %d: %s", line, code, want, &errs)
		}
	}
}
