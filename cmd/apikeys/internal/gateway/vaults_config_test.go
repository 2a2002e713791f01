// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

const oneListener = `listener "http" { address = "127.0.0.1:9180" }` + "\n"

// vaultHCL returns a vault block with a mount of its own.
func vaultHCL(label, mount string, lines ...string) string {
	return "vault \"" + label + "\" {\nmount = \"" + mount + "\"\n" + strings.Join(lines, "\n") + "\n}\n"
}

func TestEachVaultHasItsOwnVerifierSettings(t *testing.T) {
	t.Parallel()
	c, err := parse([]source{
		{"a.hcl", []byte(oneListener + "verifier {\nname = \"edge\"\ncache_file = \"/var/cache\"\nfirst_fill = true\nmax_stale = \"5m\"\n}\n" +
			vaultHCL("eu", "a", `prefixes = ["tm_eu"]`, `timeout = "1s"`))},
		{"b.hcl", []byte(vaultHCL("us", "b", "verifier {\nname = \"far\"\ncache_file = \"/var/cache\"\nfirst_fill = false\ncache_size = 7\n}"))},
	})
	must(t, err)
	want := []verifier.Config{
		{Name: "edge", CacheFile: "/var/cache-eu", FirstFill: true, MaxStale: 5 * time.Minute, RequestTimeout: time.Second, VerifyTimeout: defaultDecisionTimeout},
		{Name: "far", CacheFile: "/var/cache", CacheSize: 7, MaxStale: 5 * time.Minute, VerifyTimeout: defaultDecisionTimeout},
	}
	for i := range want {
		if got := c.Static.Vaults[i].Verifier; !reflect.DeepEqual(got, want[i]) {
			t.Errorf("got %+v\nwant %+v", got, want[i])
		}
	}
}

func TestAmbiguousVaultsAreRefused(t *testing.T) {
	t.Parallel()
	eu := vaultHCL("eu", "a", `prefixes = ["tm_eu"]`, `verifier { cache_file = "/cache" }`)
	for blocks, want := range map[string]string{
		eu + "vault {}":           `each needs a label`,
		eu + vaultHCL("eu", "b"):  `vault "eu" and vault "eu" have the same label`,
		eu + vaultHCL("us", "a/"): `vault "eu" and vault "us" have the same address, namespace and mount`,
		eu + vaultHCL("us", "b", `prefixes = ["tm_us", "tm_eu"]`):       `vault "eu" and vault "us" both have the prefix "tm_eu"`,
		eu + vaultHCL("us", "b", `verifier { cache_file = "//cache" }`): `vault "eu" and vault "us" have the same cache_file`,
		vaultHCL("eu", "a") + vaultHCL("us", "b", `prefixes = []`):      `both have no prefixes`,
		vaultHCL("e u", "a"):                                             `vault "e u": a label must be`,
		vaultHCL("eu", "a", `prefixes = ["tm_eu_"]`):                     `vault "eu": prefixes: item 1: a prefix must be`,
		vaultHCL("eu", "a", `prefixes = ["tm", "tm_*"]`):                 `item 2`,
		vaultHCL("eu", "a", `prefixes = [""]`):                           `item 1`,
		vaultHCL("eu", "a", `prefixes = ["`+goodKey+goodKey+`"]`):        `item 1`,
		vaultHCL("eu", "a", `verifier { cache_file = "relative/file" }`): `vault "eu": verifier: cache_file must be an absolute path`,
	} {
		refusedWith(t, oneListener+blocks, want)
	}
}
