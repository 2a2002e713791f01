// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/callerlimit"
)

const (
	// maxBody bounds a request, in bytes. A report of 100 leaked keys has less than half of it.
	maxBody = 64 << 10
	// perSecond and atOnce limit the requests of each address. That is a hundredth of what the
	// engine allows the gateway, which it takes for one caller.
	perSecond = 10
	atOnce    = 100
)

// paths are those of the engine that need no Vault token, and whether they take source_ip.
var paths = map[string]bool{"claim": false, "report-leak": false, "rotate-self": true, "lookup-self": true}

// Vault answers requests that need no token. A vaultclient.Client is one.
type Vault interface {
	// Forward writes a JSON object to a path below the mount without a token, and returns Vault's
	// own answer. from is the address of the client, or empty.
	Forward(ctx context.Context, path string, object []byte, from string) (status int, answer []byte, err error)
}

// forwarder passes requests of customers on to Vault. It passes on neither a field of their header
// nor one of Vault's.
type forwarder struct {
	Config
	origin string
	limits *callerlimit.Limits
}

func newForwarder(c Config) *forwarder {
	return &forwarder{Config: c, origin: c.Public.Scheme + "://" + c.Public.Host, limits: callerlimit.New(perSecond, atOnce)}
}

// serve adds the paths to mux. They are the same for every mount.
func (f *forwarder) serve(mux *http.ServeMux) {
	for path, located := range paths {
		for _, method := range []string{http.MethodPost, http.MethodPut} {
			mux.HandleFunc(method+" "+f.Public.Path+"v1/apikeys/"+path, func(w http.ResponseWriter, r *http.Request) { f.forward(w, r, path, located) })
		}
	}
}

// forward passes a request on. If located is set, it adds the address of the client as source_ip.
func (f *forwarder) forward(w http.ResponseWriter, r *http.Request, path string, located bool) {
	for _, origin := range r.Header["Origin"] {
		if origin != f.origin {
			refuse(w, http.StatusForbidden, "web pages can send requests only from "+f.Public.String())
			return
		}
	}
	from, client := "", f.Address(r)
	if client.IsValid() {
		from = client.String()
	}
	if !f.limits.Spend(callerlimit.At(client), time.Now()) {
		refuse(w, http.StatusTooManyRequests, "too many requests came from this address: try again later")
		return
	}
	var object map[string]json.RawMessage
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil || json.Unmarshal(body, &object) != nil || object == nil {
		refuse(w, http.StatusBadRequest, "the body must be a JSON object of at most 64 KiB")
		return
	}
	if located {
		object["source_ip"], _ = json.Marshal(cmp.Or(from, "::")) // which is no address that a key can be bound to
	}
	if body, err = json.Marshal(object); err != nil {
		refuse(w, http.StatusBadRequest, "the body must be a JSON object")
		return
	}
	status, answer, err := f.Vault.Forward(r.Context(), path, body, from)
	if err != nil {
		f.Log.Warn("the request of a customer failed", "path", path, "error", err)
		refuse(w, http.StatusServiceUnavailable, "the server is unavailable: try again in a minute")
		return
	}
	f.logHandover(path, status, answer)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(answer) // whoever asked is gone
}

// logHandover logs that a key was handed over.
func (f *forwarder) logHandover(path string, status int, answer []byte) {
	var made struct {
		Data struct {
			KeyID   string `json:"key_id"`
			Name    string `json:"name"`
			Version int    `json:"version"`
		} `json:"data"`
	}
	if status != http.StatusOK || path != "claim" && path != "rotate-self" || json.Unmarshal(answer, &made) != nil {
		return
	}
	f.Log.Info("a key was handed over", "path", path, "key_id", made.Data.KeyID, "name", made.Data.Name, "version", made.Data.Version)
}

// refuse answers in the form of Vault's errors.
func refuse(w http.ResponseWriter, status int, text string) {
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "60")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string][]string{"errors": {text}})
}
