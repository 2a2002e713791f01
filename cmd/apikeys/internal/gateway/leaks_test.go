// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/githubtest"
)

// TestGitHubMayChangeItsKey replaces the file with GitHub's public keys. While it has the
// former and the next key, both are accepted. A file that cannot be used changes nothing.
func TestGitHubMayChangeItsKey(t *testing.T) {
	t.Parallel()
	former, next := githubtest.New(t, "former"), githubtest.New(t, "next")
	dir := shortDir(t)
	file := dir + "/github.json"
	writeFile(t, file, githubtest.PublicKeys(t, former))
	g := start(t, testConfig+`
listener "leaks" {
  address          = "unix:`+dir+`/leaks"
  public_keys_file = "`+file+`"
}
`)
	client := overSocket(dir + "/leaks")
	send := func(by *githubtest.Sender) int {
		t.Helper()
		answer, err := client.Do(by.Message("http://gateway/any/path", "[]"))
		must(t, err)
		_ = answer.Body.Close()
		return answer.StatusCode
	}
	for _, c := range []struct {
		content      string
		error        string
		former, next int
	}{
		{githubtest.PublicKeys(t, former), "", http.StatusOK, http.StatusUnauthorized},
		{githubtest.PublicKeys(t, former, next), "", http.StatusOK, http.StatusOK},
		{`{"message":"API rate limit exceeded"}`, file, http.StatusOK, http.StatusOK},
		{githubtest.PublicKeys(t, next), "", http.StatusUnauthorized, http.StatusOK},
	} {
		writeFile(t, file, c.content)
		err := g.Reload()
		if (err != nil) != (c.error != "") || err != nil && !strings.Contains(err.Error(), c.error) || g.outdated.Load() != (err != nil) {
			t.Errorf("%.30s: %v", c.content, err)
		}
		if a, b := send(former), send(next); a != c.former || b != c.next {
			t.Errorf("%.30s: the former key is answered %d, and the next one %d", c.content, a, b)
		}
	}
	g.metric(t, `apikeys_gateway_leak_messages_total{result="taken"} 6`)
	g.metric(t, `apikeys_gateway_leak_messages_total{result="unknown_key"} 2`)

	// A change of the file is noticed like one of the configuration.
	before := lookOf(g.read())
	writeFile(t, file, githubtest.PublicKeys(t, former, next))
	if lookOf(g.read()) == before {
		t.Error("nobody would notice that the file has changed")
	}
}
