// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// TestACustomerFollowsALinkInABrowser has a customer in Tokyo who gets links by mail.
func TestACustomerFollowsALinkInABrowser(t *testing.T) {
	s := newSite(t)
	const odd = `imported-'"$HOME!\-0123456789`
	s.write("keys/odd", map[string]any{"role": "partner", "import_key": odd})
	old := s.write("keys/acme", map[string]any{"role": "partner"})["api_key"]
	rotated := s.write("rotate/acme", nil)
	key := fmt.Sprint(rotated["api_key"])
	b := harness.StartBrowser(t)
	b.InZone("Asia/Tokyo")
	b.Resize(harness.Screen{Width: 360, Height: 500})
	sees := func(id, want string) {
		t.Helper()
		waitFor(t, b, fmt.Sprintf("((e) => e?.checkVisibility() && (e.value || e.textContent))(document.getElementById(%q))", id), want)
	}
	// opens makes a link, and opens it as a mail program has changed it.
	opens := func(name, changed string) string {
		t.Helper()
		link := s.public.String() + strings.Replace(changed, "CODE", fmt.Sprint(s.write("handover/"+name, nil)["code"]), 1)
		b.Open("about:blank")
		b.Open(link)
		return link
	}

	for _, changed := range []string{"#CODE).", "#CODE%", "?utm_source=a#CODE?utm_medium=b", "%23CODE"} {
		opens("acme", changed)
		b.Click("#show")
		sees("key", key)
	}
	ends, _ := time.Parse(time.RFC3339, fmt.Sprint(rotated["overlap_ends"]))
	sees("former", ends.Format("Your old key works until 2 January 2006 at 15:04 UTC."))
	if hours := b.Run("return new Date().getTimezoneOffset() / 60"); hours != "-9" {
		t.Errorf("the browser is %s hours behind UTC, and not in Tokyo", hours)
	}
	opens("acme", "#claim_20812_cut")
	sees("problem", "This link is incomplete. Copy all of it from the message, or ask Example <Trading>")

	// Two clicks, a lost answer, the link once more, and Back.
	link := opens("acme", "#CODE")
	s.lose.Store(1)
	before := s.claims.Load()
	func() {
		s.held.Lock()
		defer s.held.Unlock()
		b.Click("#show")
		b.Click("#show")
	}()
	sees("problem", "Try again")
	if sent := s.claims.Load() - before; sent != 1 {
		t.Errorf("two clicks sent %d requests", sent)
	}
	b.Open("about:blank")
	b.Open(link)
	b.Click("#show")
	sees("key", key)
	b.Open(s.public.String() + "page.css")
	b.Run("history.back()")
	sees("contact", "Contact Example <Trading>")
	b.Run(`document.getElementById("fetch").hidden || document.getElementById("show").click()`) // unless the browser has kept the page
	sees("key", key)

	// Large text, no clipboard, and a problem far down the page.
	b.Run(`document.documentElement.style.fontSize = "200%"; navigator.clipboard.writeText = () => Promise.reject(new Error("denied"))`)
	waitFor(t, b, `((e) => e.scrollHeight <= e.clientHeight)(document.getElementById("key"))`, "true")
	b.Click("#copy")
	sees("problem", "copy it yourself")
	s.write("retire/acme", map[string]any{"force": true})
	b.Click("#mine")
	b.Type(fmt.Sprint(old) + harness.KeyEnter)
	sees("problem", "This key ended on ")
	waitFor(t, b, `((r) => r.top >= 0 && r.top < innerHeight)(document.getElementById("problem").getBoundingClientRect())`, "true")

	// A key with a maximum age does not wait for the first use of the new one.
	s.write("roles/aging", map[string]any{"self_rotation": true, "overlap_period": "7d", "version_ttl": "30d"})
	aging := fmt.Sprint(s.write("keys/aging", map[string]any{"role": "aging"})["api_key"])
	b.Run(`document.getElementById("mine").select()`)
	b.Type(aging + harness.KeyEnter)
	sees("until", "This key works until")
	b.Click("#replace")
	expires, _ := time.Parse(time.RFC3339, fmt.Sprint(s.write("lookup-self", map[string]any{"api_key": aging})["expire_time"]))
	sees("former", "and 7 days more, but not after "+expires.Format("2 January 2006 at 15:04 UTC."))

	// The requests of the page work, wherever the gateway reads keys, and whatever is in a key.
	programs := map[string][]string{
		"curl":       {harness.Tool(t, "sh", "it is part of each system"), "-c"},
		"python":     {harness.Tool(t, "python3", "on Debian: apt-get install python3"), "-c"},
		"javascript": {harness.Tool(t, "node", "on Debian: apt-get install nodejs"), "-e"},
	}
	harness.Tool(t, "curl", "on Debian: apt-get install curl")
	for name, all := range map[string][]verifierhttp.Places{
		"acme": {{Bearer: true}, {Schemes: []string{verifierhttp.SchemeBasic}}, {Schemes: []string{verifierhttp.SchemeNone}}},
		"odd":  {{Fields: []string{"X-Api-Key"}}, {Query: "key"}},
	} {
		for _, places := range all {
			s.places.Store(&places)
			opens(name, "#CODE")
			b.Click("#show")
			sees("curl", "curl")
			for id, program := range programs {
				out, err := exec.CommandContext(t.Context(), program[0], program[1], b.Run(`return document.getElementById("`+id+`").innerText`)).Output()
				if err != nil || !strings.Contains(string(out), "VALID for $1") {
					t.Errorf("%s with %+v: %v: %s", id, places, err, out)
				}
			}
		}
	}
}
