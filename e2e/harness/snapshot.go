// SPDX-License-Identifier: MPL-2.0

package harness

import (
	"errors"
	"io"
	"testing"
)

// RestoreOnNewServer starts a server with the plugins of another one, restores a snapshot of that, and unseals it with its key.
func RestoreOnNewServer(t testing.TB, former *Server, snapshot io.Reader, opts Options) *Server {
	t.Helper()
	s := StartRaft(t, opts)
	s.installPluginsOf(t, former)
	if err := s.Client.Sys().RaftSnapshotRestore(snapshot, true); err != nil {
		t.Fatalf("restore a snapshot: %v", err)
	}
	Eventually(t, startTimeout, pollEvery, func() error { // it cannot decrypt the snapshot with its own key
		if status, err := s.Client.Sys().SealStatus(); err != nil || !status.Sealed {
			return errors.Join(errors.New("the server is not sealed yet"), err)
		}
		return nil
	})
	s.RootToken, s.UnsealKey = former.RootToken, former.UnsealKey
	s.Client.SetToken(s.RootToken)
	s.Unseal(t)
	return s
}
