// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// These tests are about keys that version 0.1.0 has changed, or will change.

// TestTheJobOfAnOlderReleaseIsKnown checks that a key still knows which job has rotated it
// if an older release has stored that. Otherwise the job would rotate it again after an
// upgrade.
func TestTheJobOfAnOlderReleaseIsKnown(t *testing.T) {
	t.Parallel()
	text := strings.Replace(fmt.Sprintf(stored, 7), `"shape":`, `"job":"0123456789abcdef","job_retired":2,"shape":`, 1)
	k := &keyring.Key{}
	must(t, k.UnmarshalJSON([]byte(text)))
	if m, known := k.FindJob("0123456789abcdef"); !known || m.Retired != 2 {
		t.Errorf("the key remembers %+v", k.Jobs)
	}
	k = k.WithJob(keyring.AppliedJob{ID: "another"}, func(string) bool { return false })
	if again := reload(t, k); len(again.Jobs) != 2 {
		t.Errorf("of two jobs that are under way the key remembers %+v", again.Jobs)
	}
	if k = k.WithJob(keyring.AppliedJob{ID: "third"}, func(job string) bool { return job == "another" }); len(k.Jobs) != 2 {
		t.Errorf("the key remembers jobs that are over: %+v", k.Jobs)
	}
}

// TestAnOlderReleaseKnowsTheLastJob checks that a key is stored with the last bulk job in the
// field that version 0.1.0 reads. Otherwise that would rotate the key a second time if it went
// on with the job.
func TestAnOlderReleaseKnowsTheLastJob(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	never := func(string) bool { return false }
	if text := dump(t, f.k); strings.Contains(text, `"job":`) {
		t.Errorf("without a job the key is stored as %s", text)
	}
	f.k = f.k.WithJob(keyring.AppliedJob{ID: "aaaa"}, never).WithJob(keyring.AppliedJob{ID: "bbbb"}, never).WithJob(keyring.AppliedJob{ID: "leak.7"}, never)
	text := dump(t, f.k)
	if !strings.Contains(text, `"job":"bbbb"`) {
		t.Fatalf("the key is stored as %s", text)
	}
	// What 0.1.0 stores after its own job is the newest when a later release reads it.
	k := &keyring.Key{}
	must(t, k.UnmarshalJSON([]byte(strings.Replace(text, `"job":"bbbb"`, `"job":"cccc"`, 1))))
	if len(k.Jobs) != 4 || !strings.Contains(dump(t, k), `"job":"cccc"`) {
		t.Errorf("after a job of 0.1.0 the key is stored as %s", dump(t, k))
	}
}

// TestAMissedOverlapBeginsLate checks that a secondary key from an import does not live for ever
// if version 0.1.0 has rotated the key: that leaves it as it is. Its overlap begins as soon as
// the key is looked at again.
func TestAMissedOverlapBeginsLate(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		overlap   time.Duration
		rotated   bool
		unclaimed bool
		want      string
	}{
		{"it was not rotated", time.Hour, false, false, "retiring active"},
		{"it was rotated", time.Hour, true, false, "retiring retired active"},
		{"the role has no overlap", 0, true, false, "retired retired active"},
		{"nobody could claim the new key", 0, true, true, "retiring retired active"},
	} {
		p := policy()
		p.Overlap = tt.overlap
		k := keyring.Create(keyring.Key{ID: "EXAMPLEkey01", Name: "billing", Role: "partners", Imported: true}, at(0), p, material(2), material(1))
		f := &fixture{t, k, p}
		if tt.rotated {
			secondary := f.k.Versions[0]
			f.must(f.overlap(time.Hour, 0))
			f.k.Versions[0] = secondary
			f.k.Unclaimed = tt.unclaimed
		}
		missed := tt.rotated && !tt.unclaimed
		if due := f.k.NextDue(t0.Add(2*time.Hour), p, nil); due.Equal(t0.Add(2*time.Hour)) != missed {
			t.Errorf("%s: the key is due at %s", tt.name, due)
		}
		f.tick(2 * time.Hour)
		if got := statesOf(f.k, 2*time.Hour); got != tt.want {
			t.Errorf("%s: the versions are %s, want %s", tt.name, got, tt.want)
		}
		if !missed {
			continue
		}
		f.wantTime(tt.name+": accepted_until", f.version(1).AcceptedUntil, 2*time.Hour+tt.overlap)
		if due := f.k.NextDue(t0.Add(2*time.Hour), p, nil); due.Equal(t0.Add(2 * time.Hour)) {
			t.Errorf("%s: the key is due again at once", tt.name)
		}
	}
}

// TestAUseThatAnOlderReleaseHasRecordedCounts checks that a version that waits for its first use
// becomes active after an upgrade, if a release that does not know such versions has seen the use.
func TestAUseThatAnOlderReleaseHasRecordedCounts(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.exchange(0, 1))
	f.k = f.k.Clone()
	f.k.Versions[1].FirstUsedTime = t0.Add(time.Hour)
	f.k = reload(t, f.k)
	f.wantTime("what is due", f.due(time.Hour), time.Hour)
	f.tick(2 * time.Hour)
	f.wantState(2, active)
}
