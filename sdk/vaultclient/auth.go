// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/api/auth/approle"
	"github.com/hashicorp/vault/api/auth/kubernetes"
)

// maxCredential bounds files that hold a token, a secret id or a JWT, in bytes.
const maxCredential = 64 << 10

// Auth is how a client gets its token: a Token, TokenFile, AppRole, Kubernetes or
// Anonymous.
type Auth interface {
	// name is shown in errors and logs.
	name() string
	// check returns an error if the configuration cannot be used.
	check() error
	// fixed returns the token if no login is needed to get it.
	fixed() (string, bool)
	// login returns a token and how long it lives.
	login(ctx context.Context, c *Client) (*api.Secret, error)
	// again reports whether a further login may return another token.
	again() bool
}

// Token is a static token.
type Token string

func (Token) name() string { return "token" }

// ErrNoToken means that the Config has no Auth, that VAULT_TOKEN is not set, and that
// nobody has logged in with `vault login`.
var ErrNoToken = errors.New("auth: there is no token: set Config.Auth, or the environment variable VAULT_TOKEN, or log in with `vault login`")

func (t Token) check() error {
	if t == "" {
		return ErrNoToken
	}
	return checkToken(string(t))
}

func (t Token) fixed() (string, bool) { return string(t), true }
func (t Token) again() bool           { return false }

// String keeps the token out of logs.
func (t Token) String() string { return "Token(***)" }

// GoString keeps the token out of logs.
func (t Token) GoString() string { return t.String() }

// login looks the token up, to know whether and when to renew it.
func (t Token) login(ctx context.Context, c *Client) (*api.Secret, error) {
	found, err := c.vault.Auth().Token().LookupSelfWithContext(ctx)
	if err != nil {
		return nil, err
	}
	ttl, err := found.TokenTTL()
	if err != nil {
		return nil, errNotJSON
	}
	renewable, err := found.TokenIsRenewable()
	if err != nil {
		return nil, errNotJSON
	}
	return &api.Secret{Auth: &api.SecretAuth{ClientToken: string(t), LeaseDuration: int(ttl.Seconds()), Renewable: renewable}}, nil
}

// loggedIn is the token that `vault login` has stored. When it ends, the client reads
// it again, because somebody may have logged in again.
type loggedIn struct {
	Token
	env environment
}

// auth returns the Auth for a Config that has none.
func (e environment) auth() (Auth, error) {
	if token := e.setting("TOKEN"); token != "" {
		return Token(token), nil
	}
	stored, err := e.storedToken()
	if err != nil {
		return nil, fmt.Errorf("auth: VAULT_TOKEN is not set, and what `vault login` has stored cannot be read: %w", err)
	}
	return loggedIn{Token(stored), e}, nil
}

func (loggedIn) name() string { return "stored token" }
func (loggedIn) again() bool  { return true }

func (l loggedIn) login(ctx context.Context, c *Client) (*api.Secret, error) {
	stored, err := l.env.storedToken()
	if err != nil {
		return nil, err
	}
	if err := Token(stored).check(); err != nil {
		return nil, err
	}
	if stored != c.vault.Token() {
		c.install(stored)
	}
	return Token(stored).login(ctx, c)
}

// TokenFile is the path of a file with a token that another program keeps up to date,
// such as the sink of a Vault Agent.
type TokenFile string

func (TokenFile) name() string { return "token file" }

func (f TokenFile) check() error {
	if f == "" {
		return errors.New("auth: the path of the token file is empty")
	}
	return nil
}

func (f TokenFile) fixed() (string, bool) { return "", false }
func (f TokenFile) again() bool           { return true }

func (f TokenFile) login(context.Context, *Client) (*api.Secret, error) {
	token, err := readCredential(string(f))
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(token, "{") {
		return nil, fmt.Errorf("%s holds a wrapped token; take wrap_ttl out of the sink", string(f))
	}
	if err := checkToken(token); err != nil {
		return nil, fmt.Errorf("%s: %w", string(f), err)
	}
	return &api.Secret{Auth: &api.SecretAuth{ClientToken: token}}, nil // Agent renews it
}

// AppRole logs in with a role id and a secret id. Set one of RoleID and RoleIDFile, and
// one of SecretID, SecretIDFile and SecretIDEnv. Files and the environment are read
// again at each login. If Vault refuses a login, it is tried again only when they have changed,
// or after 15 minutes. Otherwise Vault would lock out every client that has this role.
type AppRole struct {
	Mount        string // of the auth method; approle if it is empty
	RoleID       string
	RoleIDFile   string
	SecretID     string
	SecretIDFile string
	SecretIDEnv  string // name of an environment variable
	// Wrapped means that the secret id is a wrapping token. It works only once, so the client
	// keeps the secret id in memory until it is given a new one. A restart needs a new one.
	Wrapped bool
}

func (AppRole) name() string { return "approle" }

func (a AppRole) check() error {
	if (a.RoleID == "") == (a.RoleIDFile == "") {
		return errors.New("auth: AppRole takes one of RoleID and RoleIDFile")
	}
	given := 0
	for _, s := range []string{a.SecretID, a.SecretIDFile, a.SecretIDEnv} {
		if s != "" {
			given++
		}
	}
	if given != 1 {
		return errors.New("auth: AppRole takes one of SecretID, SecretIDFile and SecretIDEnv")
	}
	return checkAuthMount(a.Mount)
}

func (a AppRole) fixed() (string, bool) { return "", false }
func (a AppRole) again() bool           { return true }

// String keeps the secret id out of logs.
func (a AppRole) String() string { return "AppRole(***)" }

// GoString keeps the secret id out of logs.
func (a AppRole) GoString() string { return a.String() }

func (a AppRole) login(ctx context.Context, c *Client) (*api.Secret, error) {
	role := a.RoleID
	if a.RoleIDFile != "" {
		var err error
		if role, err = readCredential(a.RoleIDFile); err != nil {
			return nil, err
		}
	}
	secretID, err := a.secretID()
	if a.Wrapped {
		secretID, err = c.unwrap(ctx, secretID, err)
	}
	if err != nil {
		return nil, err
	}
	var options []approle.LoginOption
	if a.Mount != "" {
		options = append(options, approle.WithMountPath(strings.Trim(a.Mount, "/")))
	}
	method, err := approle.NewAppRoleAuth(role, &approle.SecretID{FromString: secretID}, options...)
	if err != nil {
		return nil, errors.New("the role id or the secret id is empty")
	}
	return method.Login(ctx, c.login)
}

// secretID returns the secret id, or its wrapping token, as it is now.
func (a AppRole) secretID() (string, error) {
	switch {
	case a.SecretIDFile != "":
		return readCredential(a.SecretIDFile)
	case a.SecretIDEnv == "":
		return a.SecretID, nil
	case os.Getenv(a.SecretIDEnv) == "":
		return "", fmt.Errorf("the environment variable %q is empty", a.SecretIDEnv)
	}
	return os.Getenv(a.SecretIDEnv), nil
}

// Kubernetes logs in with the JWT of a service account.
type Kubernetes struct {
	Mount string // of the auth method; kubernetes if it is empty
	Role  string
	// TokenFile is the path of the JWT; its usual place in a pod if it is empty. It is
	// read again at each login, because Kubernetes replaces it.
	TokenFile string
}

func (Kubernetes) name() string { return "kubernetes" }

func (k Kubernetes) check() error {
	if k.Role == "" {
		return errors.New("auth: Kubernetes takes a Role")
	}
	return checkAuthMount(k.Mount)
}

func (k Kubernetes) fixed() (string, bool) { return "", false }
func (k Kubernetes) again() bool           { return true }

func (k Kubernetes) login(ctx context.Context, c *Client) (*api.Secret, error) {
	file := cmp.Or(k.TokenFile, "/var/run/secrets/kubernetes.io/serviceaccount/token")
	jwt, err := readCredential(file)
	if err != nil {
		return nil, err
	}
	options := []kubernetes.LoginOption{kubernetes.WithServiceAccountToken(jwt)}
	if k.Mount != "" {
		options = append(options, kubernetes.WithMountPath(strings.Trim(k.Mount, "/")))
	}
	method, err := kubernetes.NewKubernetesAuth(k.Role, options...)
	if err != nil {
		return nil, errors.New("the role or the JWT is empty")
	}
	return method.Login(ctx, c.login)
}

// Anonymous has no token. It can use only the paths that need none.
type Anonymous struct{}

func (Anonymous) name() string          { return "anonymous" }
func (Anonymous) check() error          { return nil }
func (Anonymous) fixed() (string, bool) { return "", true }
func (Anonymous) again() bool           { return false }
func (Anonymous) login(context.Context, *Client) (*api.Secret, error) { //nolint:unparam // as the interface says
	return &api.Secret{Auth: &api.SecretAuth{}}, nil
}

// readCredential reads a small file without the white space around its content.
func readCredential(file string) (string, error) {
	if apiKey.MatchString(file) {
		return "", errors.New("an API key stands where the name of a file belongs")
	}
	f, err := os.Open(file) //nolint:gosec // the file that the configuration names
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxCredential+1))
	if err != nil {
		return "", err
	}
	b = bytes.TrimSpace(b)
	switch {
	case len(b) == 0:
		return "", fmt.Errorf("%s is empty", file)
	case len(b) > maxCredential:
		return "", fmt.Errorf("%s is longer than %d bytes", file, maxCredential)
	}
	return string(b), nil
}

func checkToken(token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("auth: the token has spaces or characters that are not printable ASCII")
	}
	return nil
}

func checkAuthMount(mount string) error {
	if mount = strings.Trim(mount, "/"); mount == "" {
		return nil
	}
	if err := checkPath(mount); err != nil {
		return fmt.Errorf("auth: mount: %w", err)
	}
	return nil
}
