// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestAKeyOfAnotherMountIsAcceptedOnceItIsImported: a verifier refuses the key of
// another mount without asking Vault, because its mount has made all its keys itself.
// As soon as the key is imported, the verifier must accept it.
func TestAKeyOfAnotherMountIsAcceptedOnceItIsImported(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	v := m.startVerifier("following", func(*verifier.Config) {})
	growsTo(t, 20*time.Second, "the number of answers of the feed", 1, func() uint64 { return v.Stats().Syncs })
	foreign := keyOf(t, func(id string) string { return id })
	asked := v.Stats().Lookups
	if r, err := v.Verify(t.Context(), foreign, verifier.Check{}); r.Verdict != verifier.Refused {
		t.Errorf("before the import it is %s: %v", r.Verdict, err)
	}
	if n := v.Stats().Lookups - asked; n > 0 {
		t.Errorf("Vault was asked about it %d times", n)
	}
	m.write("keys/moved", fields("role", "trading", "import_key", foreign))
	if r, err := v.Verify(t.Context(), foreign, verifier.Check{}); r.Verdict != verifier.Accepted {
		t.Errorf("once it is imported it is %s %s: %v", r.Verdict, r.Code, err)
	}
}

// keyOf returns a key that no engine has made. Its id is a new one, as change returns it.
func keyOf(t *testing.T, change func(id string) string) string {
	id, err := token.NewID(rand.Reader)
	if err != nil {
		t.Error(err)
	}
	apiKey, err := token.New(rand.Reader, token.Format{}, change(id))
	if err != nil {
		t.Error(err)
	}
	return apiKey
}

// TestAFloodOfUnknownKeysHoldsUpNone: a verifier gets more unknown keys than it may ask
// Vault about. It must still accept each key as soon as it is made or imported, and an
// older key that it has not seen before.
func TestAFloodOfUnknownKeysHoldsUpNone(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	old := m.key("old", "trading")
	// The unknown keys get ids that could be of this mount, so that only Vault can tell.
	encoded, _ := m.read("sync")["id_marks"].(string)
	marks, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(marks) == 0 {
		t.Fatalf("the mount tells no marks: %v", err)
	}
	v := m.startVerifier("flooded", func(c *verifier.Config) { c.UnknownRate = 20 })
	accepted := func(what, apiKey string) {
		t.Helper()
		if r, err := v.Verify(t.Context(), apiKey, verifier.Check{}); r.Verdict != verifier.Accepted {
			t.Errorf("%s is %s %s: %v", what, r.Verdict, r.Code, err)
		}
	}
	accepted("the first key", m.key("first", "trading"))

	end := make(chan struct{})
	var flood sync.WaitGroup
	for range 8 {
		flood.Go(func() {
			for {
				select {
				case <-end:
					return
				default:
				}
				if r, _ := v.Verify(t.Context(), keyOf(t, token.Marks(marks).Put), verifier.Check{}); r.Verdict == verifier.Accepted {
					t.Error("an unknown key is accepted")
					return
				}
			}
		})
	}
	stop := sync.OnceFunc(func() { close(end); flood.Wait() })
	defer stop()
	growsTo(t, 20*time.Second, "the number of unknown keys beyond the limit", 100, func() uint64 { return v.Stats().Limited })
	accepted("a key from before", old)
	for i := range 10 {
		accepted("a new key", m.key(fmt.Sprintf("new-%d", i), "trading"))
		legacy := fmt.Sprintf("legacy-key-of-a-customer-%08d", i)
		m.write(fmt.Sprintf("keys/imported-%d", i), fields("role", "trading", "import_key", legacy))
		accepted("a key imported a moment ago", legacy)
	}
}
