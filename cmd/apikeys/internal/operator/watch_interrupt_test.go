// SPDX-License-Identifier: MPL-2.0

//go:build unix

package operator

import (
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
)

// TestWhoeverGivesUpIsToldWhoHasNotAnswered checks that Ctrl-C before the first answer is
// an error that names the address of Vault, without a password in it. After the first
// answer, Ctrl-C is the usual end of watch.
func TestWhoeverGivesUpIsToldWhoHasNotAnswered(t *testing.T) {
	address := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
		<-r.Context().Done()
	})
	t.Setenv("VAULT_ADDR", strings.Replace(address, "http://", "http://me:secret@", 1))
	code, out, errs := typed("watch", "")
	if want := "Error: interrupted: Vault at " + address + " had not answered yet\n"; code != exitFailed || out != "" || !strings.HasPrefix(errs, want) || strings.Contains(errs, "a-token") {
		t.Errorf("exit %d, want %d and %q\n%s%s", code, exitFailed, want, out, errs)
	}
}
