// SPDX-License-Identifier: MPL-2.0

//go:build unix

package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// asProgram is an environment variable that makes this test binary the program itself.
const asProgram = "APIKEYS_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
	}
	os.Exit(m.Run())
}

// start runs the program as a process of its own, with a Vault that knows nothing.
func start(t *testing.T, args ...string) (program *exec.Cmd, stdin io.Writer, stdout, stderr io.ReadCloser) {
	t.Helper()
	vault := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(vault.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	program = exec.CommandContext(ctx, os.Args[0], args...)
	program.Env = append(os.Environ(), asProgram+"=1", "VAULT_ADDR="+vault.URL, "VAULT_TOKEN=not-a-token")
	var errs [3]error
	stdin, errs[0] = program.StdinPipe()
	stdout, errs[1] = program.StdoutPipe()
	stderr, errs[2] = program.StderrPipe()
	must(t, errors.Join(append(errs[:], program.Start())...))
	return program, stdin, stdout, stderr
}

// lineWith reads lines until one contains text, and returns that.
func lineWith(t *testing.T, from io.Reader, text string) string {
	t.Helper()
	lines := bufio.NewScanner(from)
	for lines.Scan() {
		if strings.Contains(lines.Text(), text) {
			return lines.Text()
		}
	}
	t.Fatalf("no line has %s: %v", text, lines.Err())
	return ""
}

// status sends a GET request with a header, and returns the status of the answer.
func status(t *testing.T, client *http.Client, url string, header http.Header) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	must(t, err)
	r.Header = header
	answer, err := client.Do(r)
	must(t, err)
	_ = answer.Body.Close()
	return answer.StatusCode
}

// TestTheGatewayOutlivesTheReadersOfItsLogs first reads no logs, and then closes their
// pipes, as happens if journald crashes. The gateway must answer all the time, and drain at
// the end.
func TestTheGatewayOutlivesTheReadersOfItsLogs(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "gw") //nolint:usetesting // the path of a socket is at most 104 bytes
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	config := filepath.Join(dir, "gateway.hcl")
	must(t, os.WriteFile(config, []byte(`listener "http" { address = "unix:`+dir+`/http" }`), 0o600))
	program, _, stdout, stderr := start(t, "gateway", "-config="+config)
	lineWith(t, stderr, `"listening"`)
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", dir+"/http")
		},
	}}
	refuse := func(requests int) {
		t.Helper()
		for n := range requests {
			if got := status(t, client, "http://gateway/auth", http.Header{"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}); got != http.StatusUnauthorized {
				t.Fatalf("request %d: status %d", n, got)
			}
		}
	}
	refuse(2000) // a pipe has room for some 400 lines
	_, _ = stdout.Close(), stderr.Close()
	refuse(100)
	must(t, program.Process.Signal(syscall.SIGTERM))
	if err := program.Wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
}

// TestThePageOutlivesTheReaderOfItsLink closes the output of `apikeys ui` and asks for
// another link, which cannot be printed. The page must still be served.
func TestThePageOutlivesTheReaderOfItsLink(t *testing.T) {
	t.Parallel()
	program, stdin, stdout, stderr := start(t, "ui", "-no-browser")
	link, _, _ := strings.Cut(strings.TrimSpace(lineWith(t, stdout, "http://127.0.0.1:")), "#")
	_ = stdout.Close()
	if _, err := io.WriteString(stdin, "\n"); err != nil {
		t.Fatal(err)
	}
	if got := status(t, http.DefaultClient, link, nil); got != http.StatusOK {
		t.Errorf("status %d", got)
	}
	must(t, program.Process.Signal(syscall.SIGINT))
	said, _ := io.ReadAll(stderr)
	if err := program.Wait(); program.ProcessState.ExitCode() != exitFailed || !strings.Contains(string(said), "broken pipe") {
		t.Errorf("it ended with %v: %s", err, said)
	}
}
