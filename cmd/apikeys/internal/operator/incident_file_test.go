// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// wire keeps the bodies of the requests that it passes on. With older, it answers like a plugin that
// has no field sha256.
type wire struct {
	*population
	sent  bytes.Buffer
	older bool
}

func (w *wire) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		return w.population.RoundTrip(r)
	}
	body, _ := io.ReadAll(r.Body)
	if w.sent.Write(body); w.older && bytes.Contains(body, []byte(`"sha256"`)) {
		refusal := httptest.NewRecorder()
		refuse(refusal, http.StatusBadRequest, "sha256 is not a field of this path; accepted: tokens")
		answer := refusal.Result()
		answer.Request = r
		return answer, nil
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return w.population.RoundTrip(r)
}

// TestAFileEndsItsKeysAndKeepsOtherSecrets has more strings than the engine looks up in vain at once.
func TestAFileEndsItsKeysAndKeepsOtherSecrets(t *testing.T) {
	t.Parallel()
	const imported, foreign = "Zq7mW2xK9pLd0Rt5v81Hs", "password-of-a-database"
	for older, want := range map[bool]string{false: "COMPROMISED COMPROMISED", true: "COMPROMISED VALID"} {
		synctest.Test(t, func(t *testing.T) {
			p := newPopulation(t)
			w := &wire{population: p, older: older}
			p.engine = engine.New(p.connect(w))
			p.write("roles/r", object{"prefix": "former"})
			made := p.write("keys/made", object{"role": "r"}).text("api_key")
			p.write("roles/r", object{"prefix": "present"})
			p.write("keys/imported", object{"role": "r", "import_key": imported})
			var log bytes.Buffer
			for i := range 14_000 {
				_, _ = fmt.Fprintf(&log, "GET / a-request-number-%d\n", i)
			}
			_, _ = fmt.Fprintf(&log, "env %s %s %s", made, foreign, base64.StdEncoding.EncodeToString([]byte("a "+imported)))
			file := writeFile(t, filepath.Join(t.TempDir(), "build.log"), log.String())
			said := p.typed(incidentOpenCommand(), "-yes", "-from="+file)
			code := func(key string) string { return p.write("verify", object{"api_key": key}).text("code") }
			if got := code(made) + " " + code(imported); got != want || strings.Contains(said, "Error: ") != older || strings.Contains(said, "too old") != older {
				t.Errorf("older %t: the keys are %s after\n%s", older, got, said)
			}
			if sent := w.sent.String(); strings.Contains(sent, foreign) || strings.Contains(sent, imported) {
				t.Error("a string that matches no pattern was sent")
			}
		})
	}
}
