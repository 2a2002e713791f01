// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestWatchOnATerminal sees a client move, a terminal that shrinks, a Vault that goes away
// and comes back, and Ctrl-C.
func TestWatchOnATerminal(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h")
	old := m.key("acme", "partner")
	m.write("verify", fields("api_key", old, "source", "eu-west"))
	fresh := m.rotate("acme")
	vault := newLine(t, strings.TrimPrefix(m.srv.Addr, "http://"))
	env := []string{"VAULT_ADDR=http://" + vault.addr, "VAULT_TOKEN=" + m.token}

	p := onTerminal(t, 100, 30, env, harness.Apikeys(t), "watch", "-mount="+m.path)
	p.shows("1 rollover.", "acme: ", "v1  retiring", "Still on version 1: eu-west", "\x1b[32mon track")
	m.write("verify", fields("api_key", fresh, "source", "us-east"))
	p.shows("v2  active", "1, last ")
	vault.setCut(true)
	p.shows("Vault has not answered for", "acme: ")
	vault.setCut(false)
	harness.Eventually(t, 20*time.Second, 50*time.Millisecond, func() error {
		if frame := p.frame(); strings.Contains(frame, "has not answered") || !strings.Contains(frame, "acme: ") {
			return fmt.Errorf("still away:\n%s", frame)
		}
		return nil
	})
	p.resize(20, 8)
	p.shows("acme: ", "v1  ")
	harness.Eventually(t, 5*time.Second, 50*time.Millisecond, func() error {
		frame := escapes.ReplaceAllString(p.frame(), "")
		lines := strings.Split(frame, "\r\n")
		for _, line := range lines {
			if len(line) > 20 || len(lines) > 8 {
				return fmt.Errorf("%d lines, and one is %q", len(lines), line)
			}
		}
		return nil
	})
	p.types("\x03")
	if code := p.ends(); code != 0 {
		t.Errorf("Ctrl-C ends with %d", code)
	}
	_, last, left := strings.Cut(p.text(), "\x1b[?1049l")
	if !left || !strings.Contains(last, "acme: ") {
		t.Errorf("the terminal is left with\n%q", last)
	}
	if t.Failed() {
		t.Log(p.text())
	}
}

// escapes matches the control sequences for a terminal.
var escapes = regexp.MustCompile(`\x1b?\[[?0-9;]*[A-Za-z]`)

// TestWatchOfADeletedKeyEnds: watch ends when its key is deleted, and writes no colours
// if NO_COLOR is set.
func TestWatchOfADeletedKeyEnds(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h")
	m.key("acme", "partner")
	m.rotate("acme")
	p := onTerminal(t, 80, 24, []string{"VAULT_ADDR=" + m.srv.Addr, "VAULT_TOKEN=" + m.token, "NO_COLOR=1"}, harness.Apikeys(t), "watch", "acme", "-mount="+m.path)
	p.shows("acme: on track")
	m.must(http.MethodDelete, "keys/acme", nil)
	if code := p.ends(); code != 2 || !strings.Contains(p.text(), "what was watched is deleted") {
		t.Errorf("exit %d:\n%s", code, p.text())
	}
	if colours := regexp.MustCompile(`\x1b\[[0-9;]*m`).FindString(p.text()); colours != "" {
		t.Errorf("NO_COLOR, and there is %q", colours)
	}
}

// TestWatchIntoAPipe: watch writes a line for each change, and ends when nobody reads
// them any more.
func TestWatchIntoAPipe(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h")
	m.key("acme", "partner")
	m.rotate("acme")
	read, write, err := os.Pipe()
	must(t, err)
	cmd := exec.Command(harness.Apikeys(t), "watch", "-mount="+m.path)
	cmd.Env = append(os.Environ(), "VAULT_ADDR="+m.srv.Addr, "VAULT_TOKEN="+m.token, "VAULT_FORMAT=")
	cmd.Stdout = write
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	_ = write.Close()
	lines := bufio.NewScanner(read)
	if !lines.Scan() || !strings.Contains(lines.Text(), "acme: on track") {
		t.Errorf("the first line is %q", lines.Text())
	}
	m.write("retire/acme", fields("force", true))
	if !lines.Scan() || !strings.Contains(lines.Text(), "version 1 has ended at") {
		t.Errorf("the second line is %q", lines.Text())
	}
	_ = read.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // it may end by SIGPIPE
	}()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("it goes on though nobody reads")
	}
}
