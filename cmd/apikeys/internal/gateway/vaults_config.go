// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// Vault has the settings for one mount of the engine.
type Vault struct {
	// Label names it in metrics and logs. It can be empty if there is no other Vault.
	Label string
	// Prefixes are those of its keys. Without any, it has the keys that no other Vault has.
	Prefixes []string
	Client   vaultclient.Config
	// Verifier lacks its client and its logger. Its requests have the timeout of Client, too.
	Verifier verifier.Config
}

// labelVaults gives the empty label to vault blocks that have none. HCL has no optional labels.
func labelVaults(body hcl.Body) {
	if parsed, ok := body.(*hclsyntax.Body); ok {
		for _, b := range parsed.Blocks {
			if b.Type == "vault" && len(b.Labels) == 0 {
				b.Labels, b.LabelRanges = []string{""}, []hcl.Range{b.TypeRange}
			}
		}
	}
}

// buildVaults sets s.Vaults, which has at least one.
func (f *file) buildVaults(fault faultFunc, s *Static) {
	shared := f.buildVerifier(fault, f.Verifier, verifier.Config{VerifyTimeout: s.DecisionTimeout})
	blocks := f.Vaults
	if len(blocks) == 0 {
		blocks = []vaultBlock{{}}
	}
	for i := range blocks {
		s.Vaults = append(s.Vaults, f.buildVault(fault, &blocks[i], shared))
	}
	if len(s.Vaults) > 1 {
		checkApart(fault, s.Vaults)
	}
}

// buildVault returns the Vault of a block. shared has the settings of the verifier block at the top.
func (f *file) buildVault(report faultFunc, b *vaultBlock, shared verifier.Config) Vault {
	name := "vault"
	if b.Label != "" {
		name = fmt.Sprintf("vault %q", b.Label)
		if shared.CacheFile != "" {
			shared.CacheFile += "-" + b.Label
		}
	}
	fault := func(format string, args ...any) { report("%s: %w", name, fmt.Errorf(format, args...)) }
	if b.Label != "" && !isName(b.Label) {
		fault("a label must be 1 to 128 of A-Z a-z 0-9 _ . -, and begin with a letter or a digit")
	}
	v := Vault{Label: b.Label, Prefixes: valueOf(b.Prefixes), Verifier: f.buildVerifier(fault, b.Verifier, shared), Client: vaultclient.Config{
		Address: valueOf(b.Address), Namespace: valueOf(b.Namespace), Mount: valueOf(b.Mount),
		Timeout: f.duration(fault, "timeout", b.Timeout, 0, 100*time.Millisecond, time.Minute),
	}}
	v.Verifier.RequestTimeout = v.Client.Timeout
	for i, prefix := range v.Prefixes {
		if err := verifier.CheckPrefix(prefix); err != nil {
			fault("prefixes: item %d: %w", i+1, err)
		}
	}
	var err error
	if b.Auth != nil {
		if v.Client.Auth, err = b.Auth.read(); err != nil {
			fault("%w", err)
		}
	}
	if v.Verifier.Name == "" {
		if v.Verifier.Name, err = os.Hostname(); err != nil || v.Verifier.Name == "" {
			report("verifier: name is required, because the host has none")
		}
	}
	return v
}

// buildVerifier returns v with the settings that b has. b may be nil.
func (f *file) buildVerifier(fault faultFunc, b *verifierBlock, v verifier.Config) verifier.Config {
	if b == nil {
		return v
	}
	v.Name, v.Source, v.CacheFile = *cmp.Or(b.Name, &v.Name), *cmp.Or(b.Source, &v.Source), *cmp.Or(b.CacheFile, &v.CacheFile)
	v.CacheSize, v.FirstFill = *cmp.Or(b.CacheSize, &v.CacheSize), *cmp.Or(b.FirstFill, &v.FirstFill)
	v.PollInterval = f.duration(fault, "verifier: poll_interval", b.PollInterval, v.PollInterval, 100*time.Millisecond, time.Minute)
	v.MaxStale = f.duration(fault, "verifier: max_stale", b.MaxStale, v.MaxStale, time.Second, 24*time.Hour)
	v.ReportInterval = f.duration(fault, "verifier: report_interval", b.ReportInterval, v.ReportInterval, 100*time.Millisecond, time.Hour)
	if path := valueOf(b.CacheFile); path != "" && !filepath.IsAbs(path) {
		fault("verifier: cache_file must be an absolute path, got %q", path)
	}
	if b.CacheSize != nil && *b.CacheSize < 1 {
		fault("verifier: cache_size must be at least 1, got %d", *b.CacheSize)
	}
	return v
}

// checkApart reports what several Vaults share, although each needs its own.
func checkApart(fault faultFunc, vaults []Vault) {
	taken := map[[2]string]int{}
	for i := range vaults {
		v := &vaults[i]
		if v.Label == "" {
			fault(`Duplicate vault block: if there are several, each needs a label, such as vault "eu"`)
			return
		}
		own := func(what, value string) {
			if first, ok := taken[[2]string{what, value}]; ok && first != i {
				fault("vault %q and vault %q %s", vaults[first].Label, v.Label, what)
			}
			taken[[2]string{what, value}] = i
		}
		own("have the same label", v.Label)
		own("have the same address, namespace and mount: list all prefixes of a mount in one block", strings.Join([]string{
			strings.TrimRight(v.Client.Address, "/"), strings.Trim(v.Client.Namespace, "/"), cmp.Or(strings.Trim(v.Client.Mount, "/"), vaultclient.DefaultMount),
		}, "\n"))
		if len(v.Prefixes) == 0 {
			own("both have no prefixes: only one block can take the remaining keys", "")
		}
		for _, prefix := range v.Prefixes {
			if verifier.CheckPrefix(prefix) == nil {
				own(fmt.Sprintf("both have the prefix %q", prefix), "")
			}
		}
		if v.Verifier.CacheFile != "" {
			own("have the same cache_file", filepath.Clean(v.Verifier.CacheFile))
		}
	}
}
