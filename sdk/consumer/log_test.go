// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestTheLogTellsTheLifeOfAClient has what the log says at each step, and that it says nothing
// while all is well.
func TestTheLogTellsTheLifeOfAClient(t *testing.T) {
	var log bytes.Buffer
	inWorld(t, func(t *testing.T, w *world, s *consumer.Source, api *http.Client) {
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		origin := func(err error) func() { return func() { w.fails(err) } }
		for _, step := range []struct {
			name string
			do   func()
			says []string // what the one new line has, or nothing
		}{
			{"it starts while Vault is away", func() {
				origin(errors.New("vault is sealed"))()
				go func() { ended <- s.Run(ctx) }()
			}, []string{"level=WARN", "there is no API key yet", "vault is sealed"}},
			{"Vault is there", origin(nil), []string{"level=INFO", "got the API key for the first time", "key.version=1"}},
			{"the key is used", func() { post(t, api, "x") }, nil},
			{"Vault is away", origin(errors.New("vault is sealed")), []string{"level=WARN", "the last one stays in use\"", "vault is sealed"}},
			{"Vault is back", origin(nil), []string{"level=INFO", "got the API key again", "key.version=1"}},
			{"the key rotates", func() { w.rotate(24 * time.Hour) }, []string{"level=INFO", "another API key, and requests use it", "old.version=1", "new.version=2"}},
			{"the key is revoked", func() {
				w.revoke()
				post(t, api, "x")
			}, []string{"level=WARN", "a server answers 401, and no API key was found that it accepts", "host=api.test", "key.version=2"}},
			{"other requests are refused, too", func() { postTo(t, api, "/other", "x") }, nil},
			{"Vault says that it has ended", origin(&vaultclient.StatusError{Op: "read", Status: http.StatusNotFound, Reason: "it was revoked"}),
				[]string{"level=WARN", "the last one stays in use, but servers may refuse it", "it was revoked"}},
			{"it ends", stop, nil},
		} {
			log.Reset()
			step.do()
			settle(2 * time.Hour) // longer than the time between two looks
			text := log.String()
			if lines := strings.Count(text, "\n"); lines != min(len(step.says), 1) {
				t.Errorf("%s: %d lines in the log: %s", step.name, lines, text)
			}
			for _, want := range step.says {
				if !strings.Contains(text, want) {
					t.Errorf("%s: the log does not say %q: %s", step.name, want, text)
				}
			}
		}
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v", err)
		}
	}, logTo(&log))
}

// TestTwoKeysThatAreRefusedDoNotFillTheLog: they follow each other with each request.
func TestTwoKeysThatAreRefusedDoNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		file := filepath.Join(t.TempDir(), "keys")
		render(t, file, "secret-of-version-8 secret-of-version-9")
		var log bytes.Buffer
		s := w.source(logTo(&log), func(c *consumer.Config) { c.Origin = consumer.KeysFile(file) })
		api := w.client(s)
		for range 20 {
			refused(t, api, "/orders")
			time.Sleep(time.Minute)
		}
		text := log.String()
		if strings.Count(text, "there is another API key") != 1 || strings.Count(text, "a server answers 401") != 1 || strings.Count(text, "\n") != 2 {
			t.Errorf("the log: %s", text)
		}
	})
}

// TestTheLogSaysThatAClaimIsAwaited: only a code brings the next key.
func TestTheLogSaysThatAClaimIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		stored := newKey(t, "secret-of-version-0", 0)
		var log bytes.Buffer
		s := w.source(logTo(&log), func(c *consumer.Config) {
			c.Origin, c.Initial = consumer.NewClaims((&fakeEngine{}).client(t, vaultclient.Anonymous{})), stored
		})
		refused(t, w.client(s), "/orders")
		if !strings.Contains(log.String(), "the next key comes with the next claim code") {
			t.Errorf("the log: %s", log.String())
		}
	})
}
