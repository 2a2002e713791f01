// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// weakImport is an imported key that could be guessed.
const weakImport = "summer2019summer2019"

func TestARedirectedWebhookNamesWhatPoliciesRestrict(t *testing.T) {
	t.Parallel()
	const deliver, private = "deliver=claim", "allow_private=true"
	for name, tt := range map[string]struct {
		was, change object
		lacks       []string
	}{
		"another path":      {nil, object{"url": "https://hook.invalid/b"}, []string{deliver, private}},
		"other keys":        {nil, object{"keys": "globex"}, []string{deliver, private}},
		"all keys":          {nil, object{"keys": nil}, []string{deliver, private}},
		"other roles":       {nil, object{"roles": "s"}, []string{deliver, private}},
		"other metadata":    {nil, object{"metadata": "a=b"}, []string{deliver, private}},
		"only deliver":      {nil, object{"keys": "globex", "deliver": "claim"}, []string{private}},
		"a public one":      {object{"allow_private": false}, object{"keys": "globex"}, []string{deliver}},
		"events with codes": {object{"events": "key.*"}, object{"events": "*"}, []string{deliver, private}},
		"codes that wait":   {nil, object{"url": "https://hook.invalid/b", "events": "key.*"}, []string{deliver, private}},
		"events elsewhere":  {object{"deliver": "event"}, object{"url": "https://other.invalid/a"}, []string{private}},

		"both named":      {nil, object{"keys": "globex", "deliver": "claim", "allow_private": true}, nil},
		"the same values": {nil, object{"url": "https://hook.invalid/a", "keys": "acme"}, nil},
		"routine":         {nil, object{"enabled": true, "events": "version.*", "secret": "whsec_" + strings.Repeat("QUJD", 8)}, nil},
		"no codes":        {nil, object{"deliver": "event", "url": "https://hook.invalid:8443/b", "keys": "*"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.write("webhooks/w", join2(object{"url": "https://hook.invalid/a", "deliver": "claim", "allow_private": true, "keys": "acme", "enabled": false}, tt.was))
			if tt.lacks != nil {
				m.refused(badStatus, logical.PatchOperation, "webhooks/w", tt.change, "add "+strings.Join(tt.lacks, " and ")+" to")
				return
			}
			m.patch("webhooks/w", tt.change)
		})
	}
}

func TestARequestIDGivesItsKeyOnlyToItsCaller(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	ask := object{"request_id": "build-4711"}
	made := m.rotate("acme", ask)
	m = m.reopen()
	m.entity = "entity-2"
	if a := m.request(logical.UpdateOperation, "rotate/acme", ask); a.data[fieldAPIKey] != nil || a.data[fieldVersion] != 2.0 ||
		!strings.Contains(fmt.Sprint(a.warnings), "another caller") {
		t.Errorf("another caller gets %s", a)
	}
	m.entity, m.accessor = "entity-1", "after-another-login"
	wantEqual(t, "the key of the first caller", m.rotate("acme", ask), made)
}

// Neither the answer to a guess nor what it leaves of the limit may show whether it was right.
func TestTheLimitOfReportsConfirmsNoGuess(t *testing.T) {
	t.Parallel()
	statuses := func(guess string, before int) (all []int) {
		m := mountWithRole(t, nil)
		m.write("config", object{"report_leak": true, "leak_rate": 3})
		m.key("weak", object{fieldImportKey: weakImport})
		m.key("commas", object{fieldImportKey: weakImport + "," + weakImport})
		generated := m.key("acme", nil)
		for i := range 5 {
			presented := fmt.Sprint("another-wrong-guess-", i)
			if i == before {
				presented = guess
			}
			all = append(all, m.reportFrom("198.51.100.7", presented).status)
		}
		incidents := len(m.list("incidents/", nil))
		if a := m.reportFrom("198.51.100.7", generated); a.status != http.StatusTooManyRequests || len(m.list("incidents/", nil)) != incidents+1 {
			t.Errorf("above the limit, a generated key is answered %s, or opens no incident", a)
		}
		return all
	}
	for _, form := range []string{"%s", `"%s"`, "%s,%[1]s"} {
		for before := range 5 {
			right, wrong := statuses(fmt.Sprintf(form, weakImport), before), statuses(fmt.Sprintf(form, "winter2019winter2019"), before)
			if !slices.Equal(right, wrong) || right[4] != http.StatusTooManyRequests {
				t.Errorf("%s after %d others: the statuses are %v for a right guess, and %v for a wrong one", form, before, right, wrong)
			}
		}
	}
}

func TestTheLimitOfHoldersConfirmsNoGuess(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"self_rotation": true})
	m.key("weak", object{fieldImportKey: weakImport})
	m.unknownKeys = newUnknownKeyLimiter(m.clock, 1, 1)
	for _, guess := range []string{weakImport, "winter2019winter2019"} {
		m.clock.Advance(time.Second)
		m.refused(badStatus, logical.UpdateOperation, "lookup-self", object{fieldAPIKey: guess})
		m.refused(http.StatusTooManyRequests, logical.UpdateOperation, "lookup-self", object{fieldAPIKey: guess})
	}
}

// Only a request that is otherwise complete reaches the checks of its values, so the key is added to such requests.
func TestNoErrorRepeatsAKeyFromAnotherField(t *testing.T) {
	t.Parallel()
	const imported = "5f4dcc3b5aa765d61d8327deb882cf99"
	generated, err := token.New(rand.Reader, token.Format{}, "0123456789ab")
	stopOn(t, err)
	cutOff := generated[:len(generated)-1]
	complete := []object{{}, {fieldRole: "r"}, {"mode": "decide"}, {"url": "https://hook.invalid/", fieldEnabled: false}}
	for _, path := range newMount(t).Paths {
		for name, field := range path.Fields {
			if field.Type != framework.TypeString && field.Type != framework.TypeCommaStringSlice {
				continue
			}
			m, leasedID := furnished(t)
			url := target(path.Pattern, leasedID)
			for _, op := range slices.Backward(slices.Sorted(maps.Keys(path.Operations))) { // deletions come late
				for _, value := range []string{imported, generated, cutOff, imported + "," + imported} {
					for _, rest := range complete {
						for _, url := range []string{url, strings.Replace(url, "acme", "new", 1)} {
							a := m.send(sent(op), url, join2(rest, object{name: value}))
							if said := fmt.Sprint(a.errText, a.warnings); strings.Contains(said, imported) || strings.Contains(said, cutOff) {
								t.Errorf("%s %s with a key in %s says %s", op, url, name, said)
							}
						}
					}
				}
			}
		}
	}
}

func TestAKeyInAReasonOrAReportIsMasked(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("config", object{"report_leak": true})
	key := m.key("acme", nil) // at the end, storage is searched for it
	m.report("198.51.100.7", object{"tokens": key, "source": key, "url": "https://example.com/?api_key=" + key})
	m.rotate("acme", object{fieldReason: "found " + key + " in a log"})
	wantMention(t, "the history", toJSON(m.read("history/acme")), m.keyID("acme")+"_**** in a log")
	m.refused(http.StatusNotFound, logical.UpdateOperation, "rotate/"+key, nil, "_****")
}

func TestAnImportedKeyCannotBeGuessedFromItsFingerprint(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("weak", object{fieldImportKey: weakImport, fieldImportPrevious: []any{weakImport + "-old"}})
	generated := m.rotate("weak", nil)
	seen := map[any]bool{}
	for _, v := range versions(t, m.read("keys/weak")) {
		seen[v["fingerprint"]] = len(text(t, v["fingerprint"])) == 12
	}
	if len(seen) != 3 || !seen[token.Sum(generated).Fingerprint()] || seen[token.Sum(weakImport).Fingerprint()] || seen[token.Sum(weakImport+"-old").Fingerprint()] {
		t.Errorf("the fingerprints are %v", seen)
	}
}

func TestIdentifyLimitsGuesses(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("weak", object{fieldImportKey: weakImport})
	generated := m.key("acme", nil)
	for i := range guessBurst {
		m.write("identify", object{fieldAPIKey: weakImport}) // a right one costs nothing
		guess := fmt.Sprint("another-wrong-guess-", i)
		if i%2 == 0 {
			m.write("identify", object{fieldAPIKey: guess})
		} else {
			m.refused(http.StatusNotFound, logical.UpdateOperation, "identify", object{fieldSHA256: token.Sum(guess).Hex()})
		}
	}
	m.refused(http.StatusTooManyRequests, logical.UpdateOperation, "identify", object{fieldAPIKey: weakImport})
	m.refused(http.StatusTooManyRequests, logical.UpdateOperation, "identify", object{fieldSHA256: token.Sum(weakImport).Hex()})
	m.write("identify", object{fieldAPIKey: generated})
	m.write("identify", object{fieldName: "weak"})
	m.wantCodes("VALID", weakImport)
	m.clock.Advance(time.Second)
	m.write("identify", object{fieldAPIKey: weakImport})
}
