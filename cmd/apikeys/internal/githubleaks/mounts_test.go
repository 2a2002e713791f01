// SPDX-License-Identifier: MPL-2.0

package githubleaks

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestAVaultThatIsDownDelaysNoOther checks that each mount gets only its own keys, and that GitHub is asked
// to send the message again until all have them.
func TestAVaultThatIsDownDelaysNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, began := newBench(t), time.Now()
		eu, us := b.engine, newBench(t).engine
		matches := []match{{Token: us.key(record.StateActive)[0]}, {Token: eu.key(record.StateActive)[0]}}
		mounts := map[string][]*Mount{matches[0].Token: {{Records: us, Reports: us}}, matches[1].Token: {{Records: eu, Reports: eu}}}
		h, _ := b.handler.(*receiver)
		h.MountsOf = func(apiKey string) []*Mount { return mounts[apiKey] }
		us.fails = func(string) error { return &vaultclient.StatusError{Status: http.StatusServiceUnavailable} }
		eu.fails = func(path string) error {
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s has waited for %s", path, waited)
			}
			return nil
		}
		if status, _ := b.found(matches...); status != http.StatusServiceUnavailable || len(eu.leaks) != 1 {
			t.Errorf("%d, and the Vault that works has %d reports", status, len(eu.leaks))
		}
		us.fails, eu.fails = nil, nil
		if _, labels := b.found(matches...); !slices.Equal(labels, []string{truePositive, truePositive}) || len(us.leaks) != 1 || !slices.Equal(us.leaks[0].Tokens, []string{matches[0].Token}) {
			t.Errorf("the labels are %v, and the Vault that is back has %d reports", labels, len(us.leaks))
		}
	})
}
