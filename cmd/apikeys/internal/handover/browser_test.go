// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestACustomerReplacesAKeyInABrowser uses the page on a phone in dark mode, with nothing but the
// keyboard: to fetch a key by a link, to see until when it works, and to replace it.
func TestACustomerReplacesAKeyInABrowser(t *testing.T) {
	engine := harness.StartEmbedded(t)
	operator, err := vaultclient.New(vaultclient.Config{Address: engine.Addr, Auth: vaultclient.Token(engine.RootToken)})
	if err != nil {
		t.Fatal(err)
	}
	write := func(path string, body map[string]any) map[string]any {
		t.Helper()
		answer := map[string]any{}
		if err := operator.Write(t.Context(), path, body, &answer); err != nil {
			t.Fatal(err)
		}
		return answer
	}
	write("roles/partner", map[string]any{"self_rotation": true, "overlap_period": "7d"})
	first := write("keys/acme", map[string]any{"role": "partner"})["api_key"]
	code := write("handover/acme", nil)["code"]

	customers, err := vaultclient.New(vaultclient.Config{Address: engine.Addr, Auth: vaultclient.Anonymous{}})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(nil)
	public, err := ParseURL("http://" + server.Listener.Addr().String() + "/keys")
	if err != nil {
		t.Fatal(err)
	}
	client, err := ParseClientURL("https://example.com/downloads/of/our/company/vault_apikeys-0.2.0-py3-none-any.whl")
	if err != nil {
		t.Fatal(err)
	}
	page := Handler(Config{
		Public: public, Client: client, Vault: customers, Log: slog.New(slog.DiscardHandler),
		Address: func(*http.Request) netip.Addr { return netip.MustParseAddr("192.0.2.7") },
	})
	var scripts atomic.Int32
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".js") {
			scripts.Add(1)
		}
		page.ServeHTTP(w, r)
	})
	server.Start()
	t.Cleanup(server.Close)

	b := harness.StartBrowser(t)
	phone := harness.Screen{Width: 360, Height: 740, Dark: true}
	sees := func(expression, want string) {
		t.Helper()
		harness.Eventually(t, 20*time.Second, 20*time.Millisecond, func() error {
			if got := b.Run("return " + expression); !strings.Contains(got, want) {
				return fmt.Errorf("%s has %d characters, and not yet %q", expression, len(got), want)
			}
			return nil
		})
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
	before := scripts.Load()
	b.Open(other.URL)
	if framed := scripts.Load() - before; framed != 0 {
		t.Error("another site shows the page in a frame")
	}
}
