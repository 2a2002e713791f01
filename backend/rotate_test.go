// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

func TestRotate(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "2h"})
	a := m.request(logical.UpdateOperation, "rotate/acme", nil)
	want := object{"key_id": m.keyID("acme"), "version": 2, "state": "active", "overlap_ends": "2026-01-05T02:00:00Z"}
	if got := without(a.data, "api_key"); !same(got, want) || len(a.warnings) > 0 {
		t.Errorf("rotate answers %v with %q, want %v", got, a.warnings, want)
	}
	v2 := text(t, a.data["api_key"])
	m.wantCodes("VALID VALID", v1, v2)
	m.wantStates("acme", "retiring active")
	v3 := m.rotate("acme", nil)
	m.refused(badStatus, logical.UpdateOperation, "rotate/acme", nil, "version 1", "force")
	m.write("revoke/acme", object{"version": 3, "rotate": true}) // an emergency never fails for lack of room
	m.wantCodes("VALID VALID REVOKED", v1, v2, v3)
	m.rotate("acme", object{"force": true})
	m.wantCodes("RETIRED VALID REVOKED", v1, v2, v3)
	m.rotate("acme", object{"overlap_period": 0}) // cut over now
	m.wantStates("acme", "retired retired revoked retired retired active")
}

func TestRotateWarnsOfAnOverlapShorterThanWhatClientsWereTold(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "4h"})
	m.read("static-creds/acme") // ttl 1h
	for _, c := range []struct {
		data object
		warn bool
	}{{object{"overlap_period": "1h"}, false}, {object{"overlap_period": "59m"}, true}, {object{"overlap_period": 0, "force": true}, true}} {
		a := m.request(logical.UpdateOperation, "rotate/acme", c.data)
		if a.status != http.StatusOK || (len(a.warnings) > 0) != c.warn {
			t.Errorf("rotate with %v answers status %d, warnings %q", c.data, a.status, a.warnings)
		}
		m.clock.Advance(4 * time.Hour)
	}
}

func TestRotateWithAnActivationDelay(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "activation_delay": "30m"})
	a := m.write("rotate/acme", nil)
	wantValues(t, "rotate", a, object{"state": "pending", "overlap_ends": nil})
	m.wantStates("acme", "active pending")
	m.pass(31 * time.Minute)
	m.wantStates("acme", "retiring active")
	m.pass(61 * time.Minute)
	m.wantCodes("RETIRED VALID", v1, text(t, a["api_key"]))
	m.rotate("acme", object{"activation_delay": 0}) // the delay in the request counts, not that of the role
	m.wantStates("acme", "retired retiring active")
	// overlap_period=0 ignores the role's activation_delay, but not one in the request.
	m.rotate("acme", object{"overlap_period": 0})
	m.wantStates("acme", "retired retired retired active")
	m.write("roles/r/rotate", object{"overlap_period": 0})
	stopOn(t, m.opened().bulk.Run(t.Context()))
	m.rotate("acme", object{"overlap_period": 0, "activation_delay": "30m"})
	m.wantStates("acme", "retired retired retired retired active pending")
}

func TestPromote(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
	m.rotate("acme", object{"activation_delay": "30m", "overlap_period": "10m"})
	m.clock.Advance(5 * time.Minute)
	got := m.write("promote/acme", nil)
	wantEqual(t, "promote", got, object{"key_id": got["key_id"], "version": 2, "state": "active", "superseded": 1, "superseded_accepted_until": "2026-01-05T00:15:00Z"})
	wantEqual(t, "ten minutes from the promotion", versions(t, m.read("keys/acme"))[1]["overlap_ends"], "2026-01-05T00:15:00Z")
}

// TestAfterAnOutageNothingIsPromotedAndRetiredRetroactively checks that after a month
// without a tick, a promotion that was due happens now, so that clients of the former
// version get their full overlap.
func TestAfterAnOutageNothingIsPromotedAndRetiredRetroactively(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", object{"activation_delay": "30m"})
	m.clock.Advance(30 * 24 * time.Hour)
	wantValues(t, "version 1", m.verdict(v1, nil), object{"code": "VALID", "state": "active"})
	wantValues(t, "version 2", m.verdict(v2, nil), object{"code": "VALID", "state": "pending"})
	m = m.reopen() // this records the first uses, and so files the key for the next minute
	m.clock.Advance(time.Minute)
	m.tick()
	m.wantCodes("VALID VALID", v1, v2)
	m.wantStates("acme", "retiring active")
	m.clock.Advance(time.Hour)
	m.wantCodes("RETIRED VALID", v1, v2)
}

func TestRollback(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "rollback_window": "2h", "rotation_period": "168h"})
	v2 := m.rotate("acme", nil)
	m.pass(90 * time.Minute)
	m.wantCodes("RETIRED VALID", v1, v2)
	got := m.write("rollback/acme", object{"reason": "a bad deploy"})
	wantEqual(t, "rollback", got, object{"key_id": got["key_id"], "version": 1, "state": "active", "superseded": 2, "superseded_accepted_until": "2026-01-05T02:30:00Z"})
	m.wantCodes("VALID VALID", v1, v2)
	m.wantStates("acme", "active retiring")
	wantEqual(t, "a full period away", m.read("keys/acme")["next_vault_rotation"], "2026-01-12T01:30:00Z")
	wantEqual(t, "static-creds after the rollback", m.read("static-creds/acme")["api_key"], v1)
	m.clock.Advance(time.Hour)
	m.wantCodes("VALID RETIRED", v1, v2)
	v3 := m.rotate("acme", nil)
	m.write("rollback/acme", object{"version": 1, "revoke_newer": true})
	m.wantCodes("VALID REVOKED REVOKED", v1, v2, v3)
}

func TestExtend(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "max_overlap_period": "5h", "rollback_window": "1h"})
	m.rotate("acme", nil)
	m.clock.Advance(30 * time.Minute)
	got := m.write("extend/acme", object{"overlap_period": "2h"})
	wantValues(t, "extend", got, object{"state": "retiring", "version": 1, "accepted_until": "2026-01-05T02:30:00Z", "overlap_ends": "2026-01-05T02:30:00Z"})
	m.clock.Advance(2*time.Hour - time.Millisecond)
	m.wantCodes("VALID", v1)
	m.clock.Advance(time.Millisecond)
	m.wantCodes("RETIRED", v1)
	m.tick()
	m.clock.Advance(20 * time.Minute)
	wantEqual(t, "the rescue of clients that were left behind", m.write("extend/acme", nil)["accepted_until"], "2026-01-05T03:50:00Z")
	m.wantCodes("VALID", v1)
	m.refused(badStatus, logical.UpdateOperation, "extend/acme", object{"overlap_period": "3h"}, "overlap_period", "max_overlap_period")
	m.write("extend/acme", object{"overlap_period": "2h10m"}) // up to the maximum, which counts from the promotion
	m.clock.Advance(2*time.Hour + 10*time.Minute)
	m.wantCodes("RETIRED", v1)
	m.clock.Advance(time.Hour)
	m.refused(badStatus, logical.UpdateOperation, "extend/acme", object{"version": 1}, "rollback window")
}

func TestRetire(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "24h", "drain_quiet_period": "1h"})
	m.verdict(v1, object{"source": "eu"})
	v2 := m.rotate("acme", nil)
	m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained", "force")
	m.clock.Advance(2 * time.Hour)
	m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained", "eu")
	m.verdict(v2, object{"source": "eu"})
	m.verdict(v1, object{"source": "eu"})
	m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained")
	m.clock.Advance(time.Hour)
	wantValues(t, "retire", m.write("retire/acme", nil), object{"state": "retired", "version": 1})
	m.wantCodes("RETIRED VALID", v1, v2)
	m.rotate("acme", nil)
	m.code(v2)
	wantValues(t, "retire", m.write("retire/acme", object{"force": true}), object{"state": "retired", "overlap_ends": "2026-01-05T03:00:00Z"})
	m.wantCodes("RETIRED", v2)
}

// TestUnknownUseIsNotDrained checks rule 6 of the design: after a restart, a version may
// have been used, so it cannot be retired at once.
func TestUnknownUseIsNotDrained(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "24h", "drain_quiet_period": 0})
	m.rotate("acme", nil)
	m.clock.Advance(2 * time.Hour)
	m = m.reopen() // what was counted is gone
	m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained")
	m.clock.Advance(5 * time.Minute)
	m.write("retire/acme", nil)
}

func TestRevoke(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", nil)
	got := m.write("revoke/acme", object{"version": 1})
	wantEqual(t, "revoke", got, object{"key_id": got["key_id"], "revoked": []any{1}})
	m.wantCodes("REVOKED VALID", v1, v2)
	before := m.snapshot()
	if a := m.request(logical.UpdateOperation, "revoke/acme", object{"version": 1}); a.status != http.StatusOK || len(a.warnings) != 1 {
		t.Errorf("revoking again answers %s", a)
	}
	wantEqual(t, "changes by revoking again", before.diff(m.snapshot()), "")
	m.write("revoke/acme", object{"version": 1, "compromised": true}) // the only change from one final state to another
	m.wantCodes("COMPROMISED VALID", v1, v2)
	m.write("revoke/acme", object{"version": 1})
	m.wantCodes("COMPROMISED VALID", v1, v2)

	got = m.write("revoke/acme", object{"version": 2, "rotate": true, "compromised": true})
	v3 := text(t, got["api_key"])
	wantValues(t, "revoke with rotate", got, object{"version": 3, "state": "active"})
	m.wantCodes("COMPROMISED COMPROMISED VALID", v1, v2, v3)
	m.clock.Advance(time.Second)
	v4 := m.rotate("acme", nil)
	got = m.write("revoke/acme", object{"all": true, "rotate": true})
	v5 := text(t, got["api_key"])
	m.wantCodes("COMPROMISED COMPROMISED REVOKED REVOKED VALID", v1, v2, v3, v4, v5)
	a := m.request(logical.UpdateOperation, "revoke/acme", object{"all": true, "force": true})
	if a.status != http.StatusOK || len(a.warnings) != 1 || a.data["api_key"] != nil {
		t.Errorf("revoking all by force answers %s", a)
	}
	m.wantCodes("REVOKED", v5)
}

// TestRevokingAllMakesASuccessorWhereNoneIsActive checks that revoking all versions with
// rotate=true makes a successor, even if the active version had ended before.
func TestRevokingAllMakesASuccessorWhereNoneIsActive(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*mount){
		"by its age": func(m *mount) { m.clock.Advance(time.Hour + time.Minute) },
		"by force":   func(m *mount) { m.write("revoke/acme", object{"version": 1, "force": true}) },
		"all of it":  func(m *mount) { m.write("revoke/acme", object{"all": true, "compromised": true, "force": true}) },
	} {
		m := newMount(t)
		m.write("roles/r", object{"overlap_period": "2h", "version_ttl": "2h"})
		v1 := m.key("acme", nil)
		m.clock.Advance(time.Hour)
		v2 := m.rotate("acme", nil)
		m.write("rollback/acme", nil)
		end(m)
		a := m.request(logical.UpdateOperation, "revoke/acme", object{"all": true, "rotate": true, "compromised": true})
		if a.status != http.StatusOK || a.data["state"] != "active" || number(t, a.data["version"]) != 3 || len(a.warnings) > 0 {
			t.Fatalf("%s: revoke answers status %d, %q, warnings %q, %v", name, a.status, a.errText, a.warnings, without(a.data, "api_key"))
		}
		m.wantCodes("COMPROMISED COMPROMISED VALID", v1, v2, text(t, a.data["api_key"]))
		wantEqual(t, name+": static-creds", m.read("static-creds/acme")["api_key"], a.data["api_key"])
	}
}

func TestRevokingTheActiveVersionPromotesWhatIsPending(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", object{"activation_delay": "30m"})
	got := m.write("revoke/acme", object{"version": 1, "rotate": true})
	wantValues(t, "revoke", got, object{"version": 2, "api_key": v2})
	m.wantCodes("REVOKED VALID", v1, v2)
}

func TestReplaysOfARequest(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h", "rollback_window": 0, "max_accepted_versions": 16, "max_versions": 40})
	wish := object{"request_id": "deploy-7", "overlap_period": "30m", "reason": "a deploy"}
	first := m.write("rotate/acme", wish)
	before := m.snapshot()
	for range 3 {
		again := m.write("rotate/acme", wish)
		wantEqual(t, "a replay", again, first)
	}
	for _, other := range []object{{"request_id": "deploy-7"}, join2(wish, object{"overlap_period": "31m"}), join2(wish, object{"reason": "another"}), join2(wish, object{"force": true}), join2(wish, object{"activation_delay": "1m"})} {
		m.refused(badStatus, logical.UpdateOperation, "rotate/acme", other, "request_id")
	}
	wantEqual(t, "changes by replays", before.diff(m.snapshot()), "")
	m = m.reopen()
	wantEqual(t, "a replay after a restart", m.write("rotate/acme", wish), first)
	m.rotate("acme", object{"overlap_period": 0}) // this removes its plaintext
	a := m.request(logical.UpdateOperation, "rotate/acme", wish)
	if a.status != http.StatusOK || number(t, a.data["version"]) != 2 || a.data["api_key"] != nil || a.data["state"] != "retired" || !strings.Contains(strings.Join(a.warnings, " "), "not stored") {
		t.Errorf("a replay for a version that is gone answers %s", a)
	}
	m.clock.Advance(24 * time.Hour)
	wantEqual(t, "the same request_id after a day", m.write("rotate/acme", wish)["version"], 4)
}

func TestSixteenRequestsAreRemembered(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": 0, "max_versions": 40})
	for i := range 17 {
		m.rotate("acme", object{"request_id": fmt.Sprintf("r%d", i)})
	}
	wantEqual(t, "the oldest of the last sixteen answers version", m.write("rotate/acme", object{"request_id": "r1"})["version"], 3)
	wantEqual(t, "a forgotten one answers version", m.write("rotate/acme", object{"request_id": "r0"})["version"], 19)
}

func TestConcurrentRotationsAreNeverLost(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "one-request"} {
		m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
		var all sync.WaitGroup
		answers := make([]*answer, 8)
		for i := range answers {
			all.Go(func() { answers[i] = m.request(logical.UpdateOperation, "rotate/acme", object{"request_id": id}) })
		}
		all.Wait()
		made := map[string]bool{}
		for _, a := range answers {
			switch {
			case a.status == http.StatusOK:
				made[text(t, a.data["api_key"])] = true
			case a.status != badStatus || !strings.Contains(a.errText, "max_accepted_versions"):
				t.Errorf("a concurrent rotate answers %s", a)
			}
		}
		if want := map[string]int{"": 2, "one-request": 1}[id]; len(made) != want {
			t.Errorf("with request_id %q there are %d new versions, want %d", id, len(made), want)
		}
		for token := range made {
			m.wantCodes("VALID", token)
		}
	}
}

func TestPrunedVersionsAreUnknown(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": 0, "max_versions": 3, "rollback_window": 0})
	tokens := []string{m.key("acme", nil)}
	m.write("revoke/acme", object{"version": 1, "compromised": true, "rotate": true})
	for i := range 6 {
		tokens = append(tokens, m.rotate("acme", object{"request_id": fmt.Sprint("r", i)}))
	}
	m.wantStates("acme", "compromised retired active")
	m.wantCodes("COMPROMISED NOT_FOUND NOT_FOUND NOT_FOUND NOT_FOUND RETIRED VALID", tokens...)
	a := m.request(logical.UpdateOperation, "rotate/acme", object{"request_id": "r0"})
	if _, has := a.data["state"]; has || number(t, a.data["version"]) != 3 || !strings.Contains(strings.Join(a.warnings, " "), "forgotten") {
		t.Errorf("the replay of a pruned version answers %v with %q", a.data, a.warnings)
	}
}

// TestAKeyInPlaceOfARoleIsNotEchoed checks that an error does not repeat an API key that
// was pasted into the field role.
func TestAKeyInPlaceOfARoleIsNotEchoed(t *testing.T) {
	t.Parallel()
	m, key := mountWithAcme(t, nil)
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "keys/b", object{"role": key}, "role does not exist")
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "keys/b", object{"role": "nope"}, `role "nope" does not exist`)
}

// TestVerbsAnswerTheVersionThatTheyWereAbout checks that extend and retire answer with the
// version that they have changed, even if the same commit records the end of another one.
func TestVerbsAnswerTheVersionThatTheyWereAbout(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]object{"asked for": {"version": 2}, "the only candidate": {}} {
		for verb, more := range map[string]object{"extend": {"overlap_period": "90m"}, "retire": {"force": true}} {
			t.Run(verb+" "+name, func(t *testing.T) {
				t.Parallel()
				m, _ := mountWithAcme(t, object{"overlap_period": "1h", "max_overlap_period": "5h", "rollback_window": 0})
				m.rotate("acme", nil)
				m.clock.Advance(10 * time.Minute)
				m.rotate("acme", nil)
				m.clock.Advance(50 * time.Minute) // the overlap of version 1 is over, and nobody has recorded it
				got := m.write(verb+"/acme", join2(body, more))
				if number(t, got["version"]) != 2 || verb == "extend" && got["accepted_until"] != "2026-01-05T02:30:00Z" {
					t.Errorf("%s answers %v", verb, got)
				}
			})
		}
	}
}

// TestRevokeListsVersionsThatAreForgottenAtOnce checks the answer for a key that has more versions than
// max_versions, because they could still be restored.
func TestRevokeListsVersionsThatAreForgottenAtOnce(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"max_versions": 3})
	for range 4 {
		m.rotate("acme", object{"overlap_period": 0})
	}
	wantEqual(t, "revoke of version 1 lists", m.write("revoke/acme", object{"version": 1})["revoked"], []any{1})
	wantEqual(t, "revoke of all versions lists", m.write("revoke/acme", object{"all": true, "rotate": true})["revoked"], []any{2, 3, 4, 5})
	m.wantStates("acme", "revoked revoked active")
}
