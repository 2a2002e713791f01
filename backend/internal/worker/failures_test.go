// SPDX-License-Identifier: MPL-2.0

package worker

import (
	"errors"
	"testing"
)

func TestOnlyFailuresInARowAreTooMany(t *testing.T) {
	t.Parallel()
	first, other := errors.New("first"), errors.New("other")
	f := Failures{Most: 2}
	for i, c := range []struct {
		err     error
		tooMany bool
	}{{nil, false}, {first, false}, {nil, false}, {other, false}, {other, true}, {nil, false}} {
		if f.Count(c.err); f.TooMany() != c.tooMany {
			t.Errorf("after %d items there are too many failures: %v", i+1, f.TooMany())
		}
	}
	if !errors.Is(f.First, first) {
		t.Errorf("the first error is %v", f.First)
	}
}
