// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// How many items a batch may have on OpenBao, as the documentation says, if each has
// only the fields that it needs.
const (
	openBaoVerifications = 499
	openBaoImports       = 166
)

// onBoth runs a test on the dev server that tests share, and on one that refuses what
// OpenBao does.
func onBoth(t *testing.T, test func(t *testing.T, m *mount)) {
	t.Helper()
	t.Run("vault", func(t *testing.T) {
		t.Parallel()
		test(t, onDev(t))
	})
	t.Run("openbao", func(t *testing.T) {
		t.Parallel()
		test(t, onOpenBao(t))
	})
}

// onOpenBao mounts the engine on the shared server that refuses what OpenBao does.
func onOpenBao(t testing.TB) *mount {
	t.Helper()
	return enable(t, openBaoServer(t), mountName(t))
}

// refusedFirst returns the error with which OpenBao refuses a request before the engine
// sees it. It returns "" if the request reaches the engine, or the server is no OpenBao.
func (m *mount) refusedFirst(path string, body any) string {
	m.t.Helper()
	if !m.srv.OpenBao {
		return ""
	}
	raw, ok := body.(string)
	if !ok && body != nil {
		encoded, err := json.Marshal(body)
		must(m.t, err)
		raw = string(encoded)
	}
	path, _, _ = strings.Cut(path, "?")
	plain, err := url.PathUnescape(path)
	must(m.t, err)
	return harness.RefusedByOpenBao(plain, []byte(raw), harness.OpenBaoStrings)
}

// TestBatchesOnOpenBao sends batches of the largest size that the documentation names,
// and then one item more. TestImportOfABatch has the largest import.
func TestBatchesOnOpenBao(t *testing.T) {
	t.Parallel()
	m := onOpenBao(t)
	m.role("partner")
	apiKey := m.key("acme", "partner")
	verifications := func(n int) map[string]any {
		return fields("batch_input", slices.Repeat([]any{fields("api_key", apiKey)}, n))
	}
	imports := func(n int) map[string]any {
		return fields("batch_input", slices.Repeat([]any{fields("name", "x", "role", "partner", "import_key", legacyToken())}, n))
	}
	if got, _ := m.write("verify", verifications(openBaoVerifications))["batch_results"].([]any); len(got) != openBaoVerifications {
		t.Errorf("%d verdicts", len(got))
	}
	const many = "maximum number of strings"
	for path, body := range map[string]any{"verify": verifications(openBaoVerifications + 1), "import": imports(openBaoImports + 1)} {
		if a := m.call(http.MethodPost, path, body); a.status != http.StatusBadRequest || !strings.Contains(a.text, many) {
			t.Errorf("%s with one item more: %d %v", path, a.status, a.errs)
		}
	}
}

// TestVerifiersLoseNoReportsOnOpenBao checks that each use is counted once, however
// many keys are used between two reports.
func TestVerifiersLoseNoReportsOnOpenBao(t *testing.T) {
	t.Parallel()
	m := onOpenBao(t)
	m.role("partner", "overlap_period", "1h", "scopes", []string{"read"})
	const keys, times = 300, 2
	tokens := make([]string, keys)
	for i := range tokens {
		tokens[i] = m.key(fmt.Sprintf("client-%03d", i), "partner")
	}
	v := m.startVerifier("edge", func(c *verifier.Config) { c.FirstFill, c.ReportInterval = true, 3*time.Second })
	for range times {
		for _, apiKey := range tokens {
			eventually(t, 30*time.Second, func() error {
				r, err := v.Verify(t.Context(), apiKey, verifier.Check{})
				if err != nil || r.Verdict != verifier.Accepted {
					return fmt.Errorf("%s %s: %w", r.Verdict, r.Code, err)
				}
				return nil
			})
		}
	}
	if r, err := v.Verify(t.Context(), tokens[0], verifier.Check{Scopes: []string{"write"}}); r.Verdict != verifier.Refused {
		t.Errorf("%s, %v", r.Verdict, err)
	}
	becomes(t, 60*time.Second, "the count of unreported uses", 0, func() int { return int(v.Health().UnreportedUses) })
	if h, s := v.Health(), v.Stats(); h.LostUses != 0 || s.ReportFailures != 0 || s.Reports < 3 {
		t.Errorf("%d uses are lost, and %d reports failed of %d", h.LostUses, s.ReportFailures, s.Reports)
	}
	for i := range tokens {
		if got := m.use(fmt.Sprintf("client-%03d", i)).version(1).UseCount; got != times {
			t.Errorf("%d uses of client-%03d are counted, want %d", got, i, times)
		}
	}
	refusals, _ := m.write("identify", fields("name", "client-000"))["refusals"].(map[string]any)
	if one, _ := refusals["INSUFFICIENT_SCOPE"].(map[string]any); one["count"] != 1.0 || len(refusals) != 1 {
		t.Errorf("refusals are %v", refusals)
	}
}

// TestListsOfOpenBao: its command line sends limit=-1 where only -after is given.
func TestListsOfOpenBao(t *testing.T) {
	t.Parallel()
	m := onOpenBao(t)
	m.role("a", "overlap_period", "1h")
	m.role("b")
	for _, name := range []string{"k1", "k2"} {
		m.key(name, "a")
		m.rotate(name)
		m.write("webhooks/"+name, fields("url", harness.Away(t), "allow_private", true, "enabled", false))
		m.read("sync?verifier=" + name + "&boot=1&epoch=&seq=0")
	}
	for path, want := range map[string]string{"roles": "b", "keys": "k2", "rollovers": "k2", "webhooks": "k2", "verifiers": "k2"} {
		after := "k1"
		if path == "roles" {
			after = "a"
		}
		if got := texts(m.read(path + "?list=true&after=" + after + "&limit=-1")["keys"]); !slices.Equal(got, []string{want}) {
			t.Errorf("%s after %s: %v", path, after, got)
		}
	}
}
