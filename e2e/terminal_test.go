// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// terminal is a program that runs on a pseudo-terminal, as it does for a person.
type terminal struct {
	t    *testing.T
	cmd  *exec.Cmd
	keys *os.File
	done chan struct{}

	mu     sync.Mutex
	output strings.Builder
}

// onTerminal starts a program on a terminal of this size. env is added to its environment.
func onTerminal(t *testing.T, columns, lines uint16, env []string, name string, args ...string) *terminal {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = append(append(os.Environ(), "TERM=xterm-256color", "VAULT_FORMAT="), env...)
	keys, err := pty.StartWithSize(cmd, &pty.Winsize{Cols: columns, Rows: lines})
	must(t, err)
	p := &terminal{t: t, cmd: cmd, keys: keys, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		buffer := make([]byte, 64<<10)
		for {
			n, err := keys.Read(buffer)
			p.mu.Lock()
			p.output.Write(buffer[:n])
			p.mu.Unlock()
			if err != nil { // the program has ended
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		<-p.done
		_ = keys.Close()
	})
	return p
}

// text is all that the program has written.
func (p *terminal) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String()
}

// frame returns the latest picture: all that was written since the cursor last went to
// the top left.
func (p *terminal) frame() string {
	text := p.text()
	return text[strings.LastIndex(text, "\x1b[H")+1:]
}

// shows waits until the last picture has all words.
func (p *terminal) shows(words ...string) {
	p.t.Helper()
	harness.Eventually(p.t, 20*time.Second, 50*time.Millisecond, func() error {
		frame := p.frame()
		for _, word := range words {
			if !strings.Contains(frame, word) {
				return errors.New("no " + word + " in\n" + frame)
			}
		}
		return nil
	})
}

func (p *terminal) types(keys string) {
	p.t.Helper()
	if _, err := io.WriteString(p.keys, keys); err != nil {
		p.t.Fatal(err)
	}
}

func (p *terminal) resize(columns, lines uint16) {
	p.t.Helper()
	must(p.t, pty.Setsize(p.keys, &pty.Winsize{Cols: columns, Rows: lines}))
}

// ends waits for the end of the program, and returns its exit code.
func (p *terminal) ends() int {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(20 * time.Second):
		_ = p.cmd.Process.Signal(syscall.SIGQUIT)
		p.t.Fatalf("%s goes on:\n%s", p.cmd.Path, p.text())
	}
	_ = p.cmd.Wait()
	return p.cmd.ProcessState.ExitCode()
}
