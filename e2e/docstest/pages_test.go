// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// installPage reloads the plugin, which disturbs pages that run at the same time.
const installPage = "docs/how-to/install-production.md"

// serverPages seal Vault, or take it back in time.
var serverPages = []string{"docs/playbooks/vault-is-down.md", "docs/playbooks/snapshot-restored.md"}

// guides are the tutorial, the how-tos and the playbooks, in the order in which the index of
// the documentation has them.
func guides(t *testing.T) []string {
	t.Helper()
	root := harness.Checkout(t)
	var pages []string
	for _, m := range regexp.MustCompile(`\]\(((?:tutorial|how-to|playbooks)/[a-z-]+\.md)\)`).FindAllStringSubmatch(harness.ReadFile(t, root, "docs/README.md"), -1) {
		pages = append(pages, "docs/"+m[1])
	}
	for _, dir := range []string{"docs/tutorial", "docs/how-to", "docs/playbooks"} {
		for _, page := range pagesIn(t, dir) {
			if !slices.Contains(pages, page) && runs(blocks(t, page)) != "" {
				t.Errorf("%s has commands, and is not in the index of docs/README.md", page)
			}
		}
	}
	return pages
}

func pagesIn(t *testing.T, dir string) []string {
	t.Helper()
	root := harness.Checkout(t)
	found, err := filepath.Glob(filepath.Join(root, dir, "*.md"))
	if err != nil || len(found) == 0 {
		t.Fatalf("no pages in %s: %v", dir, err)
	}
	for i, path := range found {
		found[i] = filepath.Join(dir, filepath.Base(path))
	}
	return found
}

// runs returns the text of the blocks that are run.
func runs(all []block) string {
	var content strings.Builder
	for _, b := range all {
		if b.marks.notRun == "" && (b.lang == "shell" || b.lang == "console") {
			content.WriteString(strings.Join(b.body, "\n") + "\n")
		}
	}
	return content.String()
}

// TestDocsCommandsRun runs each page that does not need another one, on a server of its
// own. The server for the installation does not have the engine yet.
func TestDocsCommandsRun(t *testing.T) {
	t.Parallel()
	pages := []string{"README.md", installPage}
	for _, dir := range []string{"docs/reference", "docs/explanation"} {
		pages = append(pages, pagesIn(t, dir)...)
	}
	for _, page := range pages {
		t.Run(pageName(page), func(t *testing.T) {
			t.Parallel()
			content := runs(blocks(t, page))
			if content == "" {
				follow(t, page, nil, "")
				return
			}
			at := newSite(t, harness.StartDev(t, harness.Options{}), content)
			if !strings.Contains(content, "vault plugin register") {
				register(t, at.srv)
			}
			if !strings.Contains(content, "vault secrets enable -path=apikeys") {
				at.srv.EnableEngine(t, "apikeys", harness.PluginName)
			}
			follow(t, page, at, at.checkout(t))
		})
	}
}

// TestDocsGuidesInOneGo follows the tutorial, all how-tos and playbooks as one reader does:
// one after the other, on one server, in one checkout. Then it follows each
// once more, from other checkouts and most of them at the same time: a page can be
// repeated, and disturbs nobody who follows another.
func TestDocsGuidesInOneGo(t *testing.T) {
	t.Parallel()
	pages := slices.DeleteFunc(guides(t), func(page string) bool { return slices.Contains(serverPages, page) })
	var content strings.Builder
	for _, page := range pages {
		content.WriteString(runs(blocks(t, page)))
	}
	at := newSite(t, newMount(t).Server, content.String()) // as after make dev
	dir := at.checkout(t)
	for _, page := range pages {
		t.Run("first/"+pageName(page), func(t *testing.T) { follow(t, page, at, dir) })
	}
	if t.Failed() {
		return
	}
	t.Run("again", func(t *testing.T) {
		for _, page := range pages {
			t.Run(pageName(page), func(t *testing.T) {
				if page != installPage {
					t.Parallel()
				}
				follow(t, page, at, at.checkout(t))
			})
		}
	})
}

// TestDocsPlaybooksForTheServer follows the playbooks that seal Vault or restore it.
func TestDocsPlaybooksForTheServer(t *testing.T) {
	t.Parallel()
	harness.Tool(t, "jq", "on Debian: apt-get install jq")
	at := newSite(t, harness.StartRaft(t, harness.Options{}), "")
	register(t, at.srv)
	at.srv.EnableEngine(t, "apikeys", harness.PluginName)
	at.typeUnsealKey(t)
	link(t, harness.Apikeys(t), filepath.Join(at.tools, "apikeys"))
	dir := at.checkout(t)
	link(t, at.srv.Audit(t).Path, filepath.Join(dir, "audit.log"))
	for _, page := range serverPages {
		t.Run(pageName(page), func(t *testing.T) { follow(t, page, at, dir) })
	}
}

func pageName(page string) string { return strings.TrimSuffix(filepath.Base(page), ".md") }

// follow runs the blocks of a page in a terminal of its own, in dir.
func follow(t *testing.T, page string, at *site, dir string) {
	t.Helper()
	ran, left := 0, 0
	var sh *shell
	all := blocks(t, page)
	first := slices.DeleteFunc(slices.Clone(all), func(b block) bool { return !b.marks.first })
	rest := slices.DeleteFunc(all, func(b block) bool { return b.marks.first })
	for _, b := range slices.Concat(first, rest) {
		switch {
		case b.marks.notRun != "":
			left++
			t.Logf("%s:%d: not run: %s", page, b.line, b.marks.notRun)
			continue
		case b.lang != "shell" && b.lang != "console":
			if b.lang == "bash" || b.lang == "sh" || b.lang == "" && strings.Contains(strings.Join(b.body, "\n"), "vault ") {
				t.Errorf("%s:%d: commands stand in shell or console blocks, or the test does not see them", page, b.line)
			}
			continue
		}
		if sh == nil {
			sh = newShell(t, at, dir)
		}
		if b.marks.as != "" {
			sh.become(at.token(t, strings.Fields(b.marks.as)...))
		}
		if b.marks.stop {
			sh.stop()
		}
		for _, c := range b.commands(t) {
			sh.check(c)
			ran++
		}
		sh.checkFiles(b)
		if t.Failed() {
			return
		}
	}
	t.Logf("%s: %d commands run, %d blocks not run", page, ran, left)
}

var madeInVault = regexp.MustCompile(`apikeys/((?:roles|keys|webhooks)/[A-Za-z0-9_.-]+)(?:[ "/]|$)`)

// TestDocsPagesHaveNamesOfTheirOwn checks that no two pages use the same role, key or
// webhook. Otherwise one page could change what somebody has made with another, perhaps
// in production.
func TestDocsPagesHaveNamesOfTheirOwn(t *testing.T) {
	t.Parallel()
	owner := map[string]string{}
	pages := append([]string{"README.md"}, guides(t)...)
	for _, page := range slices.Concat(pages, pagesIn(t, "docs/reference"), pagesIn(t, "docs/explanation")) {
		names := 0
		for line := range strings.SplitSeq(runs(blocks(t, page)), "\n") {
			for _, m := range madeInVault.FindAllStringSubmatch(line, -1) {
				names++
				if other, taken := owner[m[1]]; taken && other != page {
					t.Errorf("%s and %s both use %s", other, page, m[1])
				}
				owner[m[1]] = page
			}
		}
		t.Logf("%s names roles, keys and webhooks %d times", page, names)
	}
	if len(owner) < 20 {
		t.Errorf("only %d names were found in the pages: the test does not see them", len(owner))
	}
}

// commentBehind is a comment behind a command.
var commentBehind = regexp.MustCompile(`\S +# `)

// TestDocsCommandsCanBePastedIntoZsh refuses comments behind commands: unlike bash, zsh
// takes them for arguments where a person types.
func TestDocsCommandsCanBePastedIntoZsh(t *testing.T) {
	t.Parallel()
	seen := 0
	for _, page := range slices.Concat([]string{"README.md"}, guides(t), pagesIn(t, "docs/reference")) {
		for _, b := range blocks(t, page) {
			if b.lang != "shell" && b.lang != "console" {
				continue
			}
			for _, c := range b.commands(t) {
				seen++
				if text, _, _ := strings.Cut(c.text, "<<"); commentBehind.MatchString(text) {
					t.Errorf("%s has a comment behind a command: %s", c.at(), text)
				}
			}
		}
	}
	if seen < 200 {
		t.Errorf("only %d commands were found in the pages: the test does not see them", seen)
	}
}

// TestDocsShowNoKeys refuses a page with a token whose checksum is right: it
// could be a real one.
func TestDocsShowNoKeys(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(grep(t, "_", "*.md")) {
		if len(keysIn(line)) > 0 {
			t.Errorf("%s shows an API key with a right checksum", strings.Join(strings.SplitN(line, ":", 3)[:2], ":"))
		}
	}
}

// grep returns the lines that match in those files that git tracks or would add, as file:number:text.
func grep(t *testing.T, pattern, files string) string {
	t.Helper()
	out, err := exec.Command("git", "-C", harness.Checkout(t), "grep", "--untracked", "--no-color", "--text", "-n", pattern, "--", files).Output()
	must(t, err)
	return string(out)
}

// keysIn finds the API keys in a text, by their form and checksum.
func keysIn(text string) []string {
	return slices.DeleteFunc(strings.FieldsFunc(text, func(r rune) bool {
		return r != '_' && !('0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z')
	}), func(word string) bool {
		_, err := token.Parse(word)
		return err != nil
	})
}
