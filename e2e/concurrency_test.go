// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"errors"
	"net/http"
	"sync"
	"testing"
)

// TestConcurrentCreationsMakeOneKey needs a server, because Vault decides between create and update
// before the engine gets the request.
func TestConcurrentCreationsMakeOneKey(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	answers, errs := make([]*answer, 20), make([]error, 20)
	start := make(chan struct{})
	var all sync.WaitGroup
	for i := range answers {
		all.Go(func() {
			<-start
			answers[i], errs[i] = m.send(http.MethodPost, m.path+"/keys/acme", fields("role", "trading"))
		})
	}
	close(start)
	all.Wait()
	must(t, errors.Join(errs...))

	var made []string
	for _, a := range answers {
		if !a.ok() {
			t.Errorf("%d %v", a.status, a.errs)
		}
		if apiKey, ok := a.data["api_key"].(string); ok {
			made = append(made, apiKey)
		}
	}
	if len(made) != 1 {
		t.Fatalf("%d keys were answered for one name", len(made))
	}
	m.accepts(made[0])
}
