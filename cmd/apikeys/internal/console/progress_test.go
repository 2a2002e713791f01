// SPDX-License-Identifier: MPL-2.0

//go:build unix

package console

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/creack/pty"
)

// TestWhatBringsNothingShowsThatItRuns checks that work shows a line after a second
// even if nothing is done by then, such as with a server that hangs. Work that ends before
// that shows none. Other output in between does not end it.
func TestWhatBringsNothingShowsThatItRuns(t *testing.T) {
	reader, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = reader.Close(), terminal.Close() }()
	synctest.Test(t, func(*testing.T) {
		c := &Console{Err: terminal, Now: time.Now}
		quick, slow := c.Progress("%d quick ..."), c.Progress("%d slow ...")
		quick.End()
		slow.Aside(func() {})
		time.Sleep(time.Second)
		synctest.Wait()
		slow.End()
	})
	shown := make([]byte, 100)
	if n, err := reader.Read(shown); err != nil || !strings.Contains(string(shown[:n]), "0 slow ...") || strings.Contains(string(shown[:n]), "quick") {
		t.Errorf("the terminal shows %q, %v", shown[:n], err)
	}
}
