// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"errors"
	"strings"
	"testing"
)

// TestAWrongAddressIsNotAVaultThatIsAway checks that a mistyped address is an error at
// once. No request is sent, and nothing waits for Vault.
func TestAWrongAddressIsNotAVaultThatIsAway(t *testing.T) {
	asked := vault(t, map[string]any{"inventory": inventory()})
	const rule = " must be the URL of Vault, such as https://vault.example.com:8200"
	for _, address := range []string{"localhost:8200", "127.0.0.1:8200", "ftp://me:secret@vault:8200"} {
		t.Setenv("VAULT_ADDR", address)
		try(t, "keys").exits(exitUsage).warns("VAULT_ADDR" + rule).omits("secret")
	}
	try(t, "keys -address=vault").exits(exitUsage).warns("-address" + rule)
	t.Setenv("VAULT_ADDR", "")
	t.Setenv("BAO_ADDR", "bao:8200")
	try(t, "keys").exits(exitUsage).warns("BAO_ADDR" + rule)
	if n := asked.Load(); n != 0 {
		t.Errorf("%d requests were sent", n)
	}
}

// TestWhereVaultMayBe checks the advice after a failed request. It says so if no address
// was given, and if the server at the address has no TLS.
func TestWhereVaultMayBe(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ from, reason, says string }{
		{"", "connection refused", "default address"},
		{"", "http: server gave HTTP response to HTTPS client", "http://"},
		{"VAULT_ADDR", "http: server gave HTTP response to HTTPS client", "http://"},
		{"VAULT_ADDR", "tls: failed to verify certificate: x509: certificate signed by unknown authority", "Set VAULT_CACERT"},
		{"VAULT_ADDR", "connection refused", "vault status"},
	} {
		if what, next := (&circumstances{addressFrom: tt.from}).whereToAsk(errors.New(tt.reason), tt.reason); what != "does not answer" || !strings.Contains(next, tt.says) {
			t.Errorf("%q and %q: %s, %s", tt.from, tt.reason, what, next)
		}
	}
}

// TestTheDevServerHasOneMount checks that `apikeys dev` does not seem to be away if -mount is wrong.
func TestTheDevServerHasOneMount(t *testing.T) {
	newOffice(t)
	for _, command := range []string{"keys -mount=other", "doctor -mount=other"} {
		try(t, command).exits(exitFailed).omits("does not answer").warns("only the API keys engine, at apikeys/", "with -mount")
	}
}
