// SPDX-License-Identifier: MPL-2.0

package bench_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// mostWithAge is how many times as long a daily check may take with eight versions of each key as with two. After
// an import there is no rollover to show.
const mostWithAge = 1.5

// BenchmarkDailyChecks measures what operators look at each morning: after an import, after the first and the seventh
// rotation of all keys, and as the first request after a restart. BENCH_KEYS is how many keys there are, 20,000 if
// it is not set.
func BenchmarkDailyChecks(b *testing.B) {
	t := start(b)
	vault := t.srv.Client.Logical()
	rotate := func() {
		t.put(b, "apikeys/roles/partner/rotate", map[string]any{"force": true})
		harness.Eventually(b, 10*time.Minute, time.Second, func() error {
			job, err := vault.Read("apikeys/roles/partner/rotate")
			if err == nil && (job.Data["finished_time"] == nil || fmt.Sprint(job.Data["failed"]) != "0") {
				err = fmt.Errorf("the rotation is at %v", job.Data)
			}
			return err
		})
	}
	command := func(args ...string) func() error {
		return func() error {
			_, err := t.command(b.Context(), b, args...)
			if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 3 { // an item needs attention
				return nil
			}
			return err
		}
	}
	checks := []struct {
		name string
		run  func() error
	}{
		{"list of rollovers", func() error { _, err := vault.List("apikeys/rollovers"); return err }},
		{"`apikeys doctor`", command("doctor")}, {"`apikeys watch -once`", command("watch", "-once")}, {"first page of `apikeys ui`", t.firstPage(b)},
	}
	seconds := make([][]float64, len(checks))
	measure := func(times int, before func()) {
		for i, check := range checks {
			var all []float64
			for range times {
				before()
				began := time.Now()
				if err := check.run(); err != nil {
					b.Fatalf("%s: %v", check.name, err)
				}
				all = append(all, time.Since(began).Seconds())
			}
			slices.Sort(all)
			seconds[i] = append(seconds[i], all[times/2])
		}
	}
	// Each rotation ends the version before the previous one for good, as the months between rotations do.
	t.put(b, "apikeys/roles/partner", map[string]any{"overlap_period": "168h", "max_accepted_versions": 2, "rollback_window": 0})
	n := harness.EnvNumber(b, "BENCH_KEYS", 1, 20_000)
	t.importKeys(b, n)
	measure(5, func() {})
	rotate()
	measure(5, func() {})
	for range 6 {
		rotate()
	}
	measure(5, func() {})
	measure(1, func() { t.srv.ReloadPlugin(b, harness.PluginName) })

	_, _ = fmt.Fprintf(os.Stdout, "\n| %d keys | imported | 2 versions | 8 versions | 8 to 2 | 8 to imported | first after a restart |\n", n)
	for i, s := range seconds {
		_, _ = fmt.Fprintf(os.Stdout, "| %s | %.2f s | %.2f s | %.2f s | %.1f | %.1f | %.1f s |\n", checks[i].name, s[0], s[1], s[2], s[2]/s[1], s[2]/s[0], s[3])
		if s[2] > mostWithAge*s[1] {
			b.Errorf("%s misses its budget", checks[i].name)
		}
	}
	b.ReportMetric(0, "ns/op")
}

// firstPage starts apikeys ui, and returns a function that asks for its first page as a browser does.
func (t *target) firstPage(b *testing.B) func() error {
	b.Helper()
	ui := harness.StartProgram(b, harness.ProgramOptions{
		Bin: harness.Apikeys(b), Args: []string{"ui", "-no-browser"}, Dir: harness.NewDir(b),
		Env: []string{"VAULT_ADDR=" + t.addr, "VAULT_TOKEN=" + t.token}, Ready: func() error { return nil },
	})
	var link []string
	harness.Eventually(b, time.Minute, 50*time.Millisecond, func() error {
		if link = regexp.MustCompile(`(http://127\.0\.0\.1:\d+)/#link=(\w+)`).FindStringSubmatch(ui.Log()); link == nil {
			return errors.New("there is no link yet")
		}
		return nil
	})
	post := func(path, session, body string, want *regexp.Regexp) (string, error) {
		request, err := http.NewRequestWithContext(b.Context(), http.MethodPost, link[1]+path, strings.NewReader(body))
		if err != nil {
			return "", err
		}
		request.Header = http.Header{"Origin": {link[1]}, "Content-Type": {"application/json"}, "Apikeys-Session": {session}}
		response, err := t.client.Do(request)
		if err != nil {
			return "", err
		}
		text, err := io.ReadAll(response.Body)
		if found := want.FindSubmatch(text); found != nil {
			return string(found[1]), errors.Join(err, response.Body.Close())
		}
		return "", errors.Join(fmt.Errorf("%s answers %.500s", path, text), err, response.Body.Close())
	}
	session, err := post("/session", "", `{"link":"`+link[2]+`"}`, regexp.MustCompile(`"session":"(\w+)"`))
	must(b, err)
	return func() error {
		_, err := post("/view", session, `{"page":"overview"}`, regexp.MustCompile(`(The next seven days)`))
		return err
	}
}
