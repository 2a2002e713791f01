// SPDX-License-Identifier: MPL-2.0

package harness

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// Browser is a real Chromium, driven by the WebDriver protocol.
type Browser struct {
	t       testing.TB
	session string // its URL at the driver
}

const browserHint = "on Debian: apt-get install chromium chromium-driver"

// StartBrowser starts a browser with a profile of its own.
func StartBrowser(t testing.TB) *Browser {
	t.Helper()
	dir, addr := NewDir(t), FreeAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	chromium := Tool(t, "chromium", browserHint)
	StartProgram(t, ProgramOptions{
		Bin: Tool(t, "chromedriver", browserHint), Args: []string{"--port=" + port}, Dir: dir,
		Ready: func() error {
			resp, err := http.Get("http://" + addr + "/status")
			if err == nil {
				_ = resp.Body.Close()
			}
			return err
		},
	})
	args := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--disable-dev-shm-usage", "--user-data-dir=" + dir + "/profile",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	b := &Browser{t: t, session: "http://" + addr + "/session"}
	var made struct {
		SessionID string `json:"sessionId"`
	}
	b.call(http.MethodPost, "", map[string]any{"capabilities": map[string]any{"alwaysMatch": map[string]any{
		"goog:chromeOptions": map[string]any{"args": args, "binary": chromium},
	}}}, &made)
	b.session += "/" + made.SessionID
	t.Cleanup(func() { b.call(http.MethodDelete, "", nil, nil) })
	return b
}

func (b *Browser) call(method, path string, body, value any) {
	b.t.Helper()
	encoded, err := json.Marshal(body)
	if err != nil {
		b.t.Fatal(err)
	}
	if body == nil {
		encoded = nil
	}
	request, err := http.NewRequest(method, b.session+path, bytes.NewReader(encoded))
	if err != nil {
		b.t.Fatal(err)
	}
	resp, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		b.t.Fatalf("browser: %v", err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer := struct {
		Value any `json:"value"`
	}{value}
	var failure struct {
		Value struct{ Error, Message string }
	}
	if resp.StatusCode != http.StatusOK {
		_ = json.NewDecoder(resp.Body).Decode(&failure)
		b.t.Fatalf("browser: %s %s: %s: %s", method, path, failure.Value.Error, failure.Value.Message)
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		b.t.Fatalf("browser: %v", err)
	}
}

// Open goes to a URL and waits until the page has loaded.
func (b *Browser) Open(url string) {
	b.t.Helper()
	b.call(http.MethodPost, "/url", map[string]string{"url": url}, nil)
}

// Run runs a script in the page and returns what it returns, as text.
func (b *Browser) Run(script string) string {
	b.t.Helper()
	var value any
	b.call(http.MethodPost, "/execute/sync", map[string]any{"script": script, "args": []any{}}, &value)
	return fmt.Sprint(value)
}

// Click clicks on the element of a CSS selector, as a person does. It fails the test if
// the element cannot be seen.
func (b *Browser) Click(selector string) {
	b.t.Helper()
	element := map[string]string{}
	b.call(http.MethodPost, "/element", map[string]string{"using": "css selector", "value": selector}, &element)
	for _, id := range element {
		b.call(http.MethodPost, "/element/"+id+"/click", map[string]any{}, nil)
	}
}

// Screen is the size and the colour scheme with which a page is shown.
type Screen struct {
	Width, Height int
	Dark          bool
}

// Resize changes the screen, as if the page were opened on another device.
func (b *Browser) Resize(s Screen) {
	b.t.Helper()
	scheme := "light"
	if s.Dark {
		scheme = "dark"
	}
	b.develop("Emulation.setDeviceMetricsOverride", map[string]any{"width": s.Width, "height": s.Height, "deviceScaleFactor": 1, "mobile": false})
	b.develop("Emulation.setScrollbarsHidden", map[string]any{"hidden": true})
	b.develop("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{
		{"name": "prefers-color-scheme", "value": scheme}, {"name": "prefers-reduced-motion", "value": "reduce"},
	}})
}

// InZone gives the browser a time zone, such as Asia/Tokyo.
func (b *Browser) InZone(name string) {
	b.t.Helper()
	b.develop("Emulation.setTimezoneOverride", map[string]any{"timezoneId": name})
}

// develop runs a command of Chromium's DevTools protocol.
func (b *Browser) develop(command string, params map[string]any) {
	b.t.Helper()
	b.call(http.MethodPost, "/goog/cdp/execute", map[string]any{"cmd": command, "params": params}, nil)
}

// Keys without a character, for Type.
const (
	KeyTab   = "\ue004"
	KeyEnter = "\ue007"
	// KeyShift is held until the rest is typed.
	KeyShift = "\ue008"
)

// Type sends keys to the element that has the focus.
func (b *Browser) Type(keys string) {
	b.t.Helper()
	var actions, held []map[string]string
	for _, key := range keys {
		actions = append(actions, map[string]string{"type": "keyDown", "value": string(key)})
		up := map[string]string{"type": "keyUp", "value": string(key)}
		if string(key) == KeyShift {
			held = append(held, up)
		} else {
			actions = append(actions, up)
		}
	}
	actions = append(actions, held...)
	b.call(http.MethodPost, "/actions", map[string]any{"actions": []any{map[string]any{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}

// TabTo types keys, which are Tab or Shift and Tab, until the element with the focus matches a
// selector.
func (b *Browser) TabTo(selector, keys string) {
	b.t.Helper()
	for range 60 {
		b.Type(keys)
		if b.Run(`return document.activeElement.matches("`+selector+`")`) == "true" {
			return
		}
	}
	b.t.Fatalf("no way leads by keyboard to %s", selector)
}

// Faint returns the first texts of the page that are hard to read, or "".
func (b *Browser) Faint() string {
	b.t.Helper()
	return b.Run(contrast)
}

// contrast is a script that returns the first texts of the page whose contrast to their
// background is less than the 4.5 to 1 of WCAG AA.
const contrast = `
const parts = (colour) => colour.match(/[\d.]+/g).map(Number);
const light = (colour) => {
	const [r, g, b] = parts(colour).map((c) => (c / 255 <= 0.04045 ? c / 255 / 12.92 : ((c / 255 + 0.055) / 1.055) ** 2.4));
	return 0.2126 * r + 0.7152 * g + 0.0722 * b;
};
const behind = (e) => {
	const colour = e ? getComputedStyle(e).backgroundColor : "rgb(255, 255, 255)";
	return parts(colour)[3] === 0 ? behind(e.parentElement) : colour;
};
const faint = [];
for (const e of document.querySelectorAll("body *")) {
	const text = [...e.childNodes].filter((n) => n.nodeType === 3).map((n) => n.data.trim()).join("");
	if (!text || !e.checkVisibility() || e.matches("script, noscript")) continue;
	const style = getComputedStyle(e);
	const [a, b] = [light(e.matches("svg text") ? style.fill : style.color), light(behind(e))];
	const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
	if (ratio < 4.5) faint.push(text.slice(0, 30) + " " + ratio.toFixed(1));
}
return faint.slice(0, 5).join("; ");`

// Screenshot returns a PNG of what the screen shows.
func (b *Browser) Screenshot() []byte {
	b.t.Helper()
	var encoded string
	b.call(http.MethodGet, "/screenshot", nil, &encoded)
	png, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		b.t.Fatalf("browser: the screenshot: %v", err)
	}
	return png
}
