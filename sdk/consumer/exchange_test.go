// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

// provider is an API that accepts each key and says of the first one that it ends, and the address
// at which keys are exchanged for the second one. That takes half a second.
type provider struct {
	asked []string
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	header, data := http.Header{}, "{}"
	if r.Header.Get("Authorization") == "Bearer "+at(1) {
		header.Set("X-Key-Ends", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
	}
	if r.Method == http.MethodPost {
		p.asked = append(p.asked, r.URL.String())
		time.Sleep(500 * time.Millisecond)
		data = fmt.Sprintf(`{"api_key":%q,"version":2,"superseded_by":2}`, at(2))
	}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(strings.NewReader(`{"data":` + data + `}`)), Request: r}, nil
}

func writeKept(t *testing.T, path string, fields map[string]any) {
	t.Helper()
	text, err := json.Marshal(fields)
	must(t, err)
	render(t, path, string(text))
}

// TestAProgramThatEndsAfterOneRequestHasTheNextKey: a job has no time to look for it later.
func TestAProgramThatEndsAfterOneRequestHasTheNextKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key.json")
	synctest.Test(t, func(t *testing.T) {
		writeKept(t, path, map[string]any{"api_key": at(1), "version": 1, "time": time.Now().Unix(), "address": "https://keys.test/acme/", "messages": []string{"m1"}})
		p := &provider{}
		claims := consumer.ClaimsFile(path)
		claims.Base = p
		api := newClient(t, newSource(t, consumer.Config{Origin: claims}), consumer.TransportConfig{Hosts: []string{"api.test"}, Base: p})
		api.Timeout = time.Minute
		_, err := get(t.Context(), api, "https://api.test/")
		must(t, err)
		var kept map[string]any
		text, _ := os.ReadFile(path)
		if err := json.Unmarshal(text, &kept); err != nil || kept["api_key"] != at(2) || kept["former"] != at(1) || fmt.Sprint(kept["messages"]) != "[m1]" {
			t.Errorf("the file has %s, %v", text, err)
		}
		if want := []string{"https://keys.test/acme/v1/apikeys/lookup-self", "https://keys.test/acme/v1/apikeys/rotate-self"}; !slices.Equal(p.asked, want) {
			t.Errorf("asked %q", p.asked)
		}
	})
}

// TestALinkMustBeSecure: nothing is sent to another address, and the error does not show the code.
func TestALinkMustBeSecure(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key.json")
	p := &provider{}
	for _, link := range []string{"http://keys.test/", "keys.test/", "ftp://127.0.0.1/", "https://me@keys.test/", "/"} {
		claims := consumer.ClaimsFile(path)
		claims.Base = p
		if _, err := claims.Redeem(t.Context(), link+"#claim_1"); err == nil || strings.Contains(err.Error(), "claim_1") || len(p.asked) > 0 {
			t.Errorf("%s: %v, asked %q", link, err, p.asked)
		}
	}
	writeKept(t, path, map[string]any{"api_key": at(1), "version": 1, "address": "http://keys.test/"})
	claims := consumer.ClaimsFile(path)
	claims.Base, claims.ReplaceEvery = p, time.Hour
	if _, err := claims.Fetch(t.Context()); err == nil || len(p.asked) > 0 {
		t.Errorf("an address in the file: %v, asked %q", err, p.asked)
	}
}

// TestWithoutALinkCodesBringTheNextKey: a file of an older release names no address.
func TestWithoutALinkCodesBringTheNextKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key.json")
	writeKept(t, path, map[string]any{"api_key": at(1), "key_id": "Exam9leKey1d", "version": 1})
	claims := consumer.ClaimsFile(path)
	if got, err := claims.Fetch(t.Context()); err != nil || got.Key.Reveal() != at(1) || got.Key.ID() != "Exam9leKey1d" {
		t.Errorf("%v, %v", got.Key, err)
	}
	claims.ReplaceEvery = time.Hour
	if _, err := claims.Fetch(t.Context()); err == nil || !strings.Contains(err.Error(), "redeem a link") {
		t.Errorf("with ReplaceEvery: %v", err)
	}
}
