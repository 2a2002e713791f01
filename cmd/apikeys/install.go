// SPDX-License-Identifier: MPL-2.0

package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
)

// shellFile is a file that a shell reads when it starts, and the lines in it that let the
// Tab key complete commands.
type shellFile struct {
	shell, path string
	// shared are lines that other programs need too. They stay when the others are removed.
	shared, lines []string
	// whole means that the file has nothing else in it, so it is deleted with the lines.
	whole bool
}

// shellFiles returns the files of the shells that the user has, in the home folder.
func shellFiles(program string) ([]shellFile, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, err
	}
	var all []shellFile
	bash := []string{".bashrc", ".bash_profile", ".bash_login", ".profile"}
	if runtime.GOOS == "darwin" {
		bash = []string{".bash_profile"}
	}
	there := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	if i := slices.IndexFunc(bash, func(name string) bool { return there(filepath.Join(home, name)) }); i >= 0 {
		all = append(all, shellFile{shell: "bash", path: filepath.Join(home, bash[i]), lines: []string{"complete -C " + program + " apikeys"}})
	}
	if zsh := filepath.Join(home, ".zshrc"); there(zsh) {
		all = append(all, shellFile{
			shell: "zsh", path: zsh, shared: []string{"autoload -U +X bashcompinit && bashcompinit"}, lines: []string{"complete -o nospace -C " + program + " apikeys"}})
	}
	config := cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config"))
	if fish := filepath.Join(config, "fish"); there(fish) {
		all = append(all, shellFile{shell: "fish", path: filepath.Join(fish, "completions", "apikeys.fish"), whole: true, lines: []string{
			"function __complete_apikeys", "    set -lx COMP_LINE (commandline -cp)", "    test -z (commandline -ct)", `    and set COMP_LINE "$COMP_LINE "`,
			"    " + program, "end", `complete -f -c apikeys -a "(__complete_apikeys)"`}})
	}
	return all, nil
}

// setUpCompletion adds the lines for completion to the files of shells, or removes them. If
// a file cannot be changed, it prints the lines.
func setUpCompletion(install bool, stdout, stderr io.Writer) int {
	program, err := os.Executable()
	program = advice.Quote(program)
	files, noHome := shellFiles(program)
	if err = errors.Join(err, noHome); err != nil {
		_, _ = fmt.Fprintf(stderr, "Error: %s\n", err)
		return exitFailed
	}
	if len(files) == 0 {
		_, _ = fmt.Fprintf(stderr, "There is no .bashrc, .zshrc or fish in your home folder. "+
			"For bash, add this line to the file that it reads at its start:\n\n    complete -C %s apikeys\n", program)
		return exitFailed
	}
	code := exitOK
	for i := range files {
		f := &files[i]
		changed, err := f.change(install)
		switch {
		case err != nil:
			_, _ = fmt.Fprintf(stderr, "%s cannot be changed: %s. These lines are for it:\n\n    %s\n\n",
				f.path, err, strings.Join(append(f.shared, f.lines...), "\n    "))
			code = exitFailed
		case install && changed:
			_, _ = fmt.Fprintf(stdout, "%s completes commands from its next start on: see %s.\n", f.shell, f.path)
		case install:
			_, _ = fmt.Fprintf(stdout, "%s completes commands already: see %s.\n", f.shell, f.path)
		case changed:
			_, _ = fmt.Fprintf(stdout, "Taken out of %s.\n", f.path)
		}
	}
	return code
}

// change adds the lines or removes them, and reports whether the file was changed.
func (f *shellFile) change(install bool) (changed bool, err error) {
	old, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	has := func(line string) bool { return slices.Contains(strings.Split(string(old), "\n"), line) }
	there := !slices.ContainsFunc(f.lines, func(line string) bool { return !has(line) })
	if there == install {
		return false, nil
	}
	if f.whole {
		if !install {
			return true, os.Remove(f.path)
		}
		if err := os.MkdirAll(filepath.Dir(f.path), 0o750); err != nil {
			return false, err
		}
		return true, os.WriteFile(f.path, []byte(strings.Join(f.lines, "\n")+"\n"), 0o600)
	}
	if install {
		add := append(slices.DeleteFunc(slices.Clone(f.shared), has), f.lines...)
		if len(old) > 0 && !bytes.HasSuffix(old, []byte("\n")) {
			add = append([]string{""}, add...)
		}
		return true, write(f.path, strings.Join(add, "\n")+"\n", os.O_APPEND)
	}
	rest := slices.DeleteFunc(strings.Split(string(old), "\n"), func(line string) bool { return slices.Contains(f.lines, line) })
	return true, write(f.path, strings.Join(rest, "\n"), 0)
}

// write adds text to a file, or with flag 0 replaces its content by a shorter text, and keeps its mode
// and links. It writes the text over the old one and then cuts the file, so that no line that stays is
// ever missing.
func write(path, text string, flag int) error {
	file, err := os.OpenFile(path, os.O_WRONLY|flag, 0) //nolint:gosec // a shell's file in the home folder
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	if err == nil && flag == 0 {
		err = file.Truncate(int64(len(text)))
	}
	return errors.Join(err, file.Close())
}
