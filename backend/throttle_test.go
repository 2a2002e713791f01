// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestALongAnswerPausesWhileOthersAsk checks that a request that reads many keys pauses if
// there were other requests since its last pause.
func TestALongAnswerPausesWhileOthersAsk(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	made := 0
	p := m.newThrottle()
	p.sleep = func(context.Context, time.Duration) { made++ }
	for _, step := range []struct {
		asked bool
		want  int
	}{{false, 0}, {true, 1}, {false, 1}, {false, 1}, {true, 2}, {true, 3}} {
		if step.asked {
			m.ok(logical.ReadOperation, "keys/acme", nil)
		}
		if p.wait(t.Context()); made != step.want {
			t.Fatalf("%d pauses were made, want %d", made, step.want)
		}
	}
}

func TestAPauseEndsWithTheRequest(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	sleep(ctx, time.Hour)
}
