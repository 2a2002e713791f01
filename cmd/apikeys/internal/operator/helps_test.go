// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/devserver"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice/advicetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// office is a real engine, and people who paste the commands that they are shown.
type office struct {
	*testing.T
	vault *vaultclient.Client
	typed func(line, stdin string) (code int, stdout, stderr string)
}

func newOffice(t *testing.T) *office {
	t.Helper()
	srv, err := devserver.Start(t.Context(), devserver.Options{})
	must(t, err)
	t.Cleanup(srv.Close)
	t.Setenv("VAULT_ADDR", srv.Addr)
	t.Setenv("VAULT_TOKEN", srv.Token)
	client, err := vaultclient.New(vaultclient.Config{ShowReasons: true})
	must(t, err)
	return &office{t, client, typed}
}

// office returns an office without a network, in which time passes only while the test sleeps.
func (p *population) office() *office {
	return &office{p.T, p.connect(p), func(line, _ string) (int, string, string) {
		c, args := commandOf(Streams{}, line)
		out := p.typed(c, args...)
		if strings.Contains(out, "Error: ") && !strings.HasSuffix(out, errNeeds.Error()) {
			return exitFailed, out, ""
		}
		return exitOK, out, ""
	}}
}

func (o *office) write(path string, body object) object {
	o.Helper()
	answer := object{}
	if err := o.vault.Write(o.Context(), path, body, &answer); err != nil {
		o.Errorf("write %s %v: %v", path, body, err)
	}
	return answer
}

// key makes the key acme.
func (o *office) key(body object) string {
	o.Helper()
	key, _ := o.write("keys/acme", body)["api_key"].(string)
	return key
}

// use returns the code for a request with a key.
func (o *office) use(key string, more object) string {
	o.Helper()
	code, _ := o.write("verify", with(object{"api_key": key, "source": "eu"}, more))["code"].(string)
	return code
}

// shown returns the commands in an output.
func shown(out string) []string {
	var commands []string
	for line := range strings.Lines(out) {
		if command := strings.TrimSpace(line); strings.HasPrefix(line, "    ") && (strings.HasPrefix(command, "vault ") || strings.HasPrefix(command, "apikeys ")) {
			commands = append(commands, command)
		}
	}
	return commands
}

// requestOf returns the path and the fields of a command of vault.
func requestOf(command string) (path string, body object) {
	words, body := slices.DeleteFunc(strings.Fields(command), func(w string) bool { return w == "-force" }), object{}
	for _, field := range words[3:] {
		name, value, _ := strings.Cut(field, "=")
		body[name] = value
	}
	return strings.TrimPrefix(words[2], "apikeys/"), body
}

// paste runs a command as it stands.
func (o *office) paste(command string) {
	o.Helper()
	for one := range strings.SplitSeq(command, " && ") {
		words := strings.Fields(one)
		if words[0] == "apikeys" {
			rest := strings.Join(words[1:], " ")
			if words[1] == "watch" {
				rest += " -once" // it would wait for Ctrl-C
			}
			if code, out, errs := o.typed(rest, ""); code != exitOK && code != exitNeeds {
				o.Errorf("%s: exit %d\n%s%s", one, code, out, errs)
			}
			continue
		}
		path, body := requestOf(one)
		switch words[1] {
		case "write":
			o.write(path, body)
		case "read":
			if err := o.vault.Read(o.Context(), path, url.Values{}, &object{}); err != nil {
				o.Errorf("%s: %v", one, err)
			}
		default:
			o.Errorf("%s: nobody has taught the test that", one)
		}
	}
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// TestEachCommandThatIsShownHelps has a client that is refused, or will be, for each reason. It runs what
// doctor, why and watch show, as it stands.
func TestEachCommandThatIsShownHelps(t *testing.T) {
	// retired leaves a client with an old version that has ended.
	retired := func(o *office) string {
		old := o.key(object{"role": "r"})
		o.use(old, nil)
		o.write("rotate/acme", object{"overlap_period": 1})
		time.Sleep(time.Second)
		return old
	}
	// after returns a client that is refused after this write.
	after := func(path string, body object) func(*office) string {
		return func(o *office) string {
			key := o.key(object{"role": "r"})
			o.write(path, body)
			o.use(key, nil)
			return key
		}
	}
	accepted := func(o *office, key string) {
		if code := o.use(key, nil); code != "VALID" {
			o.Errorf("after the commands the client is answered %s", code)
		}
	}
	for name, tc := range map[string]struct {
		// refuse returns the key of the client.
		refuse func(o *office) string
		// shows is a command that must be shown, and never one that must not.
		shows, never string
		// known is set if doctor only counts the key, because nobody is cut off.
		known bool
		after func(o *office, key string)
	}{
		"an old version": {refuse: func(o *office) string {
			old := retired(o)
			o.use(old, nil)
			return old
		}, shows: "vault write apikeys/extend/acme version=1 overlap_period=24h", after: accepted},
		"an old version, and not back yet": {refuse: retired, shows: "vault write apikeys/extend/acme version=1 overlap_period=24h", after: accepted},
		"an old version that ends": {refuse: func(o *office) string {
			o.write("roles/r", object{"overlap_period": 4, "refresh_interval": 1, "rotation_period": 0})
			old := o.key(object{"role": "r"})
			o.use(old, nil)
			o.write("rotate/acme", nil)
			time.Sleep(3 * time.Second)
			o.use(old, nil)
			return old
		}, shows: "vault write apikeys/extend/acme version=1 overlap_period=25h", after: func(o *office, key string) {
			time.Sleep(2 * time.Second)
			accepted(o, key)
		}},
		"disabled":    {refuse: after("keys/acme", object{"enabled": false, "reason": "unpaid"}), known: true, shows: "vault read apikeys/history/acme"},
		"by its role": {refuse: after("roles/r", object{"enabled": false}), shows: "vault read apikeys/roles/r"},
		"over": {refuse: func(o *office) string {
			key := o.key(object{"role": "r", "expire_time": time.Now().Add(2 * time.Second).UTC().Format(time.RFC3339Nano)})
			time.Sleep(2 * time.Second)
			o.use(key, nil)
			return key
		}, known: true, shows: "vault read apikeys/history/acme"},
		"another address": {refuse: func(o *office) string {
			o.write("roles/r", object{"bound_cidrs": "10.0.0.0/8"})
			key := o.key(object{"role": "r", "bound_cidrs": "10.1.0.0/16"})
			o.use(key, object{"source_ip": "192.0.2.7"})
			return key
		}, known: true, shows: "vault read apikeys/keys/acme"},
		"an address that is not known": {refuse: func(o *office) string {
			key := o.key(object{"role": "r", "bound_cidrs": "10.1.0.0/16"})
			o.use(key, nil)
			return key
		}, known: true, shows: "vault read apikeys/keys/acme"},
		"scopes": {refuse: func(o *office) string {
			o.write("roles/r", object{"scopes": "a:*"})
			key := o.key(object{"role": "r", "scopes": "a:read"})
			o.use(key, object{"scopes": "a:write"})
			return key
		}, known: true, shows: "vault read apikeys/keys/acme"},
		"scopes, and its version has ended": {refuse: func(o *office) string {
			o.write("roles/r", object{"scopes": "a:*"})
			key := o.key(object{"role": "r", "scopes": "a:read"})
			o.use(key, object{"scopes": "a:write"})
			o.write("rotate/acme", nil)
			o.write("retire/acme", object{"version": 1, "force": true})
			return key
		}, known: true, shows: "vault read apikeys/keys/acme", never: "extend/"},
		"revoked": {refuse: after("revoke/acme", object{"all": true, "force": true}), known: true, shows: "vault read apikeys/history/acme", never: "rotate/"},
		"ended by a person": {refuse: func(o *office) string {
			old := o.key(object{"role": "r"})
			o.use(old, nil)
			o.write("rotate/acme", object{"overlap_period": 0})
			o.use(old, nil)
			return old
		}, shows: "apikeys handover acme", never: "extend/"},
		"leaked, still accepted": {refuse: func(o *office) string {
			key := o.key(object{"role": "r"})
			o.use(key, nil)
			o.write("incidents/log", object{"mode": "rotate", "overlap_period": 4, "tokens": key})
			time.Sleep(3 * time.Second)
			o.use(key, nil)
			return key
		}, shows: "apikeys handover acme", never: "extend/", after: func(o *office, key string) {
			time.Sleep(2 * time.Second)
			if code := o.use(key, nil); code != "COMPROMISED" {
				o.Errorf("the leaked key is %s", code)
			}
		}},
		"leaked, and the client has its new key": {refuse: func(o *office) string {
			key := o.key(object{"role": "r"})
			o.write("incidents/log", object{"mode": "replace", "tokens": key})
			fresh := object{}
			must(o.T, o.vault.Read(o.Context(), "static-creds/acme", nil, &fresh))
			next, _ := fresh["api_key"].(string)
			o.use(next, nil)
			time.Sleep(200 * time.Millisecond) // until the history has the first use
			o.use(key, nil)
			return key
		}, known: true, shows: "apikeys incident show log", never: "handover"},
	} {
		inBubble(t, name, func(t *testing.T) {
			o := newPopulation(t).office()
			o.write("roles/r", object{"overlap_period": "1h", "rotation_period": "90d"})
			key := tc.refuse(o)
			all := map[string]bool{}
			for _, line := range []string{"doctor", "why acme", "watch -once acme"} {
				_, out, errs := o.typed(line, "")
				commands := shown(out)
				want := tc.shows
				if tc.known && line == "doctor" {
					if len(commands) > 0 || !strings.HasPrefix(out, "Good to know:\n1 key ") {
						t.Errorf("doctor says:\n%s%s", out, errs)
					}
				} else if shows := slices.ContainsFunc(commands, func(c string) bool { return strings.HasPrefix(c, want) }); !shows && !strings.HasPrefix(line, "watch") {
					t.Errorf("%s does not show %s:\n%s%s", line, want, out, errs)
				}
				if tc.never != "" && strings.Contains(out, tc.never) {
					t.Errorf("%s shows %s:\n%s", line, tc.never, out)
				}
				for _, c := range commands {
					if all[c] = true; !advicetest.Allowed(c) {
						t.Errorf("%s proposes %s", line, c)
					}
				}
			}
			for _, c := range slices.Sorted(maps.Keys(all)) {
				o.paste(c)
			}
			if tc.after != nil {
				tc.after(o, key)
			}
		})
	}
}

// TestDoctorKnowsWhatPeopleHaveDecided checks that doctor says who has disabled a role and why, even if no
// client was refused yet, and that it does not ask for a decision about keys that have ended.
func TestDoctorKnowsWhatPeopleHaveDecided(t *testing.T) {
	o := newOffice(t)
	o.write("roles/r", object{"rotation_period": "90d"})
	leaked := o.key(object{"role": "r"})
	doctor := func(want, never string) []string {
		t.Helper()
		_, out, errs := typed("doctor", "")
		if !strings.Contains(out, want) || never != "" && strings.Contains(out, never) {
			t.Errorf("doctor does not say %q, or says %q:\n%s%s", want, never, out, errs)
		}
		return shown(out)
	}
	o.write("roles/r", object{"enabled": false, "reason": "moved to another API"})
	doctor(": moved to another API). See: vault read apikeys/roles/r\n", "enabled=true")
	o.write("incidents/one", object{"mode": "decide", "tokens": leaked})
	o.write("incidents/two", object{"mode": "end", "tokens": leaked})
	commands := doctor("Incident one waits for a decision, but its keys were ended by incident two. This closes it.", "waiting for a decision")
	o.write("incidents/one", object{"action": "close", "reason": "ended by incident two"}) // as the command with its quotes does
	if !slices.Contains(commands, "apikeys incident close one '-reason=ended by incident two'") {
		t.Errorf("doctor shows %q", commands)
	}
	doctor("no incident waits for a decision", "Incident one")
}

// TestWhyNamesTheWebhookWithTheCode has a client that waits for the code of its new key, which its webhook
// cannot deliver.
func TestWhyNamesTheWebhookWithTheCode(t *testing.T) {
	o := newOffice(t)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	t.Cleanup(receiver.Close)
	o.write("roles/r", object{"overlap_period": 0})
	old := o.key(object{"role": "r"})
	o.write("webhooks/codes", object{"url": receiver.URL, "allow_private": true, "deliver": "claim"})
	o.write("rotate/acme", nil)
	o.use(old, nil)
	const want = "Its client did not get the claim code for version 2. The webhook codes has failed since "
	for range 100 {
		_, out, _ := typed("why acme", "")
		if strings.Contains(out, want) && strings.Contains(out, "its receiver responds with status 502") && strings.Contains(out, "    vault write -force apikeys/webhooks/codes/test\n") {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	_, out, errs := typed("why acme", "")
	t.Errorf("why does not say %q:\n%s%s", want, out, errs)
}
