// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

func TestUINeedsALogin(t *testing.T) {
	vault(t, nil)
	t.Setenv("VAULT_TOKEN", "")
	t.Setenv("HOME", t.TempDir())
	try(t, "ui").exits(exitUsage).warns("vault login")
}

// TestTheBrowserOfTheDesktopOpens replaces xdg-open by a script that writes the link to a file.
func TestTheBrowserOfTheDesktopOpens(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIP: the stand-in is for the desktops of Linux")
	}
	dir := t.TempDir()
	opened := filepath.Join(dir, "opened")
	must(t, os.WriteFile(filepath.Join(dir, "xdg-open"), []byte("#!/bin/sh\necho \"$1\" >"+opened+"\n"), 0o700))
	t.Setenv("PATH", dir)
	t.Setenv("WAYLAND_DISPLAY", "")
	t.Setenv("DISPLAY", "")
	if err := openBrowser("http://127.0.0.1:1/#link=A"); err == nil {
		t.Error("a browser is opened without a desktop")
	}
	t.Setenv("DISPLAY", ":0")
	must(t, openBrowser("http://127.0.0.1:1/#link=A"))
	harness.Eventually(t, 10*time.Second, 10*time.Millisecond, func() error {
		link, err := os.ReadFile(opened)
		if err == nil && string(link) != "http://127.0.0.1:1/#link=A\n" {
			err = os.ErrNotExist
		}
		return err
	})
}
