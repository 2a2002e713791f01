// SPDX-License-Identifier: MPL-2.0

//go:build unix

package operator

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// waiting is an input from which nothing comes. Whoever reads it gets a signal.
type waiting struct {
	signal syscall.Signal
	end    context.Context // it ends a test that would hang
}

func (w waiting) Read([]byte) (int, error) {
	_ = syscall.Kill(os.Getpid(), w.signal)
	<-w.end.Done()
	return 0, errors.New("the signal had no effect")
}

// TestASignalEndsTheWaitForInput checks that Ctrl-C and SIGTERM end commands whose input does not
// come.
func TestASignalEndsTheWaitForInput(t *testing.T) {
	importer(t)
	end, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		var errs strings.Builder
		code := Commands(Streams{In: waiting{signal, end}, Out: io.Discard, Err: &errs})["import"].Run([]string{"-role=partner", "-"})
		if code != exitFailed || errs.String() != "Error: interrupted. Nothing was imported\n" {
			t.Errorf("%s: exit %d, %s", signal, code, errs.String())
		}
	}
}

// TestALogThatDoesNotEndCanBeLeft checks that incident can be interrupted while it reads a pipe,
// as -from=<(kubectl logs -f) is one.
func TestALogThatDoesNotEndCanBeLeft(t *testing.T) {
	vault(t, map[string]any{"list roles": object{"keys": []string{}}})
	pipe := filepath.Join(t.TempDir(), "log")
	must(t, syscall.Mkfifo(pipe, 0o600))
	opened := make(chan *os.File, 1)
	go func() {
		w, err := os.OpenFile(pipe, os.O_WRONLY, 0) // this waits until incident reads the pipe
		if err != nil {
			t.Error(err)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
		opened <- w
	}()
	if code, _, errs := typed("incident open -from="+pipe, ""); code != exitFailed || !strings.HasPrefix(errs, "Error: interrupted\n") {
		t.Errorf("exit %d, %s", code, errs)
	}
	_ = (<-opened).Close()
}
