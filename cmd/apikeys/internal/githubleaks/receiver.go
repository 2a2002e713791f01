// SPDX-License-Identifier: MPL-2.0

// Package githubleaks receives the messages in which GitHub's secret scanning reports
// leaked API keys to a partner. It passes the keys on to the engine, which acts as their
// roles say, and answers which of them were real.
//
// Everybody can reach its address, so it acts only on messages that are signed with one of
// GitHub's [Keys]. A message that comes twice does no harm: the engine only counts it.
//
// It looks tokens up as a verifier does, which does not count as a use, and reports only
// those of real keys. No log, error or metric has a token.
package githubleaks

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

const (
	// maxBody bounds a message, in bytes. One token takes about 250.
	maxBody = 4 << 20
	// maxUnverified bounds the bytes of all messages together that are in memory before
	// their signatures are checked.
	maxUnverified = 64 << 20
	// Patience is how long the answer to a message may wait for Vault. GitHub gives up
	// after 30 seconds.
	Patience = 25 * time.Second
)

// Header fields with the signature of a message.
const (
	fieldIdentifier = "Github-Public-Key-Identifier"
	fieldSignature  = "Github-Public-Key-Signature"
)

// Records looks up the records of keys, as verifier.OnVault does.
type Records interface {
	Lookup(ctx context.Context, r verifier.LookupRequest) (verifier.LookupAnswer, error)
}

// Vault accepts reports of leaks. A vaultclient.Client is one, and needs no token for that.
type Vault interface {
	Write(ctx context.Context, path string, body, out any) error
}

// Mount is one mount of the engine.
type Mount struct {
	Records Records
	Reports Vault
}

// Config has what a receiver needs. All of it is required.
type Config struct {
	// Keys returns the public keys that are accepted now.
	Keys func() Keys
	// MountsOf returns the mounts that may have a key.
	MountsOf func(apiKey string) []*Mount
	Metrics  *Metrics
	Log      *slog.Logger
}

// Handler returns a handler that receives messages at any path.
func Handler(c Config) http.Handler {
	return &receiver{Config: c, complaints: rate.Sometimes{Interval: 10 * time.Second}}
}

type receiver struct {
	Config
	// unverified is the number of bytes in memory that belong to messages whose signature
	// was not checked yet.
	unverified atomic.Int64
	// complaints limits the lines about refused messages, so that strangers cannot fill the
	// log.
	complaints rate.Sometimes
}

// refusal says why a message is refused.
type refusal struct {
	status int
	result string
	text   string
}

func (r *refusal) Error() string { return r.text }

var (
	errUnsigned = &refusal{
		http.StatusUnauthorized, resultUnsigned, fieldIdentifier + " and " + fieldSignature + " are required, once each, with a signature that fits the body.",
	}
	errUnknownKey  = &refusal{http.StatusUnauthorized, resultUnknownKey, fieldIdentifier + " names an unknown public key."}
	errTooLarge    = &refusal{http.StatusRequestEntityTooLarge, resultMalformed, "A message must be at most 4 MiB."}
	errCutOff      = &refusal{http.StatusBadRequest, resultMalformed, "The message is not complete."}
	errMalformed   = &refusal{http.StatusBadRequest, resultMalformed, "A message must be a JSON array of objects with token, type and url, which are texts."}
	errUnavailable = &refusal{http.StatusServiceUnavailable, resultUnavailable, "The message cannot be accepted now. Send it again."}
)

func (h *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		answer(w, http.StatusMethodNotAllowed, "This endpoint accepts only POST requests from GitHub secret scanning.")
		return
	}
	labels, err := h.take(w, r)
	if refused := (*refusal)(nil); errors.As(err, &refused) {
		h.refuse(w, refused)
		return
	}
	h.Metrics.messages.WithLabelValues(resultTaken).Inc()
	for _, l := range labels {
		h.Metrics.tokens.WithLabelValues(l.Label).Inc()
	}
	_ = json.NewEncoder(w).Encode(labels) // whoever asked is gone
}

func (h *receiver) refuse(w http.ResponseWriter, refused *refusal) {
	h.Metrics.messages.WithLabelValues(refused.result).Inc()
	if refused == errUnavailable {
		w.Header().Set("Retry-After", "60")
	}
	h.complaints.Do(func() {
		h.Log.Warn("a message about leaked keys was refused; further ones may not be logged",
			"result", refused.result, "status", refused.status, "answer", refused.text)
	})
	answer(w, refused.status, refused.text)
}

func answer(w http.ResponseWriter, status int, text string) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": text}) // whoever asked is gone
}

// take reads a message and handles it. Its error is always a refusal.
func (h *receiver) take(w http.ResponseWriter, r *http.Request) ([]label, error) {
	body, err := h.read(w, r)
	if err != nil {
		return nil, err
	}
	var matches []match
	if err := json.Unmarshal(body, &matches); err != nil || matches == nil {
		return nil, errMalformed
	}
	// Leaked keys must be ended even if GitHub does not wait for the answer any more.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), Patience)
	defer cancel()
	labels, err := h.report(ctx, matches)
	if err != nil {
		h.Log.Error("leaked keys could not be reported to Vault; GitHub is asked to send its message again", "tokens", len(matches), "error", err)
		return nil, errUnavailable
	}
	return labels, nil
}

// read returns the body of a message that GitHub has signed.
func (h *receiver) read(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	identifiers, signatures := r.Header[fieldIdentifier], r.Header[fieldSignature]
	if len(identifiers) != 1 || len(signatures) != 1 {
		return nil, errUnsigned
	}
	key := h.Keys()[identifiers[0]]
	if key == nil {
		return nil, errUnknownKey
	}
	if r.ContentLength > maxBody {
		return nil, errTooLarge
	}
	counted := &countedReader{Reader: http.MaxBytesReader(w, r.Body, maxBody), all: &h.unverified}
	defer counted.forget()
	body, err := io.ReadAll(counted)
	tooLarge := (*http.MaxBytesError)(nil)
	switch {
	case errors.Is(err, errUnavailable):
		return nil, errUnavailable
	case errors.As(err, &tooLarge):
		return nil, errTooLarge
	case err != nil:
		return nil, errCutOff
	case !signs(key, signatures[0], body):
		return nil, errUnsigned
	}
	return body, nil
}

// countedReader reads a message. It returns errUnavailable if all messages together have
// too many bytes.
type countedReader struct {
	io.Reader
	all  *atomic.Int64
	read int64
}

func (c *countedReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.read += int64(n)
	if c.all.Add(int64(n)) > maxUnverified {
		return n, errUnavailable
	}
	return n, err
}

func (c *countedReader) forget() { c.all.Add(-c.read) }
