// SPDX-License-Identifier: MPL-2.0

package token_test

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

func TestFormatRules(t *testing.T) {
	for name, tc := range map[string]struct {
		format token.Format
		want   string // "" means valid
	}{
		"the zero format is valid":          {token.Format{}, ""},
		"shortest":                          {token.Format{Prefix: "k", SecretLength: 22}, ""},
		"longest":                           {token.Format{Prefix: "k" + strings.Repeat("_", 31), SecretLength: 128}, ""},
		"prefix too long":                   {token.Format{Prefix: strings.Repeat("k", 33)}, "prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got 33 characters"},
		"prefix upper case":                 {token.Format{Prefix: "Key"}, `prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got "Key"`},
		"prefix begins with digit":          {token.Format{Prefix: "1k"}, `prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got "1k"`},
		"prefix begins with _":              {token.Format{Prefix: "_"}, `prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got "_"`},
		"prefix with newline":               {token.Format{Prefix: "a\n"}, `prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got "a\n"`},
		"secret too short":                  {token.Format{SecretLength: 21}, "secret_length must be between 22 and 128, got 21"},
		"secret too long":                   {token.Format{SecretLength: 129}, "secret_length must be between 22 and 128, got 129"},
		"secret negative":                   {token.Format{SecretLength: -1}, "secret_length must be between 22 and 128, got -1"},
		"the first fault found is reported": {token.Format{Prefix: "-", SecretLength: 1}, `prefix must be a lower-case letter followed by at most 31 of a-z, 0-9 and _, got "-"`},
	} {
		t.Run(name, func(t *testing.T) {
			got := ""
			if err := tc.format.Validate(); err != nil {
				got = err.Error()
			}
			if got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
			s, err := token.New(rand.Reader, tc.format, "EXAMPLEkey01")
			if (err == nil) != (tc.want == "") || (err != nil && s != "") {
				t.Errorf("New does not validate the format: %v", err)
			}
		})
	}
}

func TestFormatErrorNeverShowsATokenGivenAsPrefix(t *testing.T) {
	s := mustNew(t, token.Format{Prefix: "k", SecretLength: 22})
	if err := (token.Format{Prefix: s}).Validate(); err == nil || strings.Contains(err.Error(), s) {
		t.Errorf("got %v", err)
	}
}

func TestNewRefusesAnInvalidKeyIDWithoutEchoingIt(t *testing.T) {
	for _, id := range []string{"", "short", "EXAMPLEkey0_", "EXAMPLEkey012", "EXAMPLEkey0\x00", "EXAMPLEkey0é"} {
		_, err := token.New(rand.Reader, token.Format{}, id)
		if err == nil || !strings.HasPrefix(err.Error(), "key_id must be 12 characters") || (id != "" && strings.Contains(err.Error(), id)) {
			t.Errorf("New(%q): %v", id, err)
		}
		if token.ValidID(id) {
			t.Errorf("ValidID(%q)", id)
		}
	}
}

func TestBytesFrom248AreRejected(t *testing.T) {
	// 248 to 255 would become 0 to 7 once more, and make these characters more likely.
	src := []byte{255, 248, 0, 250, 61, 62, 247, 251, 252, 253, 254, 249}
	src = append(src, bytes.Repeat([]byte{10}, 20)...)
	got, err := token.NewID(bytes.NewReader(src))
	if err != nil || got != "0z0zAAAAAAAA" {
		t.Errorf("got %q, %v, want 0z0zAAAAAAAA", got, err)
	}
}

func TestEveryCharacterIsEquallyLikely(t *testing.T) {
	// Each byte value once gives each of the 62 characters four times, and nothing else.
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	src := io.MultiReader(bytes.NewReader(all[:248]), bytes.NewReader(bytes.Repeat([]byte{0}, 4)))
	var b strings.Builder
	for range 248 / 12 {
		id, err := token.NewID(src)
		must(t, err)
		b.WriteString(id)
	}
	rest, err := token.NewID(src) // 8 more bytes below 248, then 4 zeros
	must(t, err)
	b.WriteString(rest[:8])
	for _, c := range alphabet {
		if n := strings.Count(b.String(), string(c)); n != 4 {
			t.Errorf("%c comes %d times, want 4", c, n)
		}
	}
}

func TestABrokenRandomSourceIsAnErrorAndNeverAToken(t *testing.T) {
	boom := errors.New("boom")
	for name, src := range map[string]io.Reader{
		"empty":       strings.NewReader(""),
		"short":       bytes.NewReader(make([]byte, 11)),
		"fails":       io.MultiReader(bytes.NewReader(make([]byte, 5)), iotest.ErrReader(boom)),
		"all 0xff":    ffReader{},
		"ends on 248": bytes.NewReader(append(make([]byte, 11), 248)),
	} {
		if id, err := token.NewID(src); err == nil || id != "" {
			t.Errorf("NewID, %s: %q, %v", name, id, err)
		}
		if s, err := token.New(src, token.Format{}, "EXAMPLEkey01"); err == nil || s != "" {
			t.Errorf("New, %s: %q, %v", name, s, err)
		}
	}
	if _, err := token.NewID(iotest.ErrReader(boom)); !errors.Is(err, boom) {
		t.Errorf("cause lost: %v", err)
	}
}

type ffReader struct{}

func (ffReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 0xff
	}
	return len(p), nil
}

func TestChecksumIsCRC32InBase62(t *testing.T) {
	// 0xCBF43926 is the published check value of CRC-32/ISO-HDLC for "123456789".
	if crc32.ChecksumIEEE([]byte("123456789")) != 0xCBF43926 {
		t.Fatal("the oracle is another CRC")
	}
	for body, want := range map[string]string{
		"":          "000000",
		"123456789": "3jZRME",
	} {
		if got := token.Checksum(body); got != want || got != naiveChecksum(body) {
			t.Errorf("Checksum(%q) = %s, want %s", body, got, want)
		}
	}
}

// naiveChecksum computes the checksum in another way than the package.
func naiveChecksum(body string) string {
	n, s := crc32.ChecksumIEEE([]byte(body)), ""
	for range 6 {
		s = string(alphabet[n%62]) + s
		n /= 62
	}
	return s
}

var naiveForm = regexp.MustCompile(`\A([a-z][a-z0-9_]{0,31})_([0-9A-Za-z]{12})_([0-9A-Za-z]{22,128})([0-9A-Za-z]{6})\z`)

// naiveParse parses a token by the definition of its form, as a regular expression.
func naiveParse(s string) (token.Parsed, bool) {
	m := naiveForm.FindStringSubmatch(s)
	if m == nil || naiveChecksum(s[:len(s)-6]) != m[4] {
		return token.Parsed{}, false
	}
	return token.Parsed{Prefix: m[1], KeyID: m[2]}, true
}

func checkParse(t rapid.TB, s string) {
	t.Helper()
	want, ok := naiveParse(s)
	got, err := token.Parse(s)
	if ok != (err == nil) || got != want || (err != nil && err != token.ErrMalformed) { //nolint:errorlint // identity is the rule here
		t.Errorf("Parse(%q) = %+v, %v; the definition says %+v, %v", s, got, err, want, ok)
	}
}

func drawFormat(t *rapid.T) token.Format {
	return token.Format{
		Prefix:       rapid.StringMatching(`([a-z][a-z0-9_]{0,31})?`).Draw(t, "prefix"),
		SecretLength: rapid.OneOf(rapid.Just(0), rapid.IntRange(22, 128)).Draw(t, "length"),
	}
}

// commonSyntax has what the regular expressions of all scanners support: no groups, and no assertions
// except \b.
var commonSyntax = regexp.MustCompile(`^[a-z0-9_]+_\[0-9A-Za-z\]\{[0-9]+\}_\[0-9A-Za-z\]\{[0-9]+\}\\b$`)

func TestWhatIsMadeParses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := drawFormat(t)
		// Zeros are always accepted, so the source does not run out.
		src := bytes.NewReader(append(rapid.SliceOfN(rapid.Byte(), 200, 200).Draw(t, "random"), make([]byte, 200)...))
		id, err := token.NewID(src)
		must(t, err)
		s, err := token.New(src, f, id)
		must(t, err)
		prefix := cmp.Or(f.Prefix, "key")
		if len(s) != len(prefix+"_"+id+"_")+cmp.Or(f.SecretLength, 32)+6 {
			t.Fatalf("%q is not of the format %+v", s, f)
		}
		p, err := token.Parse(s)
		if err != nil || p.Prefix != prefix || p.KeyID != id || !token.ValidID(p.KeyID) {
			t.Fatalf("%q: %+v, %v", s, p, err)
		}
		if token.ImportableForm(s) != nil {
			t.Fatal("a token of ours is not of an importable form")
		}
		scan := regexp.MustCompile(token.ScanPattern(f))
		if !commonSyntax.MatchString(scan.String()) {
			t.Fatalf("not every scanner understands %s", scan)
		}
		for _, text := range []string{s, "X-Api-Key: " + s + "\r\n", `{"k":"` + s + `"}`, "a=" + s + ",", s + "."} {
			if scan.FindString(text) != s {
				t.Fatalf("%s does not find the token in %q", scan, text)
			}
		}
		checkParse(t, s)
	})
}

func TestParseAgreesWithTheDefinition(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.StringMatching(`[a-z][a-z0-9_]{0,33}_[0-9A-Za-z]{11,13}_[0-9A-Za-z]{20,130}`).Draw(t, "body")
		s = seal(s)
		if rapid.Bool().Draw(t, "change") {
			i := rapid.IntRange(0, len(s)-1).Draw(t, "at")
			s = s[:i] + string(rapid.Byte().Draw(t, "byte")) + s[i+1:]
		}
		checkParse(t, s)
	})
}

func TestOneWrongCharacterIsAlwaysCaught(t *testing.T) {
	s := mustNew(t, token.Format{})
	for i := range len(s) {
		for c := range 256 {
			if byte(c) == s[i] {
				continue
			}
			if _, err := token.Parse(s[:i] + string([]byte{byte(c)}) + s[i+1:]); err == nil {
				t.Fatalf("accepted with byte %d changed to %d", i, c)
			}
		}
	}
}

func TestTwoNeighboursSwappedAreAlwaysCaught(t *testing.T) {
	s := mustNew(t, token.Format{})
	for i := range len(s) - 1 {
		if s[i] == s[i+1] {
			continue
		}
		if _, err := token.Parse(s[:i] + s[i+1:i+2] + s[i:i+1] + s[i+2:]); err == nil {
			t.Fatalf("accepted with %d and %d swapped", i, i+1)
		}
	}
}

func TestErrorsEchoNothing(t *testing.T) {
	s := mustNew(t, token.Format{})
	_, err := token.Parse(s + "x")
	_, err2 := token.ParseDigest(s)
	_, err3 := token.ParseDigest(strings.Repeat("0", 63) + "g")
	err4 := token.ImportableForm(s + " ")
	for _, err := range []error{err, err2, err3, err4} {
		if err == nil || strings.Contains(err.Error(), s[4:16]) || strings.Contains(err.Error(), "'g'") {
			t.Errorf("got %v", err)
		}
	}
}

func TestHotPathAllocatesNothing(t *testing.T) {
	s := mustNew(t, token.Format{Prefix: strings.Repeat("p", 32), SecretLength: 128})
	imported := strings.Repeat("x", 512)
	var d token.Digest
	for name, f := range map[string]func(){
		"Parse":             func() { _, _ = token.Parse(s) },
		"Parse, malformed":  func() { _, _ = token.Parse(s[1:]) },
		"Sum":               func() { d = token.Sum(s) },
		"Sum, imported":     func() { d = token.Sum(imported) },
		"Equal":             func() { _ = d.Equal(token.Digest{}) },
		"ImportableForm":    func() { _ = token.ImportableForm(imported) },
		"ImportableForm, x": func() { _ = token.ImportableForm("x") },
		"Unwrap":            func() { _ = token.Unwrap(s) },
		"ValidID":           func() { _ = token.ValidID("EXAMPLEkey01") },
	} {
		if n := testing.AllocsPerRun(50, f); n != 0 {
			t.Errorf("%s allocates %v times", name, n)
		}
	}
}

func TestDigestIsSHA256OfTheWholeString(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.StringN(0, 700, 1000).Draw(t, "s")
		want := sha256.Sum256([]byte(s))
		d := token.Sum(s)
		if d != want || d.Hex() != hex.EncodeToString(want[:]) || d.Fingerprint() != d.Hex()[:12] {
			t.Fatal("wrong digest")
		}
		back, err := token.ParseDigest(strings.ToUpper(d.Hex()))
		if err != nil || !back.Equal(d) {
			t.Fatalf("%v, %v", back, err)
		}
	})
}

func TestDigestsDifferingInOneBitAreNotEqual(t *testing.T) {
	d := token.Sum("x")
	for bit := range 256 {
		o := d
		o[bit/8] ^= 1 << (bit % 8)
		if d.Equal(o) {
			t.Fatalf("bit %d is ignored", bit)
		}
	}
	if d.IsZero() || !(token.Digest{}).IsZero() {
		t.Error("IsZero")
	}
}

func TestDigestInJSON(t *testing.T) {
	type entry struct {
		D    token.Digest  `json:"d"`
		None token.Digest  `json:"none,omitzero"`
		P    *token.Digest `json:"p"`
	}
	d := token.Sum("x")
	data, err := json.Marshal(entry{D: d})
	if err != nil || string(data) != `{"d":"`+d.Hex()+`","p":null}` {
		t.Fatalf("%s, %v", data, err)
	}
	var back entry
	if err := json.Unmarshal(data, &back); err != nil || back.D != d {
		t.Fatalf("%+v, %v", back, err)
	}
	if err := json.Unmarshal([]byte(`{"d":"00"}`), &back); !errors.Is(err, token.ErrMalformedDigest) || back.D != d {
		t.Errorf("a refused text changed the digest: %v", err)
	}
}

func TestADigestPrintsAsItsFingerprint(t *testing.T) {
	d := token.Sum("x")
	for _, verb := range []string{"%v", "%s", "%+v"} {
		if got := fmt.Sprintf(verb, d); got != d.Fingerprint() {
			t.Errorf("%s: %s", verb, got)
		}
	}
}

func TestImportableForm(t *testing.T) {
	for name, tc := range map[string]struct {
		s  string
		ok bool
	}{
		"16 characters":    {strings.Repeat("x", 16), true},
		"15 characters":    {strings.Repeat("x", 15), false},
		"512 characters":   {strings.Repeat("x", 512), true},
		"513 characters":   {strings.Repeat("x", 513), false},
		"every printable":  {printable(), true},
		"with a space":     {"abcdefgh ijklmnop", false},
		"with a tab":       {"abcdefgh\tijklmnop", false},
		"with a newline":   {"abcdefghijklmnop\n", false},
		"with a NUL":       {"abcdefghijklmnop\x00", false},
		"with a DEL":       {"abcdefghijklmnop\x7f", false},
		"with an accent":   {"abcdefghijklmnopé", false},
		"with high bytes":  {"abcdefghijklmnop\xff", false},
		"empty":            {"", false},
		"10000 characters": {strings.Repeat("x", 10000), false},
	} {
		err := token.ImportableForm(tc.s)
		if (err == nil) != tc.ok || (err != nil && !errors.Is(err, token.ErrUnimportable)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func printable() string {
	var b strings.Builder
	for c := byte('!'); c <= '~'; c++ {
		b.WriteByte(c)
	}
	return b.String()
}

func TestScanPatternMatchesTokensOfItsFormatOnly(t *testing.T) {
	f := token.Format{Prefix: "live"}
	scan := regexp.MustCompile(token.ScanPattern(f))
	if want := `live_[0-9A-Za-z]{12}_[0-9A-Za-z]{38}\b`; scan.String() != want {
		t.Errorf("got %s, want %s", scan, want)
	}
	// The pattern cannot tell these from a token after %3D or
	// . The checksum can.
	for name, s := range map[string]string{
		"another prefix": mustNew(t, token.Format{Prefix: "tm_live"}),
		"a longer word":  "x" + mustNew(t, token.Format{Prefix: "xlive"}),
	} {
		found := scan.FindString(s)
		if _, err := token.Parse(found); found == "" || !errors.Is(err, token.ErrMalformed) {
			t.Errorf("%s is taken for a token", name)
		}
	}
	for name, s := range map[string]string{
		"another word":      "alive_" + mustNew(t, token.Format{Prefix: "tm"}),
		"a longer secret":   mustNew(t, token.Format{Prefix: "live", SecretLength: 33}),
		"a shorter secret":  mustNew(t, token.Format{Prefix: "live", SecretLength: 31}),
		"a longer word yet": mustNew(t, f) + "_",
	} {
		if scan.MatchString(s) {
			t.Errorf("matches %s", name)
		}
	}
	if got := token.ScanPattern(token.Format{Prefix: "(((("}); got != "" {
		t.Errorf("an invalid format gives %q", got)
	}
}

// TestScanPatternFindsATokenWhereKeysLeak puts a token where scanners find leaked keys. The
// text before it may end with a letter or a digit.
func TestScanPatternFindsATokenWhereKeysLeak(t *testing.T) {
	for _, f := range []token.Format{{}, {Prefix: "tm_live"}, {Prefix: "a", SecretLength: 22}, {Prefix: "f0_", SecretLength: 128}} {
		s := mustNew(t, f)
		scan := regexp.MustCompile(token.ScanPattern(f))
		for _, text := range []string{
			s, "https://api.example.com/v1?key=" + s + "&page=2", "GET /v1?key%3D" + s + "%26page=2", "%22" + s + "%22", "%0A" + s + "%0a", "%253D" + s + "%2526",
			`{"key":"` + s + `"}`, `{"body":"{\"key\":\"` + s + `\"}"}`, `{"log":"key:\n` + s + `\nnext"}`, `{"log":"\t` + s + `\t"}`, `{"log":"\r\n` + s + `\r\n"}`,
			`{"log":"\u003d` + s + `\u0026"}`, `"\x1b[1m` + s + `\x1b[0m"`, `\033[31m` + s + `\033[0m`,
			"\x1b[32m" + s + "\x1b[0m", "\x1b[38;5;196m" + s + "\x1b[m", "\x1b[K" + s,
			"API_KEY=" + s + "\n", `export API_KEY='` + s + `'`, "api_key: " + s + " # old", "api_key: >-\n  " + s + "\n", "- " + s, "<key>" + s + "</key>", "&quot;" + s + "&quot;",
			"X-Api-Key: " + s + "\r\n", "`" + s + "`", "**" + s + "**", "_" + s + ".", "x" + s, s + "," + s, "user:" + s + "@api.example.com",
		} {
			if found := scan.FindString(text); found != s {
				t.Errorf("%s finds %q in %q", scan, found, text)
			}
		}
	}
}

func mustNew(t testing.TB, f token.Format) string {
	t.Helper()
	s, err := token.New(rand.Reader, f, "EXAMPLEkey01")
	must(t, err)
	return s
}

func FuzzParse(f *testing.F) {
	for _, v := range []string{"", "key_EXAMPLEkey01_", "__", seal("tm_live_EXAMPLEkey01_NotARealSecretNotARealSecret")} {
		f.Add(v)
	}
	f.Fuzz(func(t *testing.T, s string) {
		checkParse(t, s)
		checkParse(t, seal(s)) // with a valid checksum, so that mutations get past it
		_ = token.ImportableForm(s)
		if d, err := token.ParseDigest(s); err == nil && !writes(s, d) {
			t.Errorf("ParseDigest(%q) = %s", s, d.Hex())
		}
		if bare := token.Unwrap(s); !strings.Contains(s, bare) || token.Unwrap(bare) != bare || token.Unwrap("\t'"+bare+"'\n") != bare {
			t.Errorf("Unwrap(%q) = %q", s, bare)
		}
	})
}

// writes reports whether s holds d in a form that ParseDigest reads.
func writes(s string, d token.Digest) bool {
	return strings.Contains(strings.ToLower(s), d.Hex()) ||
		strings.Contains(s, base64.RawStdEncoding.EncodeToString(d[:])) || strings.Contains(s, base64.RawURLEncoding.EncodeToString(d[:]))
}

// must ends the test if there is an error.
func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
