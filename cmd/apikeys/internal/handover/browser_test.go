// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// site is the page in front of an engine, with an API that accepts its keys.
type site struct {
	t        *testing.T
	operator *vaultclient.Client
	public   *url.URL
	places   atomic.Pointer[verifierhttp.Places]
	// scripts and claims count requests. lose is how many answers to claims are cut off.
	scripts, claims, lose atomic.Int32
	// held is locked while answers to claims have to wait.
	held sync.RWMutex
}

func newSite(t *testing.T) *site {
	t.Helper()
	engine, s := harness.StartEmbedded(t), &site{t: t}
	s.places.Store(&verifierhttp.Places{Bearer: true})
	customers, err := vaultclient.New(vaultclient.Config{Address: engine.Addr, Auth: vaultclient.Anonymous{}})
	must(t, err)
	s.operator, err = vaultclient.New(vaultclient.Config{Address: engine.Addr, Auth: vaultclient.Token(engine.RootToken)})
	must(t, err)
	server := httptest.NewUnstartedServer(nil)
	origin := "http://" + server.Listener.Addr().String()
	s.public, err = ParseURL(origin + "/keys")
	must(t, err)
	client, err := ParseClientURL("https://example.com/downloads/of/our/company/vault_apikeys-0.2.0-py3-none-any.whl")
	must(t, err)
	example, err := ParseExampleURL(origin + "/api?page[size]=1&all=$1")
	must(t, err)
	page := Handler(Config{
		Public: s.public, Client: client, Provider: "Example <Trading>", Contact: "api@example.com", Example: example,
		Places: func() verifierhttp.Places { return *s.places.Load() }, Vault: customers, Log: slog.New(slog.DiscardHandler),
		Address: func(*http.Request) netip.Addr { return netip.MustParseAddr("192.0.2.7") },
	})
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "api":
			key, _ := s.places.Load().FindIn(r)
			var verdict struct{ Code string }
			_ = s.operator.Write(r.Context(), "verify", map[string]any{"api_key": key}, &verdict)
			_, _ = fmt.Fprintf(w, "%s for %s", verdict.Code, r.URL.Query().Get("all")) //nolint:gosec // for the programs of this test alone
			return
		case "page.js":
			s.scripts.Add(1)
		case "claim":
			s.claims.Add(1)
			s.held.RLock()
			defer s.held.RUnlock()
			if s.lose.CompareAndSwap(1, 0) {
				page.ServeHTTP(httptest.NewRecorder(), r)
				w.Header().Set("Content-Length", "100") // and nothing follows
				return
			}
		}
		page.ServeHTTP(w, r)
	})
	server.Start()
	t.Cleanup(server.Close)
	s.write("roles/partner", map[string]any{"self_rotation": true, "overlap_period": "7d"})
	return s
}

func (s *site) write(route string, body map[string]any) map[string]any {
	s.t.Helper()
	answer := map[string]any{}
	must(s.t, s.operator.Write(s.t.Context(), route, body, &answer))
	return answer
}

// waitFor waits until an expression in the page has a text. It does not show the value, which may be a key.
func waitFor(t *testing.T, b *harness.Browser, expression, want string) {
	t.Helper()
	harness.Eventually(t, 20*time.Second, 20*time.Millisecond, func() error {
		if got := b.Run("return " + expression); !strings.Contains(got, want) {
			return fmt.Errorf("%s has %d characters, and not yet %q", expression, len(got), want)
		}
		return nil
	})
}

// TestACustomerReplacesAKeyInABrowser uses the page on a phone in dark mode, with nothing but the
// keyboard: to fetch a key by a link, to see until when it works, and to replace it.
func TestACustomerReplacesAKeyInABrowser(t *testing.T) {
	s := newSite(t)
	write, public := s.write, s.public
	first := write("keys/acme", map[string]any{"role": "partner"})["api_key"]
	code := write("handover/acme", nil)["code"]

	b := harness.StartBrowser(t)
	phone := harness.Screen{Width: 360, Height: 740, Dark: true}
	sees := func(expression, want string) {
		t.Helper()
		waitFor(t, b, expression, want)
		for _, screen := range []harness.Screen{{Width: 360, Height: 740}, {Width: 1280, Height: 900, Dark: true}, phone} {
			b.Resize(screen)
			if width := b.Run("return document.documentElement.scrollWidth"); width != fmt.Sprint(screen.Width) {
				t.Errorf("the page is %s pixels wide on a screen of %d", width, screen.Width)
			}
			if faint := b.Faint(); faint != "" {
				t.Errorf("on %+v text is hard to read: %s", screen, faint)
			}
		}
	}
	presses := func(selector string) {
		t.Helper()
		b.TabTo(selector, harness.KeyTab)
		b.Type(harness.KeyEnter)
	}
	b.Resize(phone)
	b.Open(fmt.Sprintf("%s#%s", public, code))
	presses("#show")
	sees(`document.getElementById("key").value`, fmt.Sprint(first))
	sees("document.activeElement.id", "key")

	b.TabTo("#mine", harness.KeyTab)
	b.Type(fmt.Sprint(first) + harness.KeyEnter)
	sees(`document.getElementById("until").textContent`, "This key works. No last day is set.")
	presses("#replace")
	sees(`document.getElementById("former").textContent`, "Your old key works until you use the new one, and 7 days more. A test counts as use.")
	second := b.Run(`return document.getElementById("key").value`)
	if verdict := write("verify", map[string]any{"api_key": second}); second == first || verdict["valid"] != true {
		t.Errorf("the new key is answered %v", verdict["code"])
	}
	write("promote/acme", nil) // as the next tick does
	b.TabTo("#mine", harness.KeyTab)
	b.Type(harness.KeyEnter)
	sees(`document.getElementById("until").textContent`, "There is a newer one: get it with the button.")
	b.TabTo("#mine", harness.KeyShift+harness.KeyTab)
	b.Run(`document.getElementById("mine").select()`)
	b.Type(second + harness.KeyEnter)
	sees(`document.getElementById("until").textContent`, "This key works.")
	presses("#replace")
	sees(`document.getElementById("problem").textContent`, "This key is new. You can replace it after")
	b.TabTo("#mine", harness.KeyShift+harness.KeyTab)
	b.Type("x" + harness.KeyEnter)
	sees(`document.getElementById("problem").textContent`, "It may be incomplete")

	planned := write("keys/beta", map[string]any{"role": "partner"})["api_key"]
	write("rotate/beta", map[string]any{"activation_delay": "1h"})
	b.Run(`document.getElementById("mine").select()`)
	b.Type(fmt.Sprint(planned) + harness.KeyEnter)
	sees(`document.getElementById("until").textContent`, "This key works.")
	presses("#replace")
	sees(`document.getElementById("problem").textContent`, "A new key is being prepared.")

	// Another site cannot put the page into a frame, to have its buttons pressed by mistake.
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = fmt.Fprintf(w, `<iframe src="%s"></iframe>`, public)
	}))
	t.Cleanup(other.Close)
	before := s.scripts.Load()
	b.Open(other.URL)
	if framed := s.scripts.Load() - before; framed != 0 {
		t.Error("another site shows the page in a frame")
	}
}
