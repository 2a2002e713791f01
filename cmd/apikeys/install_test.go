// SPDX-License-Identifier: MPL-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCompletionIsSetUpInTheHomeOfTheEnvironment installs completion twice and removes it.
// In between, each file of a shell below HOME has it once.
func TestCompletionIsSetUpInTheHomeOfTheEnvironment(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", "")
	typed := func(line string) (int, string) {
		var out strings.Builder
		code := run(strings.Fields(line), strings.NewReader(""), &out, &out)
		return code, out.String()
	}
	if code, out := typed("-autocomplete-install"); code != exitFailed || !strings.Contains(out, "complete -C ") {
		t.Errorf("without a shell: exit %d, %s", code, out)
	}
	before := map[string]string{".bashrc": "alias ll='ls -l'", ".zshrc": "setopt autocd\n"}
	for name, text := range before {
		must(t, os.WriteFile(filepath.Join(home, name), []byte(text), 0o600))
	}
	must(t, os.MkdirAll(filepath.Join(home, ".config", "fish"), 0o700))
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(home, name))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		return string(text)
	}
	const fish = ".config/fish/completions/apikeys.fish"
	for range 2 {
		if code, out := typed("-autocomplete-install"); code != exitOK || !strings.Contains(out, home) {
			t.Fatalf("exit %d, %s", code, out)
		}
	}
	for name, line := range map[string]string{".bashrc": "\ncomplete -C ", ".zshrc": "\nautoload -U +X bashcompinit && bashcompinit\ncomplete -o nospace -C ", fish: "COMP_LINE (commandline -cp)"} {
		if text := read(name); strings.Count(text, line) != 1 || !strings.HasPrefix(text, before[name]) {
			t.Errorf("%s is\n%s", name, text)
		}
	}
	if code, out := typed("-autocomplete-uninstall"); code != exitOK || !strings.Contains(out, "Taken out") {
		t.Errorf("exit %d, %s", code, out)
	}
	if bash, zsh := read(".bashrc"), read(".zshrc"); strings.TrimSpace(bash) != before[".bashrc"] || strings.Contains(zsh, "apikeys") || read(fish) != "" {
		t.Errorf("afterwards there are\n%s\n%s\n%s", bash, zsh, read(fish))
	}
	must(t, os.Chmod(filepath.Join(home, ".bashrc"), 0o400))
	if code, out := typed("-autocomplete-install"); os.Geteuid() != 0 && (code != exitFailed || !strings.Contains(out, "These lines are for it")) {
		t.Errorf("a file that cannot be written: exit %d, %s", code, out)
	}
}
