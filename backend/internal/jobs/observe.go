// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
)

// Run is what Tick or Sweep has done.
type Run struct {
	Took time.Duration
	// Lag is how late the run dealt with the oldest minute that was due.
	Lag time.Duration
	// Keys were changed. Damaged ones could not be read, or caused a panic, and Failed ones could
	// not be changed because storage failed. Both are tried again later.
	Keys, Damaged, Failed int
	// Err is ErrClockJumped if nothing was done because the clock had jumped.
	Err error
}

// observe begins the measurement of a run. The function that it returns is deferred and passes on
// the result: done and err are its named results.
func (t *Ticker) observe(done *Run, err *error) func() {
	start := t.clock.Elapsed()
	*err = panics.Err // a tick that returns replaces it
	return func() {
		done.Took, done.Err = t.clock.Elapsed()-start, *err
		t.ran(*done)
	}
}
