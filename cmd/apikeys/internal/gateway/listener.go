// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/githubleaks"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
)

// The types of listeners.
const (
	ListenHTTP  = "http"
	ListenGRPC  = "grpc"
	ListenAdmin = "admin"
	// ListenHandover serves the page on which customers fetch their keys.
	ListenHandover = "handover"
	// ListenLeaks takes messages of GitHub's secret scanning.
	ListenLeaks = "leaks"
)

// Listener is an address at which the gateway answers.
type Listener struct {
	Type string
	// Address is host:port, unix:/path for a socket, or systemd:NAME for one that the
	// service manager passes on.
	Address                     string
	CertFile, KeyFile, ClientCA string
	// SocketMode are the permissions of a Unix socket.
	SocketMode     os.FileMode
	MaxConnections int
	// MaxHeaderBytes bounds the header of a request.
	MaxHeaderBytes           int
	ReadTimeout, IdleTimeout time.Duration
	// ProblemJSON means that refusals are answered with problem details (RFC 9457)
	// instead of a word of text.
	ProblemJSON bool
	// PublicURL is the address at which customers reach the page of a handover
	// listener.
	PublicURL *url.URL
	// ClientURL is where that page says that customers get the client, or nil.
	ClientURL *url.URL
	// ExampleURL is that of the request that the page shows next to a key, or nil.
	ExampleURL *url.URL
	// Provider and Contact say on the page whom customers can ask, and how.
	Provider, Contact string
	// PublicKeysFile is a file with the public keys for the signatures of GitHub's
	// messages to a leaks listener.
	PublicKeysFile string
}

// Defaults of a listener.
const (
	defaultMaxConnections = 10_000
	defaultMaxHeaderBytes = 64 << 10
	defaultReadTimeout    = 10 * time.Second
	defaultIdleTimeout    = 2 * time.Minute
	defaultSocketMode     = 0o660
)

func (f *file) buildListeners(fault faultFunc, s *Static) {
	var asked bool
	addresses := map[string]bool{}
	for _, b := range f.Listeners {
		at := fmt.Sprintf("listener %q", b.Type)
		l := Listener{
			Type: b.Type, Address: b.Address, CertFile: valueOf(b.TLSCertFile), KeyFile: valueOf(b.TLSKeyFile), ClientCA: valueOf(b.TLSClientCAFile),
			PublicKeysFile: valueOf(b.PublicKeysFile), SocketMode: defaultSocketMode, MaxConnections: defaultMaxConnections, MaxHeaderBytes: defaultMaxHeaderBytes,
			ReadTimeout: f.duration(fault, at+": read_timeout", b.ReadTimeout, defaultReadTimeout, 100*time.Millisecond, time.Hour),
			IdleTimeout: f.duration(fault, at+": idle_timeout", b.IdleTimeout, defaultIdleTimeout, time.Second, 24*time.Hour),
		}
		switch b.Type {
		case ListenHTTP, ListenGRPC:
			asked = true
		case ListenAdmin:
		case ListenHandover:
			var err error
			if l.PublicURL, err = handover.ParseURL(valueOf(b.PublicURL)); err != nil {
				fault("%s: public_url %w", at, err)
			}
			if b.ClientURL != nil {
				if l.ClientURL, err = handover.ParseClientURL(*b.ClientURL); err != nil {
					fault("%s: client_url %w", at, err)
				}
			}
			if b.ExampleURL != nil {
				if l.ExampleURL, err = handover.ParseExampleURL(*b.ExampleURL); err != nil {
					fault("%s: example_url %w", at, err)
				}
			}
			l.Provider, l.Contact = valueOf(b.ProviderName), valueOf(b.ProviderContact)
		case ListenLeaks:
			if l.PublicKeysFile == "" {
				fault("%s: public_keys_file is required: a file with what %s answers", at, githubleaks.PublicKeysURL)
			}
		default:
			fault("listener must be http, grpc, admin, handover or leaks, got %q", b.Type)
		}
		if b.PublicKeysFile != nil && b.Type != ListenLeaks {
			fault("%s: public_keys_file is for a listener of type leaks", at)
		}
		for _, field := range []struct {
			name  string
			value *string
		}{
			{"public_url", b.PublicURL}, {"client_url", b.ClientURL}, {"example_url", b.ExampleURL},
			{"provider_name", b.ProviderName}, {"provider_contact", b.ProviderContact},
		} {
			if field.value != nil && b.Type != ListenHandover {
				fault("%s: %s is for a listener of type handover", at, field.name)
			}
		}
		if err := checkAddress(b.Address); err != nil {
			fault("%s: address %w", at, err)
		}
		if addresses[b.Address] {
			fault("%s: address %s is used twice", at, b.Address)
		}
		addresses[b.Address] = true
		if (l.CertFile == "") != (l.KeyFile == "") {
			fault("%s: tls_cert_file and tls_key_file must be set together", at)
		}
		if l.ClientCA != "" && l.CertFile == "" {
			fault("%s: tls_client_ca_file needs tls_cert_file and tls_key_file", at)
		}
		if b.SocketMode != nil {
			if _, err := fmt.Sscanf(*b.SocketMode, "%o", &l.SocketMode); err != nil || l.SocketMode > 0o777 {
				fault(`%s: socket_mode must be permissions in octal such as "0660", got %q`, at, *b.SocketMode)
			}
		}
		if b.MaxConnections != nil {
			if l.MaxConnections = *b.MaxConnections; l.MaxConnections < 1 {
				fault("%s: max_connections must be at least 1, got %d", at, l.MaxConnections)
			}
		}
		if b.MaxHeaderBytes != nil {
			if l.MaxHeaderBytes = *b.MaxHeaderBytes; l.MaxHeaderBytes < 4<<10 || l.MaxHeaderBytes > 1<<20 {
				fault("%s: max_header_bytes must be between 4096 and 1048576, got %d", at, l.MaxHeaderBytes)
			}
		}
		switch valueOf(b.RefusalBody) {
		case "", "text":
		case "json":
			l.ProblemJSON = true
		default:
			fault("%s: refusal_body must be text or json, got %q", at, *b.RefusalBody)
		}
		s.Listeners = append(s.Listeners, l)
	}
	if !asked {
		fault("a listener of type http or grpc is required")
	}
}

// The beginnings of addresses that are not TCP.
const (
	unixPrefix    = "unix:"
	systemdPrefix = "systemd:"
)

// checkAddress returns an error unless address is one that a listener may have.
func checkAddress(address string) error {
	if name, held := strings.CutPrefix(address, systemdPrefix); held {
		if !isName(name) {
			return fmt.Errorf("must be systemd: and the FileDescriptorName of a socket unit, got %q", address)
		}
		return nil
	}
	if path, unix := strings.CutPrefix(address, unixPrefix); unix {
		if !strings.HasPrefix(path, "/") {
			return fmt.Errorf("must be unix: and an absolute path, got %q", address)
		}
		return nil
	}
	if _, err := netip.ParseAddrPort(address); err == nil {
		return nil
	}
	host, port, found := strings.Cut(address, ":")
	if !found || strings.Contains(port, ":") || port == "" || strings.ContainsAny(host, "/[] ") || strings.Trim(port, "0123456789") != "" {
		return fmt.Errorf("must be host:port, :port, unix: and a path, or systemd: and a name, got %q", address)
	}
	return nil
}
