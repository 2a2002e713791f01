// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/vault/api"
)

const (
	// DefaultMount is where the engine is mounted unless the Config says otherwise.
	DefaultMount = "apikeys"
	// DefaultTimeout bounds a request with its answer, unless the Config or
	// VAULT_CLIENT_TIMEOUT says otherwise.
	DefaultTimeout = 10 * time.Second

	// maxAnswer bounds the body of an answer, in bytes. The largest one, a lookup
	// of 1000 keys with all their versions, stays well below.
	maxAnswer = 16 << 20
)

// Config says which mount of which Vault to use, and how to log in. The zero value
// takes everything from Vault's environment variables, or OpenBao's: see the package.
type Config struct {
	// Address is the URL of Vault, such as https://vault.example.com:8200 or
	// unix:///run/agent.sock; VAULT_ADDR if it is empty.
	Address string
	// Namespace is a namespace of Vault Enterprise or OpenBao; VAULT_NAMESPACE if it is
	// empty.
	Namespace string
	// Mount is the path at which the engine is mounted; apikeys if it is empty.
	Mount string
	// Auth is how the client gets its token. Nil uses VAULT_TOKEN, or else the token
	// that `vault login` has stored.
	Auth Auth
	// TLS replaces the TLS settings of the environment. Nil keeps them.
	TLS *api.TLSConfig
	// Timeout bounds a request with its answer. Zero is VAULT_CLIENT_TIMEOUT, or else
	// 10 seconds.
	Timeout time.Duration
	// ShowReasons adds Vault's reason to the errors of writes. The errors of reads
	// always have it. Such a text may repeat what was written, so set this only in
	// programs that show it to the person who made the request, and store it nowhere.
	ShowReasons bool
	// Logger gets a line when a login fails, a token cannot be renewed or has ended,
	// and when a login works again. Nil discards them.
	Logger *slog.Logger
	// Transport replaces the connections to Vault and their TLS settings. It is for
	// tests.
	Transport http.RoundTripper
}

// pingAfter is how long a connection of HTTP/2 may be silent before a ping is sent, and
// how long the answer to the ping may take.
const pingAfter = 2 * time.Second

// Client reads and writes paths of one mount. Its methods may be called from any
// goroutine.
type Client struct {
	vault   *api.Client // sends the token
	login   *api.Client // never has one
	auth    Auth
	mount   string
	timeout time.Duration
	log     *slog.Logger
	reasons bool
	// unset is true if the address is the default, because nothing has set it. proxy is the host of
	// the proxy through which requests go, if there is one.
	unset   bool
	proxy   string
	session session
	// unwrapped is the secret id of an AppRole that came wrapped, and spent the last wrapping token that
	// was used. Only Run touches them.
	unwrapped, spent string
}

// New returns a client. It does no I/O; Run does the first login.
func New(c Config) (*Client, error) {
	env := environment{address: c.Address}
	settings, err := env.config()
	if err != nil {
		return nil, err
	}
	if c.Timeout < 0 {
		return nil, fmt.Errorf("timeout must not be negative, got %s", c.Timeout)
	}
	if c.Timeout > 0 {
		settings.Timeout = c.Timeout
	}
	if c.Address != "" {
		settings.Address, settings.AgentAddress = c.Address, ""
	}
	if c.TLS != nil {
		if err := settings.ConfigureTLS(c.TLS); err != nil {
			return nil, fmt.Errorf("tls: %w", err)
		}
	}
	if apiKey.MatchString(settings.Address) {
		return nil, errors.New("an API key stands where the address of vault belongs")
	}
	mount := cmp.Or(strings.Trim(c.Mount, "/"), DefaultMount)
	if err := checkPath(mount); err != nil {
		return nil, fmt.Errorf("mount: %w", err)
	}
	auth := c.Auth
	if auth == nil {
		if auth, err = env.auth(); err != nil {
			return nil, err
		}
	}
	if err := auth.check(); err != nil {
		return nil, err
	}

	client := &Client{
		auth: auth, mount: mount, timeout: settings.Timeout, log: c.Logger, reasons: c.ShowReasons,
		unset: cmp.Or(c.Address, env.setting("ADDR"), env.setting("AGENT_ADDR")) == "",
	}
	client.log = cmp.Or(client.log, slog.New(slog.DiscardHandler))
	// Two clients share the same connections. The one for logins never sends a token.
	for _, v := range []**api.Client{&client.vault, &client.login} {
		made, err := api.NewClient(settings)
		if err != nil {
			return nil, errors.New("the address of vault, or VAULT_HEADERS, cannot be used")
		}
		made.ClearToken()
		if namespace := cmp.Or(c.Namespace, env.setting("NAMESPACE")); namespace != "" {
			made.SetNamespace(namespace)
		}
		*v = made
	}
	if c.Transport != nil {
		settings.HttpClient.Transport = c.Transport
	} else if t, ok := settings.HttpClient.Transport.(*http.Transport); ok {
		// With TLS all requests share one connection of HTTP/2. If its other end
		// disappears without closing it, only a ping finds that out before the
		// operating system gives up, after some 15 minutes.
		t.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingAfter}
		client.proxy = proxyOf(t, client.vault.Address())
	}
	settings.HttpClient.Transport = bounded{settings.HttpClient.Transport}

	client.session.init()
	if token, ok := auth.fixed(); ok {
		client.install(token)
	}
	return client, nil
}

// proxyOf returns the host of the proxy that t uses for an address, or "" if there is none.
func proxyOf(t *http.Transport, address string) string {
	to, err := url.Parse(address)
	if err != nil || t.Proxy == nil {
		return ""
	}
	proxy, err := t.Proxy(&http.Request{URL: to})
	if err != nil || proxy == nil {
		return ""
	}
	return proxy.Host
}

// Mount returns the path at which the engine is mounted, without slashes around it.
func (c *Client) Mount() string { return c.mount }

// Location returns the address of Vault, the namespace and the mount as one URL.
func (c *Client) Location() string {
	location := strings.TrimRight(c.vault.Address(), "/") + "/v1/"
	if namespace := strings.Trim(c.vault.Namespace(), "/"); namespace != "" {
		location += namespace + "/"
	}
	return location + c.mount
}

// Read reads a path below the mount and decodes the data of the answer into out, a
// pointer as for json.Unmarshal. Both query and out may be nil.
func (c *Client) Read(ctx context.Context, path string, query url.Values, out any) error {
	return c.do(ctx, "read", path, out, func(ctx context.Context, full string) (*api.Response, error) {
		return c.vault.Logical().ReadRawWithDataWithContext(ctx, full, query)
	})
}

// Write writes body to a path below the mount, and decodes the data of the answer into
// out. body is nil or anything that encodes as a JSON object. An answer without data
// leaves out unchanged.
func (c *Client) Write(ctx context.Context, path string, body, out any) error {
	encoded := []byte("{}")
	if body != nil {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			// The error of encoding/json may show the value.
			return fmt.Errorf("write %s: the body cannot be encoded as JSON", c.mount+"/"+path)
		}
	}
	return c.do(ctx, "write", path, out, func(ctx context.Context, full string) (*api.Response, error) {
		return put(ctx, c.vault, full, encoded, "")
	})
}

// put writes a JSON object to a path. from is X-Forwarded-For, unless it is empty.
func put(ctx context.Context, vault *api.Client, full string, encoded []byte, from string) (*api.Response, error) {
	// Not Logical().WriteRawWithContext: it ends the context of the body when it
	// returns, and a part of the body that has not arrived by then is lost.
	r := vault.NewRequest(http.MethodPut, "/v1/"+full)
	// A standby may answer where the active node is instead of forwarding. The
	// request to that one encodes the body again, from Obj.
	r.Obj, r.BodyBytes = json.RawMessage(encoded), encoded
	if from != "" {
		r.Headers.Set("X-Forwarded-For", from)
	}
	return vault.RawRequestWithContext(ctx, r) //nolint:staticcheck // see above; Vault's own ReadRaw uses it
}

// Forward writes a JSON object to a path below the mount for another program, without the token
// of this client. It returns the status and the body of Vault's answer as they are, also if that is
// an error. from is the address of the program, which Vault gets as X-Forwarded-For, or empty. The
// error says that there was no answer.
func (c *Client) Forward(ctx context.Context, path string, object []byte, from string) (status int, answer []byte, err error) {
	if err := checkPath(path); err != nil {
		return 0, nil, fmt.Errorf("write: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	full := c.mount + "/" + path
	resp, err := put(ctx, c.login, full, object, from)
	if resp == nil || resp.Response == nil {
		return 0, nil, c.fail("write", full, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if answer, err = io.ReadAll(resp.Body); err != nil {
		return 0, nil, &unavailableError{op: "write", path: full, err: unread(err)}
	}
	return resp.StatusCode, answer, nil
}

// List returns the names below a path of the mount. An empty folder is an empty list,
// and no error.
func (c *Client) List(ctx context.Context, path string, query url.Values) ([]string, error) {
	q := url.Values{"list": {"true"}}
	for name, values := range query {
		q[name] = values
	}
	var out struct {
		Keys []string `json:"keys"`
	}
	err := c.do(ctx, "list", path, &out, func(ctx context.Context, full string) (*api.Response, error) {
		return c.vault.Logical().ReadRawWithDataWithContext(ctx, full, q)
	})
	if status := (*StatusError)(nil); errors.As(err, &status) && status.Status == http.StatusNotFound && status.Reason == "" {
		return nil, nil
	}
	return out.Keys, err
}

// do sends a request. If the token turns out to have ended and there is another one, do
// sends it once more.
func (c *Client) do(ctx context.Context, op, path string, out any, send func(context.Context, string) (*api.Response, error)) error {
	if err := checkPath(path); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	full := c.mount + "/" + path

	held, err := c.session.wait(ctx)
	if err != nil {
		return &unavailableError{op: op, path: full, err: err}
	}
	err = c.once(ctx, op, full, out, send)
	if status := forbidden(err); status != nil {
		switch c.suspect(ctx, held) {
		case tokenAlive:
		case tokenReplaced:
			return c.once(ctx, op, full, out, send)
		case tokenDead:
			status.again = c.mayBeReplaced()
		}
	}
	return err
}

func (c *Client) once(ctx context.Context, op, full string, out any, send func(context.Context, string) (*api.Response, error)) error {
	resp, err := send(ctx, full)
	if resp != nil && resp.Response != nil && resp.Body != nil {
		defer func() { _ = resp.Body.Close() }()
	}
	if err != nil {
		return c.fail(op, full, err)
	}
	if out == nil {
		return nil
	}
	envelope := struct {
		Data any `json:"data"`
	}{Data: out}
	switch err := json.NewDecoder(resp.Body).Decode(&envelope); {
	case err == nil, errors.Is(err, io.EOF): // no content
		return nil
	case ctx.Err() != nil:
		return &unavailableError{op: op, path: full, err: ctx.Err()}
	default:
		return &unavailableError{op: op, path: full, err: unread(err)}
	}
}

// unread returns an error for a body that could not be decoded. It keeps errors of
// reading, but not those of encoding/json, which may show a value.
func unread(err error) error {
	for _, known := range []error{errTooLarge, io.ErrUnexpectedEOF, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return known
		}
	}
	if network := net.Error(nil); errors.As(err, &network) {
		return network
	}
	return errNotJSON
}

// checkPath returns an error for a path that Vault's client would change into another
// one.
func checkPath(path string) error {
	if apiKey.MatchString(path) {
		return errors.New("the path has an API key where a name belongs")
	}
	for segment := range strings.SplitSeq(path, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return fmt.Errorf("path %q must not be empty or have an empty, . or .. segment", path)
		}
	}
	if strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || r == 0x7f || r == '?' || r == '#' || r == '%' }) {
		return fmt.Errorf("path %q must not have spaces, control characters, ?, # or %%", path)
	}
	return nil
}
