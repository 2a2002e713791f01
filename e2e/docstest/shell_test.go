// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// commandTimeout bounds one command, and how long one is repeated.
const commandTimeout = 90 * time.Second

// shell is a bash in which the commands of a page run: a terminal.
type shell struct {
	t     *testing.T
	dir   string // where it works
	logs  string // for the scripts of the commands, and for logs
	in    io.Writer
	lines chan string
	count int
	// ignored are the files of dir that git is known to ignore.
	ignored map[string]bool
}

// newShell starts a bash beside the server of a site, which works in dir.
func newShell(t *testing.T, at *site, dir string) *shell {
	t.Helper()
	client := at.srv.Command(at.srv.RootToken)
	cmd := exec.Command("bash", "--noprofile", "--norc")
	cmd.Dir = dir
	cmd.Env = append(client.Env, "PATH="+at.tools+":"+os.Getenv("PATH"), "PLUGIN_DIR="+at.srv.PluginDir, "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	must(t, err)
	out, w, err := os.Pipe()
	must(t, err)
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatalf("start bash: %v", err)
	}
	_ = w.Close()
	s := &shell{t: t, dir: dir, logs: harness.NewDir(t), in: in, lines: make(chan string, 1024), ignored: map[string]bool{}}
	go func() {
		defer close(s.lines)
		r := bufio.NewReader(out)
		for {
			line, err := r.ReadString('\n')
			if line != "" {
				s.lines <- strings.TrimRight(line, "\n")
			}
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = in.Close()
		// Agents that the page left running stop what they supervise first.
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		ended := make(chan struct{})
		go func() { _ = cmd.Wait(); close(ended) }()
		select {
		case <-ended:
		case <-time.After(5 * time.Second):
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = out.Close()
	})
	return s
}

// check runs a command and compares its code, and the output if the page shows one.
func (s *shell) check(c command) {
	s.t.Helper()
	if c.background {
		s.background(c)
		return
	}
	deadline := time.Now().Add(commandTimeout)
	for {
		got, code, err := s.run(c.text, c.types)
		if err != nil {
			s.t.Fatalf("%s: %s\n%v; so far:\n%s", c.at(), c.text, err, strings.Join(got, "\n"))
		}
		fits := code == c.exit && (len(trimBlank(c.want)) == 0 || matches(c.want, got))
		switch {
		case fits, c.or != "" && strings.Contains(strings.Join(got, "\n"), c.or):
			return
		case c.until && time.Now().Before(deadline):
			time.Sleep(200 * time.Millisecond)
		case code != c.exit:
			s.t.Fatalf("%s: %s\nexit %d, want %d:\n%s", c.at(), c.text, code, c.exit, strings.Join(got, "\n"))
		default:
			s.t.Fatalf("%s: %s\nthe page shows:\n%s\nand it was:\n%s", c.at(), c.text, strings.Join(c.want, "\n"), strings.Join(got, "\n"))
		}
	}
}

// run sources the command, so that its variables stay, and waits for its end. Its
// standard input is a line with types, which may name variables, or empty.
func (s *shell) run(text, types string) (out []string, code int, err error) {
	s.count++
	file := filepath.Join(s.logs, fmt.Sprintf("command-%d.sh", s.count))
	if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
		return nil, 0, err
	}
	mark := fmt.Sprintf("@@end-%d@@", s.count)
	input := "/dev/null"
	if types != "" {
		input = fmt.Sprintf("<(printf '%%s\\n' \"%s\")", types)
	}
	if _, err := fmt.Fprintf(s.in, "source %s < %s\nprintf '\\n%s %%d\\n' $?\n", file, input, mark); err != nil {
		return nil, 0, err
	}
	timeout := time.After(commandTimeout)
	for {
		select {
		case line, open := <-s.lines:
			if !open {
				return out, 0, errors.New("bash has ended")
			}
			if rest, ended := strings.CutPrefix(line, mark+" "); ended {
				_, err := fmt.Sscan(rest, &code)
				return out, code, err
			}
			out = append(out, line)
		case <-timeout:
			return out, 0, fmt.Errorf("no end after %s", commandTimeout)
		}
	}
}

// background starts a command that stays, with its output in a file, which is
// shown if the test fails.
func (s *shell) background(c command) {
	log := filepath.Join(s.logs, fmt.Sprintf("background-%d.log", s.count))
	// Another terminal has the usual umask, whatever the page has set in this one.
	// With exec the job is the program itself, for stop to end.
	if _, _, err := s.run(fmt.Sprintf("{ umask 022; exec %s\n} >%s 2>&1 &", c.text, log), ""); err != nil {
		s.t.Fatalf("%s: %v", c.at(), err)
	}
	s.t.Cleanup(func() {
		if s.t.Failed() {
			content, _ := os.ReadFile(log)
			s.t.Logf("%s: %s\n%s", c.at(), c.text, content)
		}
	})
}

// become has the commands that follow use another token.
func (s *shell) become(token string) {
	s.t.Helper()
	_, _, err := s.run("unset BAO_TOKEN; export VAULT_TOKEN="+token, "")
	must(s.t, err)
}

// stop ends what runs in the background, as Ctrl-C in its terminal does.
func (s *shell) stop() {
	s.t.Helper()
	_, _, err := s.run("kill $(jobs -p) && wait", "")
	must(s.t, err)
}

// holdsSecret matches tokens and leases of Vault, secret ids, claim codes, secrets of
// webhooks, and imported keys, which begin with legacy- in the pages. keysIn finds
// other API keys, by their checksum.
var holdsSecret = regexp.MustCompile(`\bhvs\.|\bclaim_\d|\bwhsec_|\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|\blegacy-`)

// checkFiles refuses files that a page has left in the checkout where git would
// add them, or where others could read a secret in them.
func (s *shell) checkFiles(after block) {
	s.t.Helper()
	var wrong []string
	for range 2 { // what is being replaced just now is gone at the second look
		wrong = s.badFiles()
		if len(wrong) == 0 {
			return
		}
		time.Sleep(500 * time.Millisecond)
	}
	s.t.Errorf("%s:%d leaves files that it should not:\n%s", after.page, after.line, strings.Join(wrong, "\n"))
}

func (s *shell) badFiles() (wrong []string) {
	s.t.Helper()
	files := os.DirFS(s.dir)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || !d.Type().IsRegular() || strings.HasPrefix(name, "bin/") {
			return err
		}
		info, err := d.Info()
		content, readErr := fs.ReadFile(files, name)
		if err != nil || readErr != nil {
			return nil // gone
		}
		if info.Mode().Perm()&0o077 != 0 && (holdsSecret.Match(content) || len(keysIn(string(content))) > 0) {
			wrong = append(wrong, fmt.Sprintf("%s holds a secret and has mode %v", name, info.Mode().Perm()))
		}
		if !s.ignored[name] {
			cmd := exec.Command("git", "check-ignore", "-q", "--no-index", name)
			cmd.Dir = harness.Checkout(s.t)
			if err := cmd.Run(); err != nil {
				wrong = append(wrong, fmt.Sprintf("%s is not in .gitignore (%v)", name, err))
				return nil
			}
			s.ignored[name] = true
		}
		return nil
	})
	must(s.t, err)
	return wrong
}
