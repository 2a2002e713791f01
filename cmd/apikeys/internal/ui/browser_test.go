// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

var update = flag.Bool("update", false, "draw the pictures of the docs anew")

// images has the pictures of the docs, which are drawn by
//
//	go test ./cmd/apikeys/internal/ui -run ThePageInABrowser -update
const images = "../../../../docs/images"

// visitor is a browser that shows the page, and the terminal of the command that serves it.
type visitor struct {
	*harness.Browser
	t     *testing.T
	links chan string
	// enter writes to the terminal. A line asks for another link.
	enter io.Writer
}

// visit serves the page as the command does, and opens it in a browser.
func (w *world) visit(t *testing.T) *visitor {
	t.Helper()
	in, enter := io.Pipe()
	v := &visitor{t: t, links: make(chan string, 10), enter: enter}
	aLink := regexp.MustCompile(`http://\S+#link=\S+`)
	o := w.options()
	o.In, o.Say = in, func(format string, args ...any) {
		if link := aLink.FindString(fmt.Sprintf(format, args...)); link != "" {
			v.links <- link
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, o) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the page ends with %v", err)
		}
	})
	v.Browser = harness.StartBrowser(t)
	v.Resize(harness.Screen{Width: 1280, Height: 900})
	v.Open(<-v.links)
	return v
}

// sees waits until the value of a JavaScript expression contains a text.
func (v *visitor) sees(expression, want string) {
	v.t.Helper()
	harness.Eventually(v.t, 20*time.Second, 20*time.Millisecond, func() error {
		if got := v.Run("return " + expression); !strings.Contains(got, want) {
			return fmt.Errorf("%s is %.300q, and not yet %q", expression, got, want)
		}
		return nil
	})
}

// goes opens a page by its address, and waits for its title.
func (v *visitor) goes(address, title string) {
	v.t.Helper()
	v.Run(`location.hash = "` + address + `"`)
	v.sees("document.title", title)
}

// TestThePageInABrowser uses the page by keyboard, while Vault goes away, and on the
// screen of a phone.
func TestThePageInABrowser(t *testing.T) {
	t.Setenv("VAULT_MAX_RETRIES", "0")
	w := newWorld(t)
	v := w.visit(t)
	v.sees("document.title", "3 items need attention")
	if at := v.Run("return location.href"); strings.Contains(at, "link") {
		t.Errorf("the address still has the secret of the link: %d characters", len(at))
	}
	v.sees(`document.querySelector(".week").textContent`, "umbrella")
	v.picture("ui-today.png", 1000, 628)

	// By keyboard alone to the search, to a key, and to a command.
	v.TabTo("#text", harness.KeyShift+harness.KeyTab)
	v.Type("acm" + harness.KeyEnter)
	v.sees("document.title", "acme")
	v.sees("document.activeElement.tagName", "H1")
	v.sees(`String([...document.querySelectorAll(".lane")].map((l) => l.textContent.includes("retiring")))`, "false,true")
	v.sees(`String((() => {
		const box = (kind) => document.querySelector(".lanes rect." + kind).getBoundingClientRect();
		const [now, old] = [box("active"), box("overlap")];
		return Math.abs(now.left - old.left) < 2 && Math.abs(now.right - old.right) < 2 && now.width > 50;
	})())`, "true")
	v.picture("ui-key.png", 1000, 616)
	v.TabTo(".copy", harness.KeyTab)
	v.Type(harness.KeyEnter)
	v.sees("document.activeElement.textContent", "Copied")

	// While Vault does not answer, the page keeps its content and shows the problem above it.
	w.set(func() { w.away = true })
	v.Click(".about .again")
	v.sees(`document.getElementById("notice").textContent`, "Vault does not answer")
	v.sees(`document.querySelector("main h1").textContent`, "acme")
	w.set(func() { w.away = false })
	v.Click("#notice .again")
	v.sees(`String(document.getElementById("notice").childElementCount)`, "0")

	// A slow page shows urgent findings first, and keeps them if the rest fails.
	var webhooks any
	w.set(func() { webhooks, w.answers["list webhooks"], w.slow = w.answers["list webhooks"], 500, progressAfter })
	v.goes("#/", "needs attention now")
	v.sees(`document.getElementById("notice").textContent`, "Vault does not answer")
	v.sees(`document.querySelector("main .findings").textContent`, "globex")
	w.set(func() { w.answers["list webhooks"], w.slow = webhooks, 0 })
	v.Click("#notice .again")
	v.sees("document.title", "3 items need attention")

	// Each page fits the width of each screen, and has enough contrast.
	fits := func(address, title string) {
		t.Helper()
		v.goes(address, title)
		for _, screen := range []harness.Screen{{Width: 360, Height: 740}, {Width: 360, Height: 740, Dark: true}, {Width: 1280, Height: 900}, {Width: 1280, Height: 900, Dark: true}} {
			v.Resize(screen)
			if width := v.Run("return document.documentElement.scrollWidth"); width != fmt.Sprint(screen.Width) {
				t.Errorf("%s is %s pixels wide on a screen of %d", address, width, screen.Width)
			}
			if faint := v.Faint(); faint != "" {
				t.Errorf("%s on %+v has text that is hard to read: %s", address, screen, faint)
			}
		}
	}
	for _, page := range []struct{ address, title string }{
		{"#/", "3 items"}, {"#/all", "Keys"}, {"#/keys/acme", "acme"}, {"#/rollovers", "Rollovers"}, {"#/incidents", "Incidents"}, {"#/incidents/git-4711", "git-4711"}, {"#/keys/nobody", "There is no key"},
	} {
		fits(page.address, page.title)
	}
	few := maps.Clone(w.answers)
	w.set(w.crowd)
	fits("#/rollovers", "Rollovers")
	v.sees(`document.querySelector("main .card").textContent`, "50 of 250 rollovers are not on this page")
	w.set(func() { w.answers = few })

	// A reload forgets the session, and a line in the terminal makes another link.
	v.Run("location.reload()")
	v.sees("document.title + document.body.textContent", "Open this page by a link")
	_, err := io.WriteString(v.enter, "\n")
	must(t, err)
	link := <-v.links
	v.Open(link)
	v.sees("document.title", "3 items")
	v.Run("location.reload()")
	v.Open(link)
	v.sees("document.querySelector('h1')?.textContent", "This link does not work any more")
}

// TestWhatPeopleHaveTypedStaysText puts markup into all texts that people can type, except
// names.
func TestWhatPeopleHaveTypedStaysText(t *testing.T) {
	t.Setenv("VAULT_MAX_RETRIES", "0")
	w := newWorld(t)
	const markup = `"'><img src=x onerror="document.title='hit'"><script>document.title='hit'</script>{{.}}</template>`
	acme, _ := w.answers["keys/acme"].(object)
	acme["custom_metadata"] = object{"contact": markup, markup: "a name"}
	w.answers["history/acme"] = object{"transitions": []object{{"time": w.in(0), "type": "key.created", "actor": markup, "reason": markup}}}
	w.answers["incidents/git-4711"] = object{"id": "git-4711", "state": "waiting", "reason": markup, "checklist": []object{{"item": markup, "state": "passed", "evidence": markup}}}
	w.answers["usage/acme"] = object{"versions": object{"2": object{"sources": object{markup: object{"count": 1, "hours": object{}}}}}}
	v := w.visit(t)
	for address, title := range map[string]string{"#/keys/acme": "acme", "#/incidents/git-4711": "git-4711"} {
		v.goes(address, title)
		v.sees("document.querySelector('main').textContent", markup)
		if found := v.Run(`return document.querySelectorAll("main img, main script, main template").length`); found != "0" {
			t.Errorf("%s has %s elements that somebody has typed", address, found)
		}
	}
}

// picture checks that the docs have this picture. With -update, it draws the picture from
// what is on the screen.
func (v *visitor) picture(name string, width, height int) {
	v.t.Helper()
	path := filepath.Join(images, name)
	if *update {
		v.Run("document.activeElement.blur()")
		v.Resize(harness.Screen{Width: width, Height: height})
		small, err := shrink(v.Screenshot())
		must(v.t, err)
		v.Resize(harness.Screen{Width: 1280, Height: 900})
		must(v.t, os.MkdirAll(images, 0o750))
		must(v.t, os.WriteFile(path, small, 0o600))
	}
	if info, err := os.Stat(path); err != nil || info.Size() > 100<<10 {
		v.t.Errorf("the picture %s is missing, or larger than 100 KiB; -update draws it: %v", name, err)
	}
}

// shrink reduces the colours of a PNG to the 256 most frequent ones. Only some edges of
// letters have others.
func shrink(full []byte) ([]byte, error) {
	from, err := png.Decode(bytes.NewReader(full))
	if err != nil {
		return nil, err
	}
	box, counts := from.Bounds(), map[color.Color]int{}
	for y := box.Min.Y; y < box.Max.Y; y++ {
		for x := box.Min.X; x < box.Max.X; x++ {
			counts[from.At(x, y)]++
		}
	}
	var palette color.Palette
	for c := range counts {
		palette = append(palette, c)
	}
	slices.SortFunc(palette, func(a, b color.Color) int {
		return cmp.Or(counts[b]-counts[a], strings.Compare(fmt.Sprint(a), fmt.Sprint(b)))
	})
	palette = palette[:min(len(palette), 256)]
	small, near := image.NewPaletted(box, palette), map[color.Color]uint8{}
	for y := box.Min.Y; y < box.Max.Y; y++ {
		for x := box.Min.X; x < box.Max.X; x++ {
			c := from.At(x, y)
			index, known := near[c]
			if !known {
				index = uint8(palette.Index(c))
				near[c] = index
			}
			small.SetColorIndex(x, y, index)
		}
	}
	var out bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small)
	return out.Bytes(), err
}
