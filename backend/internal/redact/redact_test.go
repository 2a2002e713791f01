// SPDX-License-Identifier: MPL-2.0

package redact

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

func TestOnlyWhatIsNoKeyIsQuoted(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{
		"partner": true, "eu-1": true, "payments-eu-west-1": true, "rollover.finished": true, "jane.doe@example.com": true,
		"0123456789abcdef": false, "abcdefghijklmnop": false, "legacy-key-2019-0001": false, "sk_live_aBcDeFgHiJkL": false,
		"words-of-a-passphrase-that-is-long": false,
	} {
		if got := strings.Contains(Quote(value), value); got != want {
			t.Errorf("%q is quoted: %v", value, got)
		}
	}
}

func TestSecretsInATextAreMasked(t *testing.T) {
	t.Parallel()
	key, err := token.New(rand.Reader, token.Format{Prefix: "tm_live"}, "0123456789ab")
	if err != nil {
		t.Fatal(err)
	}
	const masked = "tm_live_0123456789ab_****"
	build := "deploy_202601051200_" + strings.Repeat("f0", 20)
	for text, want := range map[string]string{
		key:                       masked,
		"?a%3d" + key + "&" + key: "?a%3d" + masked + "&" + masked,
		build + " " + key:         build + " " + masked,
		"https://example.com/#claim_20458_" + strings.Repeat("a", 43): "https://example.com/#claim_20458_****",
		"whsec_" + strings.Repeat("QUJD", 10) + "QUI=.":               "whsec_****.",
		"begin with whsec_ and claim_code":                            "begin with whsec_ and claim_code",
	} {
		if got := Text(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
