// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// TestKeysThatAreNoneAreNotImported checks that a text is refused which stands in the place of a key,
// and that the fault says what it is.
func TestKeysThatAreNoneAreNotImported(t *testing.T) {
	t.Parallel()
	for cell, want := range map[string]string{
		"1.23457E+19": "was turned into a number", "#NAME?": "is an error of a spreadsheet", "sk_live_****************abcd": "is not complete", "sk_live_abcdefgh...xyz": "is not complete",
		"n/a": "has 3 characters and must have 16 to 512", "to be sent by mail soon": "has a space in it", key + "ü": "is not ASCII", key: "", "'" + key + "'": "",
		"$2b$12$c2FsdHNhbHRzYWx0...aGFzaGhhc2hoYXNo": "is a hash", "$argon2id$v=19$m=65536": "is a hash", "$pbkdf2-sha256$29000$c2FsdA$aGFzaA": "is a hash",
		"$6$saltsalt$aGFzaGhhc2g": "is a hash", "'{SSHA}aGFzaGhhc2hzYWx0'": "is a hash", "{bcrypt}$2a$10$aGFzaA": "is a hash", "pbkdf2_sha256$260000$c2FsdA$aGFzaA": "is a hash",
		"sha512$$0123456789abcdef": "is a hash", "scrypt:32768:8:1$c2FsdA$aGFzaA": "is a hash",
		"##########################": "was too narrow", "########": "was too narrow", "0000000000000000": "", "$ecret-0123456789$": "", "{customer}-0123456789": "", "sha-0123456789-abc": "",
		"${GLOBEX_API_KEY}": "is a placeholder", "${{ env \"DECK_GLOBEX_KEY\" }}": "is a placeholder", "{{ .Values.globex.key }}": "is a placeholder", "<api-key-of-globex>": "is a placeholder",
		"%GLOBEX_API_KEY%": "is a placeholder", "$GLOBEX_API_KEY_LIVE": "the name of a variable", "GLOBEX_API_KEY_LIVE": "the name of a variable", "your-api-key-here": "is a placeholder",
		"process.env.GLOBEX_KEY": "the name of a variable", "__GLOBEX_API_KEY__": "is a placeholder",
		"{vault://env/globex-key}": "a reference to another place", "op://prod/globex/credential": "a reference", "vault:secret/data/globex#key": "a reference", "secret/data/globex#api_key": "a reference",
		"arn:aws:secretsmanager:eu-west-1:123456789012:secret:globex": "a reference", "@Microsoft.KeyVault(SecretUri=x)": "a reference", "https://keys.example/globex": "is an address", "/run/secrets/globex": "a reference",
		"ENC[AES256_GCM,data:q83vEjRWeJCrze8=,iv:3q2=,tag:yv6=,type:str]": "is encrypted", "vault:v1:8SDd3WHDOjf7mq69CyCqYjBXAiQQAVZR": "is encrypted", "ENC(G6N718UuyPE5bHyWKyuLQSm02auQPUtm)": "is encrypted",
		"{cipher}FKSAJDFGYOS8F7GLHAKERGFHLSAJ": "is encrypted", "$ANSIBLE_VAULT;1.1;AES256\n3862": "is encrypted", "U2FsdGVkX1+vupppZksvRf5pq5g5XjFRIipRkwB0K1Y=": "is encrypted",
		"integrations@mega.example": "is an e-mail address", "xxxxxxxxxxxxxxxxabcd": "is not complete", "[REDACTED]": "is not complete", "REDACTED": "is not complete", "2026-12-31T00:00:00Z": "is a date", "{\"iv\":\"abcdefghijk\"}": "is an object in JSON",
		"$GLOBEX_API_KEY_2": "the name of a variable", "$globexKey_production": "the name of a variable", "GLOBEX2_API_KEY": "the name of a variable", "env.GLOBEX_API_KEY": "the name of a variable",
		"ENV['GLOBEX_API_KEY']": "the name of a variable", "os.getenv('ACME_KEY')": "the name of a variable", "config.partners.globexKey": "the name of a variable",
		"$env:GLOBEX_API_KEY": "the name of a variable", "$_ENV['GLOBEX_KEY']": "the name of a variable", "getenv(GLOBEX_KEY)": "the name of a variable", "%env(GLOBEX_API_KEY)%": "the name of a variable",
		"/partners/hooli/api-key": "a reference", "secret/data/partners/globex": "a reference", "kv/partners/globex/api-key": "a reference", "prod/4711/apiKey2": "a reference", "./keys/globex.txt": "a reference",
		"XXXX-XXXX-XXXX-1a2b": "is not complete", "sk_live_xxxx4f2a8c": "is not complete", "sk_live_##########4f2a": "is not complete", "4f2a8c91-key-xxxx": "is not complete",
		"sha256:" + digest: "is a hash", "sha256-" + digest: "is a hash", "MD5:5f4dcc3b5aa765d61d8327deb882cf99": "is a hash",
		"encrypted:8SDd3WHDOjf7mq69CyCqYg==": "is encrypted", "AES:8SDd3WHDOjf7mq69CyCqYg==": "is encrypted", "aes-256-gcm:8SDd3WHDOjf7mq69CyCqYg==": "is encrypted",
		"YOUR_API_KEY_HERE_123": "is a placeholder", "REPLACE_WITH_KEY_1": "is a placeholder", "your-api-key-1234": "is a placeholder", "changeme1234567890": "is a placeholder", "yourApiKey123456": "is a placeholder",
		"exchange-api-key-01": "", "acme_api_key_2019": "", "KEY_00000000001234": "", "acme:kQ3vN8tYw2LxR5mZp0": "", "live/kQ3vN8tYw2LxR5mZp0": "",
		"d14a7e90-3c58-4f26-9be1-08c7f2a65d3b": "", "p@ssw0rd-Of.Acme{17}": "", "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhY21lIn0.c2lnbmF0dXJl": "", "aGVsbG8vd29ybGQ+Zm9v/YmFyYmF6cXV4MTIzNDU2Nw==": "",
		"MEGA-2026-enterprise-17": "", "sk_live_4eC39HqLyjWDarjtT1zdp7dc": "", "1234567890123456": "", "xxhdpixqKQ3vN8tYw2LxR5": "",
	} {
		if got := NotKey(cell); !strings.Contains(got, want) || (want == "") != (got == "") {
			t.Errorf("%s: %q, want %q", cell, got, want)
		}
	}
	got := read(t, "key,name\nMüller,"+key+"123456\n", Options{})
	if len(got) != 1 || !strings.Contains(got[0], "the name looks like a key") || strings.Contains(got[0], key) {
		t.Errorf("columns that are mixed up: %s", got)
	}
	for cell, want := range map[string]string{"$2b$12$c2FsdHNhbHRzYWx0aGFzaA": "the key is a hash", "op://prod/globex/credential": "a reference to another place"} {
		got = read(t, "name,key\n7d444840-9dc0-11d1-b245-5ffdce74fad2,"+cell+"\n", Options{})
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s beside a name that may be a key: %s", cell, got)
		}
	}
}

// TestRandomKeysAreImported checks that no random key is taken for another text, whatever its form and
// its prefix are.
func TestRandomKeysAreImported(t *testing.T) {
	t.Parallel()
	random := rand.NewChaCha8([32]byte{})
	upper := func(encode func([]byte) string) func([]byte) string {
		return func(b []byte) string { return strings.ToUpper(encode(b)) }
	}
	base62 := func(b []byte) string { return new(big.Int).SetBytes(b).Text(62) }
	uuid := func(b []byte) string { return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16]) }
	forms := map[string]func([]byte) string{
		"hex": hex.EncodeToString, "HEX": upper(hex.EncodeToString), "base32": base32.StdEncoding.EncodeToString, "base62": base62,
		"base64": base64.StdEncoding.EncodeToString, "base64url": base64.RawURLEncoding.EncodeToString, "UUID": uuid, "UUID in capitals": upper(uuid),
	}
	for _, name := range slices.Sorted(maps.Keys(forms)) { // the same keys in each run
		for _, prefix := range []string{"", "sk_live_", "ACME_", "acme-", "acme.", "acme:", "your_", "/"} {
			for _, size := range []int{16, 20, 32} {
				for range 300 {
					b := make([]byte, size)
					_, _ = random.Read(b)
					if key := prefix + forms[name](b); NotKey(key) != "" {
						t.Errorf("%s: %s %s", name, key, NotKey(key))
					}
				}
			}
		}
	}
}

// TestAWeakKeyIsImported checks that a key which can be guessed is imported and marked, and that
// random keys are not marked.
func TestAWeakKeyIsImported(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]bool{
		"0000000000000000": true, "1234567890123456": true, "acme-api-key-2019": true, "passwordpassword1": true, "KEY-00000000001234": true,
		"d14a7e90-3c58-4f26-9be1-08c7f2a65d3b": false, "kQ3vN8tYw2LxR5mZp0HsBd7JfUc4EaGi": false, "5f4dcc3b5aa765d61d8327deb882cf99": false, "4711940023841975": false,
	} {
		_, rows := rowsOf(t, "name,key\nacme,"+key+"\n", Options{})
		for _, row := range rows {
			if row.Item["import_key"] != key || row.Weak != want {
				t.Errorf("%s: weak is %v, %s", key, row.Weak, row.Fault)
			}
		}
	}
}
