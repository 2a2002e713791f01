// SPDX-License-Identifier: MPL-2.0

package githubleaks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

const (
	// lookupItems bounds the ids or digests of one lookup. OpenBao accepts 1,000 texts in a
	// request.
	lookupItems = 500
	// reportTokens, reportURL and reportSource follow the engine's report-leak: the most
	// tokens in a report, the most bytes of its url, and the name of who reports.
	reportTokens = 100
	reportURL    = 512
	reportSource = "github"
	// maxPlaces bounds the urls of one message that are passed on, because each needs a
	// report of its own. parallel is how many reports are sent at the same time: the engine
	// takes a second for each, whatever is in it.
	maxPlaces = 500
	parallel  = 50
	// pause is the time between two attempts if Vault could not answer.
	pause = time.Second
)

// match is one finding of GitHub.
type match struct {
	Token string `json:"token"`
	Type  string `json:"type"`
	URL   string `json:"url"`
}

// The labels for a match.
const (
	truePositive  = "true_positive"
	falsePositive = "false_positive"
)

// label says whether a match was a real key. It identifies the token by its hash.
type label struct {
	Hash  string `json:"token_hash"`
	Type  string `json:"token_type"`
	Label string `json:"label"`
}

// versions has the state of each version that was found, by the digest of its token.
type versions map[token.Digest]record.State

// report reports the matches that are real keys, and returns a label for each match. A mount that cannot
// be reached does not keep the others from getting their reports.
func (h *receiver) report(ctx context.Context, matches []match) ([]label, error) {
	byMount := map[*Mount][]match{}
	for _, m := range matches {
		for _, mount := range h.MountsOf(m.Token) {
			byMount[mount] = append(byMount[mount], m)
		}
	}
	var group errgroup.Group
	var mu sync.Mutex
	found := versions{}
	for mount, own := range byMount {
		group.Go(func() error {
			some, err := mount.report(ctx, own)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(found, some)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	labels, keys := make([]label, len(matches)), 0
	for i, m := range matches {
		labels[i] = label{Hash: token.Sum(m.Token).Hex(), Type: m.Type, Label: falsePositive}
		if _, known := found[digestOf(m)]; known {
			labels[i].Label = truePositive
			keys++
		}
	}
	h.Log.Info("GitHub has sent leaked keys", "tokens", len(matches), "real", keys)
	return labels, nil
}

// report reports the matches that are keys of this mount, and returns their versions.
func (h *Mount) report(ctx context.Context, matches []match) (versions, error) {
	found, err := h.lookUp(ctx, matches)
	if err != nil {
		return nil, err
	}
	var group errgroup.Group
	group.SetLimit(parallel)
	for _, one := range reportsOf(matches, found) {
		group.Go(func() error {
			return insist(ctx, func() error { return h.Reports.Write(ctx, "report-leak", one, nil) })
		})
	}
	err = group.Wait()
	if status := (*vaultclient.StatusError)(nil); errors.As(err, &status) && status.Status == http.StatusNotFound {
		err = fmt.Errorf("%w: the mount accepts reports only with report_leak=true in its config", err)
	}
	return found, err
}

// digestOf returns the digest of the token, without white space and quotes round it.
func digestOf(m match) token.Digest { return token.Sum(token.Unwrap(m.Token)) }

// lookUp finds the versions that the matches belong to: by the key id in a token, or by its
// digest for keys that were made by another system.
func (h *Mount) lookUp(ctx context.Context, matches []match) (versions, error) {
	found := versions{}
	var ids []string
	for _, m := range matches {
		if parsed, err := token.Parse(token.Unwrap(m.Token)); err == nil {
			ids = append(ids, parsed.KeyID)
		}
	}
	slices.Sort(ids)
	for some := range slices.Chunk(slices.Compact(ids), lookupItems) {
		if err := h.ask(ctx, verifier.LookupRequest{KeyIDs: some}, found); err != nil {
			return nil, err
		}
	}
	asked := map[token.Digest]bool{}
	var digests []token.Digest
	for _, m := range matches {
		d := digestOf(m)
		if _, known := found[d]; !known && !asked[d] && token.ImportableForm(token.Unwrap(m.Token)) == nil {
			asked[d] = true
			digests = append(digests, d)
		}
	}
	for some := range slices.Chunk(digests, lookupItems) {
		if err := h.ask(ctx, verifier.LookupRequest{Digests: some}, found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// errPartly means that Vault has answered only a part of the questions.
var errPartly = errors.New("vault looks up only some of the tokens at the moment")

// ask looks up all of r, and adds the versions of the keys that it finds to found.
func (h *Mount) ask(ctx context.Context, r verifier.LookupRequest, found versions) error {
	return insist(ctx, func() error {
		answer, err := h.Records.Lookup(ctx, r)
		if err != nil {
			return err
		}
		answered := map[string]bool{}
		for _, missing := range answer.Missing {
			answered[missing] = true
		}
		for _, key := range answer.Records {
			answered[key.KeyID] = true
			for i := range key.Versions {
				v := &key.Versions[i]
				if !v.Digest.IsZero() {
					answered[v.Digest.Hex()] = true
					found[v.Digest] = v.State
				}
			}
		}
		r.KeyIDs = slices.DeleteFunc(slices.Clone(r.KeyIDs), func(id string) bool { return answered[id] })
		r.Digests = slices.DeleteFunc(slices.Clone(r.Digests), func(d token.Digest) bool { return answered[d.Hex()] })
		if len(r.KeyIDs)+len(r.Digests) > 0 {
			return errPartly
		}
		return nil
	})
}

// leak is a report in the form that the engine accepts.
type leak struct {
	Tokens []string `json:"tokens"`
	Source string   `json:"source"`
	URL    string   `json:"url,omitempty"`
}

// reportsOf makes one report for each place where keys were found. A token that was found
// at several places is in the first one's. Versions that are compromised already need no
// report.
func reportsOf(matches []match, found versions) []leak {
	var places []string
	at, seen := map[string][]string{}, map[token.Digest]bool{}
	for _, m := range matches {
		d := digestOf(m)
		state, known := found[d]
		if !known || seen[d] || state == record.StateCompromised {
			continue
		}
		seen[d] = true
		place := placeOf(m.URL)
		if at[place] == nil && len(places) >= maxPlaces {
			place = ""
		}
		if at[place] == nil {
			places = append(places, place)
		}
		at[place] = append(at[place], token.Unwrap(m.Token))
	}
	var reports []leak
	for _, place := range places {
		for tokens := range slices.Chunk(at[place], reportTokens) {
			reports = append(reports, leak{Tokens: tokens, Source: reportSource, URL: place})
		}
	}
	return reports
}

// placeOf returns a url in the form that the engine accepts. If it is too long, the last
// segments are left out, so that the rest leads to the folder. It returns an empty text if
// text is not a url.
func placeOf(text string) string {
	if len(text) > reportURL {
		text = text[:strings.LastIndexByte(text[:reportURL+1], '/')+1]
	}
	at, err := url.Parse(text)
	if err != nil || at.Host == "" || at.Scheme != "https" && at.Scheme != "http" {
		return ""
	}
	return text
}

// insist calls do again, until ctx ends, if it fails because Vault cannot answer now.
func insist(ctx context.Context, do func() error) error {
	for {
		err := do()
		if !vaultclient.IsUnavailable(err) && !errors.Is(err, errPartly) {
			return err
		}
		if !loop.Sleep(ctx, pause) {
			return err
		}
	}
}
