// SPDX-License-Identifier: MPL-2.0

package token_test

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// wrappings are what can surround a value that is pasted, exported or read from a file. %s
// stands for the value.
var wrappings = []string{
	"%s\n", "%s\r\n", "  %s", "\t%s \n\n", `"%s"`, "'%s'", "`%s`", `"%s"` + "\n", ` "'%s'" `, `" %s "`,
	"“%s”", "„%s“", "‘%s’", "«%s»", "\ufeff%s", "\u200b%s\u200b", "\u00a0%s",
}

func TestUnwrapTakesAwayWhatIsNoPartOfAKey(t *testing.T) {
	for _, s := range []string{mustNew(t, token.Format{}), "legacy-0123456789abcdef", "a\"b'c", ""} {
		for _, w := range append(wrappings, "%s") {
			if got := token.Unwrap(strings.ReplaceAll(w, "%s", s)); got != s {
				t.Errorf("%q round %q leaves %q", w, s, got)
			}
		}
	}
	// A single quote, or two different ones, may be part of a key.
	for _, s := range []string{`"abc`, `abc'`, `"abc'`, `"`, "a b", "(abc)"} {
		if got := token.Unwrap(s); got != s {
			t.Errorf("Unwrap(%q) = %q", s, got)
		}
	}
}

func TestParseDigestReadsWhatPeopleHave(t *testing.T) {
	for i := range 100 {
		d := token.Sum(strings.Repeat("x", i))
		forms := []string{
			d.Hex(), strings.ToUpper(d.Hex()), "sha256:" + d.Hex(), "SHA256:" + d.Hex(), `\x` + d.Hex(), "0x" + d.Hex(), d.Hex() + "  -", d.Hex() + " *-\n",
			base64.StdEncoding.EncodeToString(d[:]), base64.URLEncoding.EncodeToString(d[:]), "sha256-" + base64.StdEncoding.EncodeToString(d[:]),
			base64.RawStdEncoding.EncodeToString(d[:]), base64.RawURLEncoding.EncodeToString(d[:]),
		}
		for _, form := range forms {
			for _, w := range append(wrappings, "%s") {
				text := strings.ReplaceAll(w, "%s", form)
				if got, err := token.ParseDigest(text); err != nil || !got.Equal(d) {
					t.Fatalf("%q is read as %s, %v; want %s", text, got.Hex(), err, d.Hex())
				}
			}
		}
	}
}

func TestParseDigestRefusesWhatIsNone(t *testing.T) {
	// The shortest token is as long as a digest in base64, and has only characters of its
	// alphabet.
	short := seal("a_EXAMPLEkey01_" + strings.Repeat("s", token.MinSecretLength))
	d := token.Sum(short)
	std, h := base64.StdEncoding.EncodeToString(d[:]), d.Hex()
	if len(short) != len(std)-1 {
		t.Fatalf("the shortest token has %d characters", len(short))
	}
	for name, text := range map[string]string{
		"a token": short, "a token in quotes": `"` + short + `"`, "two paddings": std + "=", "a line break inside": std[:20] + "\n" + std[20:], "a SHA-1": d.Hex()[:40],
		"both alphabets": "+" + strings.Repeat("A", 41) + "_", "a file's name": d.Hex() + "  key.txt", "two digests": d.Hex() + " " + d.Hex(), "bits too many": strings.Repeat("/", 43),
		"nothing": "", "a digit": "0", "too short": h[1:], "too long": h + "0", "no hex": h[1:] + "g", "filled with a space": h[1:] + " ",
		"filled with 0x": "0x" + h[2:], "no ASCII": strings.Repeat("é", 32),
	} {
		if d, err := token.ParseDigest(text); !errors.Is(err, token.ErrMalformedDigest) || !d.IsZero() {
			t.Errorf("%s is read, %v", name, err)
		}
	}
}
