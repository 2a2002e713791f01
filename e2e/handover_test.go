// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestACustomerFetchesTheKeyOnThePageOfTheLink: a customer without a Vault opens
// the link in a real browser, after a mail scanner has. Only the button uses it up.
func TestACustomerFetchesTheKeyOnThePageOfTheLink(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	addr := harness.FreeAddr(t)
	address := "http://" + addr + "/keys/"
	e := gatewayEdgeOn(t, m, func(config string) string {
		return config + "\nlistener \"handover\" {\n  address = \"" + addr + "\"\n  public_url = \"" + address + "\"\n  client_url = \"https://example.com/client.whl\"\n}\n"
	})
	m.key("acme", "partner")
	code, _ := m.write("handover/acme", fields("reason", "a link by mail"))["code"].(string)
	issued.add(code, aClaimCode)
	current := m.rotate("acme")
	link := address + "#" + code

	// A scanner that opens the link sees a page, and no key.
	for _, path := range []string{"", "page.js", "page.css"} {
		got, err := fetch(httpClient, http.MethodGet, address+path, "", nil)
		if err != nil || got.status != http.StatusOK || got.body == "" || !strings.Contains(got.fields.Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("GET %s: %d with %v, %v", address+path, got.status, got.fields, err)
		}
	}
	b := harness.StartBrowser(t)
	b.Open(link)
	if shown := b.Run(`return document.getElementById("key").value`); shown != "" {
		t.Fatal("the page shows the key before the button is pressed")
	}

	if page := b.Run(`return document.body.innerText`); !strings.Contains(page, `pip install "https://example.com/client.whl"`) {
		t.Error("the page does not say how to install the client")
	}

	b.Click("#show")
	shows := func(element, property, want string) {
		t.Helper()
		eventually(t, 20*time.Second, func() error {
			if got := b.Run(`return document.getElementById("` + element + `").` + property); !strings.Contains(got, want) {
				return errors.New("#" + element + " does not show what it should yet")
			}
			return nil
		})
	}
	shows("key", "value", current)
	shows("name", "textContent", "acme")
	if at := b.Run("return location.href"); at != address {
		t.Errorf("the address still has the code: %d characters", len(at))
	}

	// The link works only once, even for somebody else who reads the mail.
	b.Open(address)
	b.Open(link)
	b.Click("#show")
	shows("problem", "textContent", "This link has been used")
	if log := e.gateway.Log(); !strings.Contains(log, "a key was handed over") {
		t.Error("the gateway's log does not say that a key was handed over")
	}
}
