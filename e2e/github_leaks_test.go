// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/githubtest"
)

// TestAKeyThatGitHubHasFoundIsRefused: the gateway takes the message, and the engine
// ends the key and makes its successor. A message that GitHub has not signed does
// nothing, and one that comes again does nothing more.
func TestAKeyThatGitHubHasFoundIsRefused(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	github, listen := githubtest.New(t, "current"), harness.FreeAddr(t)
	keys := writeFile(t, harness.NewDir(t), "github.json", githubtest.PublicKeys(t, githubtest.New(t, "former"), github))
	e := gatewayEdgeOn(t, m, func(config string) string {
		return config + "\nlistener \"leaks\" {\n  address = \"" + listen + "\"\n  public_keys_file = \"" + keys + "\"\n}\n"
	})
	m.write("config", fields("report_leak", true))
	m.role("partner", "leak_response", "rotate")
	leaked, spared := m.key("acme", "partner"), m.key("globex", "partner")
	elsewhere := enable(t, m.srv, m.path+"-other")
	elsewhere.role("partner")
	foreign := elsewhere.key("acme", "partner")

	const page = "https://github.com/octocat/hello/blob/1a2b3c/config.yml"
	message := func(tokens ...string) string {
		matches := []map[string]string{}
		for _, token := range tokens {
			matches = append(matches, map[string]string{"token": token, "type": "tm_key", "url": page, "source": "content"})
		}
		text, err := json.Marshal(matches)
		must(t, err)
		return string(text)
	}
	send := func(r *http.Request, status int) (labels []string) {
		t.Helper()
		resp, err := httpClient.Do(r)
		must(t, err)
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != status || len(issued.FindIn(body)) > 0 {
			t.Fatalf("%d, want %d, with %v of the keys: %v", resp.StatusCode, status, issued.FindIn(body), err)
		}
		if status == http.StatusOK {
			var answer []struct {
				Label string `json:"label"`
			}
			must(t, json.Unmarshal(body, &answer))
			for _, one := range answer {
				labels = append(labels, one.Label)
			}
		}
		return labels
	}

	url := "http://" + listen + "/github"
	send(githubtest.New(t, "current").Message(url, message(spared)), http.StatusUnauthorized)
	for range 2 {
		got := send(github.Message(url, message(leaked, foreign)), http.StatusOK)
		if !slices.Equal(got, []string{"true_positive", "false_positive"}) {
			t.Errorf("GitHub is told %v", got)
		}
	}
	m.rejects("COMPROMISED", leaked)
	m.accepts(spared)
	elsewhere.accepts(foreign)
	if current := m.read("static-creds/acme")["version"]; current != 2.0 {
		t.Errorf("the current version is %v", current)
	}
	incidents, _ := m.must("LIST", "incidents", nil)["keys"].([]any)
	if len(incidents) != 1 {
		t.Fatalf("the incidents are %v", incidents)
	}
	id, _ := incidents[0].(string)
	if i := m.read("incidents/" + id); i["source"] != "github" || i["url"] != page {
		t.Errorf("the incident names %v and %v", i["source"], i["url"])
	}
	e.shows("/metrics", `apikeys_gateway_leak_messages_total{result="taken"} 2`)
	e.shows("/metrics", `apikeys_gateway_leak_messages_total{result="unsigned"} 1`)
}
