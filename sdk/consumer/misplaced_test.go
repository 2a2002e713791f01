// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestAKeyInThePlaceOfAnyArgumentIsToldNobody puts an API key where the name of a variable, a key,
// a file or a host belongs, and looks for it in errors, logs, names and URLs.
func TestAKeyInThePlaceOfAnyArgumentIsToldNobody(t *testing.T) {
	t.Chdir(t.TempDir())
	const own, imported = "shop_live_Exam9leKey1d_rp0xQ7bTz5nKc2VwYf8LdJ3hMs6GaE4uX1oTn2", "sk_live_4eC39HqLyjWDarjtT1zdp7dc"
	var log sharedLog
	for _, key := range []string{own, own + "x", imported} {
		f := &fakeEngine{status: http.StatusNotFound}
		vault := f.client(t, vaultclient.Token("t"))
		good := consumer.Config{Origin: consumer.Vault(vault, "acme")}
		made := map[string]any{}
		told := func(name string, value any, err error) { made[name] = []any{value, err} }
		for name, origin := range map[string]consumer.Origin{
			"Keys": consumer.Keys(key), "KeysFile": consumer.KeysFile(key), "File": consumer.File(key),
			"Keys, base64": consumer.Keys(key[:8] + "/" + key[8:len(key)-20] + "+/=" + key[len(key)-20:]),
			"Vault":        consumer.Vault(vault, key), "ClaimsFile": claimsFile(vault, key),
		} {
			source := newSource(t, consumer.Config{Origin: origin, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			ctx, stop := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := source.Key(ctx)
			stop()
			told(name, origin, err)
			if confirmer, ok := origin.(consumer.Confirmer); ok {
				told(name+".Confirm", nil, confirmer.Confirm(t.Context(), 1, "eu"))
			}
			if claims, ok := origin.(*consumer.Claims); ok {
				_, err := claims.Redeem(t.Context(), "claim_1")
				told(name+".Redeem", nil, err)
				_, err = claims.Handler(nil, key)
				told(name+".Handler", nil, err)
			}
		}
		good.Instance = key
		source, err := consumer.New(good)
		told("Config.Instance", source.Err(), err)
		_, err = consumer.NewKey(key+" ", 1)
		told("NewKey", nil, err)
		for _, host := range []string{key, key + "/", key + "/x", "https://" + key, key + " "} {
			transport, err := consumer.NewTransport(source, consumer.TransportConfig{Hosts: []string{host}, SetKey: consumer.Header(key)})
			told("Hosts "+host[len(key):], nil, err)
			if err == nil {
				_, err := get(t.Context(), &http.Client{Transport: transport}, "https://api.test")
				if err == nil {
					t.Error("a host that is not in the list is sent a request")
				}
				told("Get "+host[len(key):], nil, err)
			}
		}
		for name, value := range made {
			if text := fmt.Sprintf("%v", value); strings.Contains(text, key[len(key)-20:]) {
				t.Errorf("%s tells the key: %s", name, text)
			}
		}
		if sent := strings.Join(f.requests, "\n"); key != imported && strings.Contains(sent, key) {
			t.Errorf("the key is in a URL: %s", sent)
		}
	}
	text := log.String()
	if !strings.Contains(text, "there is no API key yet") || strings.Contains(text, own[len(own)-20:]) || strings.Contains(text, imported[len(imported)-20:]) {
		t.Errorf("the log: %s", text)
	}
}

// TestAMissingVariableFailsAtOnce: nobody sets it while a request waits.
func TestAMissingVariableFailsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := newSource(t, consumer.Config{Origin: consumer.Keys("ACME_PRODUCTION_API_KEY")}).Key(t.Context())
		if err == nil || !strings.Contains(err.Error(), "$ACME_PRODUCTION_API_KEY is not set") || time.Since(began) > 3*time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}
