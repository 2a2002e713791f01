// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/claimlink"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// claimPatience is long enough for the delivery of a webhook, which begins when a new
// version is stored.
const claimPatience = 5 * time.Second

// Claims gets keys by links or claim codes, for clients that have no Vault token. A person
// hands over a link, and the engine's webhooks deliver a code for each new version. Redeem
// exchanges either for the key, and so does the Handler that receives those webhooks. A key
// that was claimed cannot be fetched again: [ClaimsFile] keeps it in a file. With [NewClaims],
// store it in Config.OnChange, and pass it as Config.Initial after a restart.
//
// Set the fields before the first use.
type Claims struct {
	// ReplaceEvery is how old a key in a file gets before it is exchanged for a new one. Zero
	// replaces no key because of its age. In either case, a key is exchanged when the API says
	// that it ends.
	ReplaceEvery time.Duration
	// Client is used for all requests, and may use [vaultclient.Anonymous]. If it is nil, they go to
	// the address of the link that the key came from.
	Client *vaultclient.Client
	// Base sends requests to the address of a link; http.DefaultTransport if it is nil.
	Base http.RoundTripper

	store string // a file; empty for none

	redeeming sync.Mutex // held by Redeem: one code at a time, in the order in which they come

	mu       sync.Mutex
	last     Key
	take     []func(Key) // one for each Source
	exchange exchange
}

// NewClaims returns an Origin, which may have several Sources. The client may use
// [vaultclient.Anonymous].
func NewClaims(client *vaultclient.Client) *Claims { return &Claims{Client: client} }

// ClaimsFile returns an Origin that keeps its key in a file, readable for its owner alone.
// Redeem a link once, and the key is replaced before it ends. Other programs may use the same
// file, also with the SDKs for Python and TypeScript. So may a file that cannot be written:
// then each program exchanges a key that ends for itself, and ReplaceEvery has no effect.
func ClaimsFile(path string) *Claims { return &Claims{store: path} }

// String returns the path that codes are redeemed at.
func (c *Claims) String() string {
	if c.Client == nil {
		return vaultclient.DefaultMount + "/claim"
	}
	return c.Client.Mount() + "/claim"
}

func (*Claims) patience() time.Duration { return claimPatience }

func (c *Claims) attach(take func(Key)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.take = append(c.take, take)
	if !c.last.IsZero() {
		take(c.last)
	}
}

// ErrClaim means that a code cannot be redeemed: it is unknown, was redeemed
// before, or its time is over.
var ErrClaim = errors.New("the claim code cannot be redeemed: it is unknown, was redeemed before, or its time is over")

// noCodeError is the ErrClaim for a link without a code.
type noCodeError struct{}

func (noCodeError) Error() string {
	return "the link has no claim code: if a mail filter has replaced it, open it in a browser, and copy the address from there"
}

func (noCodeError) Unwrap() error { return ErrClaim }

// Redeem exchanges a link, or the code in it, for a key and makes that the current one. The link
// must be https, or lead to this machine. Redeem returns ErrClaim if the code is unknown, was
// redeemed before, or is too old. After any other error it is not known whether the code was used
// up. If vaultclient.IsUnavailable reports true, try again; otherwise ask for a rotation.
//
// With [ClaimsFile], a file that cannot be written is found before the code is used up.
func (c *Claims) Redeem(ctx context.Context, code string) (Key, error) {
	return c.redeem(ctx, code, "")
}

// redeem is Redeem for a code that came with a message, if that has an id.
func (c *Claims) redeem(ctx context.Context, code, message string) (Key, error) {
	c.redeeming.Lock()
	defer c.redeeming.Unlock()
	before := stored{}
	if c.store != "" {
		before, _ = c.kept() // there may be none
	}
	address, messages := before.Address, before.Messages
	link, code := claimlink.Split(code)
	if code == "" {
		return Key{}, noCodeError{}
	}
	if link != "" {
		var err error
		if address, err = addressOf(link); err != nil && c.Client == nil {
			return Key{}, err
		}
	}
	obtain := func() (stored, error) {
		got, err := c.claim(ctx, address, code)
		if err != nil {
			return stored{}, err
		}
		c.bring(got.key())
		return stored{answer: got, Time: time.Now().Unix(), Address: address, Messages: remember(messages, message)}, nil
	}
	if c.store == "" {
		got, err := obtain()
		return got.key(), err
	}
	got, err := c.fill("", obtain)
	if fresh := (*strayError)(nil); errors.As(err, &fresh) {
		const what = "the claimed key is in use, and cannot be stored. If it is complete, move it to the file from"
		err = fmt.Errorf("%s %s: %w", what, shownFile(fresh.path), fresh.error)
	}
	return got.key(), err
}

// answer is the engine's answer with a key.
type answer struct {
	APIKey  string `json:"api_key"`
	KeyID   string `json:"key_id,omitempty"`
	Version int    `json:"version"`
}

// key returns the key of an answer, or the zero Key if it has none.
func (a answer) key() Key {
	key, err := NewKey(a.APIKey, a.Version)
	if err == nil && key.id == "" {
		key.id = printableID(a.KeyID)
	}
	return key
}

// engine is where keys come from: a vaultclient.Client or the address of a link.
type engine interface {
	Write(ctx context.Context, path string, body, out any) error
}

// ask sends a secret and returns the key in the answer.
func ask(ctx context.Context, to engine, path, name, secret string) (answer, error) {
	var got answer
	err := to.Write(ctx, path, map[string]string{name: secret}, &got)
	if err == nil {
		if _, err = NewKey(got.APIKey, got.Version); err != nil {
			err = fmt.Errorf("write %s: %w", path, err)
		}
	}
	return got, err
}

func (c *Claims) claim(ctx context.Context, address, code string) (answer, error) {
	to, err := c.engineAt(address)
	if to == nil && err == nil { // a code without a link is for the Vault of the environment
		to, err = vaultclient.New(vaultclient.Config{Auth: vaultclient.Anonymous{}})
	}
	if err != nil {
		return answer{}, err
	}
	got, err := ask(ctx, to, "claim", "code", code)
	if isRefused(err) {
		return got, ErrClaim
	}
	return got, err
}

// engineAt returns where a key can be exchanged that came from an address, or nil if that is not known.
func (c *Claims) engineAt(address string) (engine, error) {
	switch {
	case c.Client != nil:
		return c.Client, nil
	case address == "":
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	address, err := addressOf(address) // the file may have been changed
	return linkAddress{address, c.Base}, err
}

// isRefused reports whether the engine has refused a code or a key.
func isRefused(err error) bool {
	status := (*vaultclient.StatusError)(nil)
	return errors.As(err, &status) && status.Status == http.StatusBadRequest
}

// bring gives a key to the Sources.
func (c *Claims) bring(key Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = key
	for _, take := range c.take {
		take(key)
	}
}
