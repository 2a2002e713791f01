// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestDocsStateTheLimitsOfTheCode looks for limits and defaults in the pages, in the words of
// the pages, with the numbers of the code.
func TestDocsStateTheLimitsOfTheCode(t *testing.T) {
	t.Parallel()
	id, err := token.NewID(rand.Reader)
	stopOn(t, err)
	longest, err := token.New(rand.Reader, token.Format{Prefix: strings.Repeat("a", 32), SecretLength: token.MaxSecretLength}, id)
	stopOn(t, err)
	imported := len(longest)
	for token.ImportableForm(strings.Repeat("a", imported+1)) == nil {
		imported++
	}
	byDefault := role.New("r")
	days := func(d time.Duration) int { return int(d / (24 * time.Hour)) }
	aDay := func(d time.Duration) string { return strings.Replace(d.String(), "24h0m0s", "a day", 1) }
	config := store.DefaultConfig()
	for _, stated := range []struct{ page, text string }{
		{"playbooks/rotation-broke-a-client.md", fmt.Sprintf("a key has up to %d characters, an imported one up to %d", len(longest), imported)},
		{"reference/api-keys.md", fmt.Sprintf("16 to %d printable characters", imported)},
		{"how-to/give-keys-to-customers.md", fmt.Sprintf("within %d days, or the `ttl` that you set, up to %d days", days(handoverLife), days(maxHandover))},
		{"how-to/create-rotate-revoke.md", "switch to a new key, " + aDay(byDefault.OverlapPeriod) + " by default"},
		{"how-to/create-rotate-revoke.md", fmt.Sprintf("by default up to %d days after the rotation", days(byDefault.MaxOverlapPeriod))},
		{"how-to/create-rotate-revoke.md", "until " + aDay(byDefault.RollbackWindow) + " after the old key has ended"},
		{"how-to/list-keys.md", fmt.Sprintf("deleted after %d days", days(config.EvidenceRetention))},
		{"how-to/customers-and-plans.md", fmt.Sprintf("%d days by default", days(config.UsageRetention))},
		{"how-to/report-leaks.md", fmt.Sprintf("| `%s` | is accepted until an operator decides. This is the default |", byDefault.LeakResponse)},
		{"reference/versions-and-states.md", fmt.Sprintf("last %d values of `request_id`, each for %.0f hours", keyring.RequestLimit, keyring.RequestLife.Hours())},
		{"how-to/webhooks.md", fmt.Sprintf("A mount can have %d webhooks", webhook.MaxHooks)},
		{"how-to/watch-a-rollover.md", fmt.Sprintf("stores the last %d instances of a key", maxInstances)},
		{"reference/versions-and-states.md", fmt.Sprintf("up to %d versions or %d KiB per key", keyring.RetainLimit, keyring.EntryLimit>>10)},
		{"reference/versions-and-states.md", fmt.Sprintf("| `max_accepted_versions`, %d |", byDefault.MaxAcceptedVersions)},
		{"reference/versions-and-states.md", fmt.Sprintf("| `max_versions`, %d |", byDefault.MaxVersions)},
		{"reference/versions-and-states.md", fmt.Sprintf("remembers the last %d,000 verifiers", verifiers.Max/1000)},
		{"reference/versions-and-states.md", fmt.Sprintf("are kept, up to %d versions per key", keyring.ExchangedLimit)},
		{"reference/events.md", fmt.Sprintf("once for each network, up to %d", keyring.MaxHandedTo)},
		{"reference/api-reports.md", fmt.Sprintf("it is `%s`, `%s`, `%s`, `%s` or `%s`. `%s` means that a claim code was used, and `%s` that a customer replaced the key",
			keyring.ActorPeriodic, lifecycle.ActorLease, actorVerify, actorAnomaly, actorReport, actorClaim, rotateSelfPattern)},
	} {
		page, err := os.ReadFile(filepath.Join("..", "docs", filepath.FromSlash(stated.page)))
		stopOn(t, err)
		if !strings.Contains(string(page), stated.text) {
			t.Errorf("docs/%s does not say %q", stated.page, stated.text)
		}
	}
}
