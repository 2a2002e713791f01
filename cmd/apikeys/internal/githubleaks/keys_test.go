// SPDX-License-Identifier: MPL-2.0

package githubleaks

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/githubtest"
)

func TestKeysOfGitHub(t *testing.T) {
	t.Parallel()
	encoded := func(key any) string {
		der, err := x509.MarshalPKIXPublicKey(key)
		must(t, err)
		text, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
		must(t, err)
		return string(text)
	}
	wide, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	must(t, err)
	modern, _, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	good := githubtest.PublicKeys(t, githubtest.New(t, "one"), githubtest.New(t, "two"))
	others := `{"key_identifier":"wide","key":` + encoded(&wide.PublicKey) + `},` +
		`{"key_identifier":"modern","key":` + encoded(modern) + `},{"key_identifier":"none","key":"x"}`
	for what, c := range map[string]struct {
		content string
		keys    int
	}{
		"as GitHub publishes them": {good, 2},
		"with others that are new": {strings.Replace(good, "[", "["+others+",", 1), 2},
		"others alone":             {`{"public_keys":[` + others + `]}`, 0},
		"without an identifier":    {strings.NewReplacer(`"one"`, `""`, `"two"`, `""`).Replace(good), 0},
		"an error of GitHub":       {`{"message":"API rate limit exceeded"}`, 0},
		"a page":                   {"<html>", 0},
		"nothing":                  {"", 0},
	} {
		keys, err := ParseKeys([]byte(c.content))
		if len(keys) != c.keys || (err == nil) != (c.keys > 0) || err != nil && !strings.Contains(err.Error(), "public_keys") {
			t.Errorf("%s: %d keys, %v", what, len(keys), err)
		}
	}
}
