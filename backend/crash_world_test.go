// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// cutWorld is a mount whose operations can be interrupted at any access to storage.
type cutWorld struct {
	*mount
	faulty *storetest.Faulty
	// lease and leasedID belong to the leased key that a scenario has made.
	lease    *logical.Secret
	leasedID string
	// tokens are those that were given out before the operation, and acmeID is the id of
	// the key "acme".
	tokens []string
	acmeID string
	// firstKey is the first API key of "acme", if its holder is to replace it.
	firstKey string
	// judged has the last verdict on each token. revived is set once the operation has
	// succeeded or was repeated.
	judged  map[string]judgement
	revived bool
}

// judgement is the verdict on a token, and when its version was to end as far as that was
// known.
type judgement struct {
	code string
	end  time.Time
}

// oneTick does the work that the periodic function starts.
func (w *cutWorld) oneTick() int {
	e, err := w.engine(w.t.Context(), w.storage)
	if err == nil {
		_, err = e.ticker.Tick(w.t.Context())
	}
	if err == nil {
		err = e.flush(w.t.Context())
	}
	if err == nil {
		err = e.endClaims(w.t.Context())
	}
	if err == nil {
		err = e.evidence.Tick(w.t.Context())
	}
	if err == nil {
		err = e.bulk.Run(w.t.Context())
	}
	if err == nil {
		err = e.incidents.Sweep(w.t.Context())
	}
	if err == nil {
		err = e.keeper.ReindexQueued(w.t.Context())
	}
	if err != nil {
		return http.StatusInternalServerError
	}
	return http.StatusOK
}

// still stops all background work, so that a test knows which access to storage comes next.
func (m *mount) still() {
	e := m.opened()
	if e == nil {
		return
	}
	e.stopTelling()
	e.workers.bulk.Stop(clock.System().After)
	e.workers.reindex.Stop(clock.System().After)
	e.incidents.Stop()
}

// restart starts an engine on what is stored, as after a crash. It gets nothing that the
// former one still does or stores.
func (w *cutWorld) restart() {
	w.t.Helper()
	memory, secrets := w.memory.Clone(), w.secrets
	w.faulty = storetest.NewFaulty(memory)
	w.mount = newMountOn(w.t, memory, w.faulty, w.clock)
	maps.Copy(w.secrets, secrets)
	w.still()
}

// branch returns the same world on a copy of its storage.
func (w *cutWorld) branch(t *testing.T) *cutWorld {
	t.Helper()
	memory, now := w.memory.Clone(), clock.NewManual(w.clock.Now())
	next := &cutWorld{faulty: storetest.NewFaulty(memory), lease: w.lease, leasedID: w.leasedID, tokens: w.tokens, acmeID: w.acmeID, firstKey: w.firstKey}
	next.mount = newMountOn(t, memory, next.faulty, now)
	for _, s := range w.tokens {
		next.secret(s)
	}
	next.still()
	return next
}

// tells returns how often the history of a key has an event.
func (w *cutWorld) tells(name string, event keyring.EventType) (n int) {
	w.t.Helper()
	for _, e := range w.stored(w.keyID(name)).History {
		if e.Type == event {
			n++
		}
	}
	return n
}

// oneTell copies all events to the outboxes.
func (w *cutWorld) oneTell() { _ = w.engineNow().tellOnce(w.t.Context()) }

// sight has what the routes show of a world, by path or token.
type sight map[string]string

// look reads what the routes show, without what differs from run to run.
func (w *cutWorld) look() sight {
	w.t.Helper()
	s := sight{}
	note := func(path string) {
		a := w.request(logical.ReadOperation, path, nil)
		if a.status >= 500 {
			w.t.Fatalf("read %s: %s", path, a)
		}
		s[path] = strconv.Itoa(a.status) + " " + toJSON(steady(a.data))
	}
	for _, name := range []string{"acme", "new", "brought", "b1", "b2", "more-0", "more-1"} {
		note("keys/" + name)
	}
	for _, name := range []string{"r", "new", "empty"} {
		note("roles/" + name)
	}
	for _, name := range []string{"log", "new"} {
		note("webhooks/" + name)
	}
	note("config")
	for i, presented := range w.tokens {
		s[fmt.Sprintf("token %d", i+1)] = w.code(presented)
	}
	return s
}

// steady removes what is random, and what is counted or reported later.
func steady(v any) any {
	switch v := v.(type) {
	case object:
		kept := object{}
		for name, value := range v {
			switch name {
			case fieldKeyID, "fingerprint", "use_count", "last_used_time", "pending", "deliveries":
			default:
				kept[name] = steady(value)
			}
		}
		return kept
	case []any:
		kept := []any{}
		for _, item := range v {
			kept = append(kept, steady(item))
		}
		return kept
	case string:
		return reportID.ReplaceAllString(v, "report")
	}
	return v
}

// matters excludes the listings of empty parts of a role's members. There are 256 parts,
// and a failure in one of them is like a failure in any other.
func (w *cutWorld) matters(op storetest.Op) bool {
	return op.Kind != storetest.List || !strings.HasPrefix(op.Path, "member/") || len(w.memory.Paths(op.Path)) > 0
}

// another returns another process on a copy of the storage.
func (w *cutWorld) another() *cutWorld {
	t, ok := w.t.(*testing.T)
	if !ok {
		w.t.Fatal("not a test")
	}
	return w.branch(t)
}

// settled does a tick that nothing interrupts, and delivers the events.
func (w *cutWorld) settled() {
	w.t.Helper()
	if status := w.oneTick(); status >= 300 {
		w.t.Fatal("a tick that nothing disturbs fails")
	}
	w.tell()
}

// keys returns all keys in storage, also what is left of deleted ones.
func (w *cutWorld) keys() (all []*keyring.Key) {
	w.t.Helper()
	for _, path := range w.memory.Paths("key/") {
		k := &keyring.Key{}
		w.entry(path, k)
		all = append(all, k)
	}
	return all
}

func (w *cutWorld) entry(path string, v any) {
	w.t.Helper()
	entry, err := w.memory.Get(w.t.Context(), path)
	if err != nil || entry == nil {
		w.t.Fatalf("read %s: %v", path, err)
	}
	if err := json.Unmarshal(entry.Value, v); err != nil {
		w.t.Fatalf("read %s: %v", path, err)
	}
}
