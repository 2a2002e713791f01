// SPDX-License-Identifier: MPL-2.0

// Package ui serves the page of `apikeys ui`. It shows what needs somebody, the next days,
// and each key, rollover and incident. It works for the person who started it, with their
// token.
//
// The page changes nothing: possible actions are shown as commands to copy. It listens only
// on the loopback address. To open it, one needs a link that works once and within a
// minute. The page then has a session, which it keeps in memory and sends in a header.
//
// Run serves the page. browser_auth.go decides who may open it, and server.go answers requests.
// Each kind of page has a file: overview.go, key.go, rollovers.go, incidents.go, search.go.
// The templates are in page/.
package ui

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// Options configure the page.
type Options struct {
	// Vault says how to connect with the token that the user has now. That is done again when the
	// token has ended, because the user may have logged in again.
	Vault vaultclient.Config
	// Commands writes the commands that the page shows.
	Commands advice.Commands
	// Port is the port of the page; 0 means any free one.
	Port int
	// Open shows a link in the user's browser. If it is nil or fails, the user has to open
	// the link.
	Open func(link string) error
	// In is the input on which each line asks for another link.
	In io.Reader
	// Say prints a text for the user.
	Say func(format string, args ...any)
	// Now returns the time.
	Now func() time.Time
}

// Run serves the page until ctx ends.
func Run(ctx context.Context, o Options) error {
	vault, err := connect(o.Vault)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp4", net.JoinHostPort("127.0.0.1", strconv.Itoa(o.Port)))
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("port %d is in use by another program: set another -port, or omit it to use a free one", o.Port)
	}
	if err != nil {
		return fmt.Errorf("-port %d: %w", o.Port, err)
	}
	s := newServer(o, vault, listener.Addr().String())
	web := &http.Server{Handler: s, ReadHeaderTimeout: 10 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	ended := make(chan error, 1)
	go func() { ended <- web.Serve(listener) }()

	o.Say("The page is at\n")
	s.invite()
	o.Say("\nThe link works once, within a minute. Press Enter for another one, and Ctrl-C to stop.")
	lines := make(chan struct{})
	go func() {
		// This goroutine ends with the input, or with the process.
		for in := bufio.NewScanner(o.In); in.Scan(); {
			select {
			case lines <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	for {
		select {
		case <-lines:
			s.invite()
		case err := <-ended:
			return fmt.Errorf("the page cannot be served any more: %w", err)
		case <-ctx.Done():
			_ = web.Close() // answers that are cut off do no harm
			o.Say("\nThe UI has stopped. Open browser tabs are not updated any more.")
			return nil
		}
	}
}

// invite makes a link, prints it, and opens it in the browser if it can.
func (s *server) invite() {
	link := "http://" + s.address + "/#link=" + s.auth.newLink(s.now())
	s.say("    %s", link)
	if s.open == nil {
		return
	}
	if err := s.open(link); err != nil {
		s.say("\nNo browser could be opened: open the link yourself.")
	}
}
