// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// openUI opens apikeys ui in a browser, with a token of the policy viewer. shows waits until the elements of a
// selector contain a text.
func (m *mount) openUI(t *testing.T) (b *harness.Browser, page *harness.Program, token string, shows func(selector, want string)) {
	t.Helper()
	token = m.with(api.TokenCreateRequest{DisplayName: "support"}, policy(t, "viewer")).token
	page = harness.StartProgram(t, harness.ProgramOptions{
		Bin: harness.Apikeys(t), Args: []string{"ui", "-no-browser", "-mount=" + m.path}, Dir: harness.NewDir(t),
		Env: []string{"VAULT_ADDR=" + m.srv.Addr, "VAULT_TOKEN=" + token}, Ready: func() error { return nil },
	})
	link := ""
	eventually(t, 20*time.Second, func() error {
		if link = regexp.MustCompile(`http://127\.0\.0\.1:\d+/#link=\w+`).FindString(page.Log()); link == "" {
			return fmt.Errorf("there is no link yet: %s", page.Log())
		}
		return nil
	})
	b = harness.StartBrowser(t)
	b.Open(link)
	return b, page, token, func(selector, want string) {
		t.Helper()
		eventually(t, 20*time.Second, func() error {
			got := b.Run(`return [...document.querySelectorAll("` + selector + `")].map((e) => e.textContent).join("\n")`)
			if !strings.Contains(got, want) {
				return fmt.Errorf("%s shows %.500q, and not yet %q", selector, got, want)
			}
			return nil
		})
	}
}

// TestAViewerLooksAtThePage: support opens apikeys ui with the policy viewer in a real
// browser, finds a key in mid-rollover and gives its client another day, follows an
// incident, and is told when the token ends.
func TestAViewerLooksAtThePage(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h")
	old := m.key("acme", "partner", "custom_metadata", map[string]any{"contact": "<b>ops</b>@acme.example"})
	m.key("acme-test", "partner")
	m.accepts(old, "source", "eu-west")
	m.accepts(m.rotate("acme"), "source", "us-east")
	leaked := m.key("globex", "partner")
	m.write("incidents/leak", fields("tokens", leaked, "mode", "replace", "reason", "found in a public repository"))

	b, page, token, shows := m.openUI(t)
	shows(".findings", "never rotate automatically")
	shows(".week", "version 1 ends")
	shows(".about", "support")

	b.Click("#text")
	b.Type("ACME" + harness.KeyEnter)
	shows("tbody", "acme-test")
	b.Click("tbody a[href='#/keys/acme']")
	shows(".lane", "still accepted, until")
	shows("tbody", "eu-west")
	shows(".facts", "<b>ops</b>@acme.example")
	shows(".history", "Version 2 became the current one")

	// The command that the page shows works for an operator who copies it.
	command := b.Run(`return [...document.querySelectorAll("main code")].map((e) => e.textContent).find((text) => text.includes("extend/"))`)
	tools := t.TempDir()
	must(t, os.Symlink(harness.Binary(t), filepath.Join(tools, "vault")))
	shell := exec.Command("sh", "-c", command)
	shell.Env = []string{"PATH=" + tools, "HOME=" + tools, "VAULT_ADDR=" + m.srv.Addr, "VAULT_TOKEN=" + m.token}
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", command, err, out)
	}
	b.Click(".about .again")
	shows(".history", "Version 1 is accepted for longer")

	b.Click("nav a[href='#/incidents']")
	shows("tbody", "leak")
	b.Click("tbody a[href='#/incidents/leak']")
	shows(".checklist .passed", "Vault refuses the old keys")
	shows(".lead", "found in a public repository")

	must(t, m.srv.Client.Auth().Token().RevokeTree(token))
	b.Click(".about .again")
	shows("#notice", "Your token has ended")
	shows("#notice", "VAULT_TOKEN")
	page.Signal(t, syscall.SIGINT)
	if code := page.Wait(t, 20*time.Second); code != 0 || !strings.Contains(page.Log(), "The UI has stopped") {
		t.Errorf("Ctrl-C ends it with %d: %s", code, page.Log())
	}
	b.Click("#notice .again")
	shows("h1", "The command apikeys ui has ended")
}

// TestSupportFindsCustomersAmongMany uses the lists and the search with more keys than a page has.
func TestSupportFindsCustomersAmongMany(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("many", "overlap_period", "1h")
	m.role("partner", "overlap_period", "35m", "max_overlap_period", "35m")
	m.role("aging", "version_ttl", "72h")
	var items []any
	for i := range 210 {
		items = append(items, fields("name", fmt.Sprintf("shop-%03d", i), "role", "many", "import_key", legacyToken()))
	}
	m.write("import", fields("batch_input", items))
	m.write("roles/many/rotate", fields("overlap_period", "48h"))
	old := m.key("sakura", "partner", "custom_metadata", map[string]any{"original_name": "株式会社さくら", "customer_no": "104"})
	m.accepts(m.rotate("sakura"))
	m.key("staged", "aging")
	m.rotate("staged", "activation_delay", "24h")
	m.key("Off", "partner", "enabled", false)
	m.write("incidents/leak", fields("tokens", m.key("globex", "partner"), "mode", "decide"))
	gone := m.key("gone", "partner")
	m.must(http.MethodDelete, "keys/gone", nil)
	eventually(t, time.Minute, func() error {
		if job := m.read("roles/many/rotate"); job["finished_time"] == nil {
			return fmt.Errorf("the rotation is at %v", job)
		}
		return nil
	})
	for _, customer := range []string{"Alpha AG", "Beta AB", "Gamma SA"} { // each is refused with the version that it used
		name := "cut-" + customer[:4]
		used := m.key(name, "many", "custom_metadata", map[string]any{"original_name": customer})
		m.accepts(used)
		m.rotate(name, "overlap_period", 0)
		m.rejects("RETIRED", used)
	}
	b, _, _, shows := m.openUI(t)
	b.Resize(harness.Screen{Width: 1280, Height: 900})
	is := func(expression string) {
		t.Helper()
		becomes(t, 20*time.Second, expression, "true", func() string { return b.Run("return String(" + expression + ")") })
	}
	search := func(text string) {
		b.Run(`document.getElementById("text").value = ""`)
		b.Click("#text")
		b.Type(text + harness.KeyEnter)
	}
	for _, want := range []string{"more version ends", "株式会社さくら version 1 ends", "staged version 2 becomes the current one", "staged version 1 ends at the latest"} {
		shows(".week", want)
	}
	shows(".findings h3", "Refused with a version that a person has ended")
	shows(".findings summary", "Beta AB")
	is(`document.querySelectorAll(".findings li:has(details)").length === 1 && document.querySelectorAll(".findings details").length === 3`)
	b.Run(`document.querySelector(".skip").focus()`)
	b.Type(harness.KeyEnter)
	is(`document.activeElement.id === "main" && location.hash === "#/"`)

	b.Click("nav a[href='#/all']")
	shows(".total", "1 to 100 of 217")
	shows("tbody th a", "globex\nOff\nsakura\nshop-000")
	is(`document.querySelectorAll("td[data-label='Last used'] time").length === 4`)
	b.Click("a[rel=next]")
	shows("tbody tr:first-child", "shop-094")
	b.Click("a[href='#/keys/shop-180']")
	shows("h1", "shop-180")
	b.Run("history.back()")
	is(`document.activeElement.textContent === "shop-180" && scrollY > 0 && Math.abs(document.activeElement.getBoundingClientRect().top - 450) < 450`)
	b.Run(`document.getElementById("filter").elements.role.value = "partner"`)
	b.Click("#filter button")
	shows(".total", "1 to 3 of 3")
	b.Run(`document.getElementById("filter").elements.state.value = "disabled"`)
	b.Click("#filter button")
	shows(".total", "1 to 1 of 1")
	shows("tbody", "Off")

	search("104") // the number of one customer, and in the name of another
	shows("tbody th a", "sakura\nshop-104")
	b.Click("a[href='#/keys/sakura']")
	shows("h1", "株式会社さくら")
	is(`document.querySelector(".axis text[text-anchor]").getBBox().x >= 0`)
	search(old)
	shows(".card", "Its version 1 is accepted until")
	search(gone)
	shows(".card", "The key gone of the role partner was deleted at")
	search("globex")
	shows(".card h2", "Leaked")
	shows(".card code", "incident show")
}
