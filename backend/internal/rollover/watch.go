// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// Watch knows how the clients of a mount use its keys, and records in the keys what that means for
// their rollovers.
type Watch struct {
	Tracker *usage.Tracker
	Uses    *usage.Store
	Logger  hclog.Logger
}

// Judge judges each rollover of k that is under way, the worst first, as the function Judge does.
func (w *Watch) Judge(ctx context.Context, k *keyring.Key, now time.Time) ([]Judgement, error) {
	if !k.RollingOver() {
		return nil, nil
	}
	use, err := w.Uses.Read(ctx, k.ID, k.Now(now))
	if err != nil {
		return nil, err
	}
	return Judge(k, w.Known(k.ID, use), now), nil
}

// Known returns what is known of a key whose use was read.
func (w *Watch) Known(keyID string, use map[int]usage.Version) Known {
	return Known{Versions: use, Since: w.Tracker.KnownSince(keyID)}
}

// read returns what is known of the use of a key. If the stored part cannot be read, it returns
// what is in memory, so that the judgement of a rollover delays neither a rotation nor the end of a
// version.
func (w *Watch) read(ctx context.Context, keyID string, now time.Time) Known {
	use, err := w.Uses.Read(ctx, keyID, now)
	if err != nil {
		w.Logger.Warn("the stored counts of uses of a key cannot be read; its rollover is judged by those since the plugin started",
			"key_id", keyID, "error", err)
		use = w.Uses.Live(keyID, now)
	}
	return w.Known(keyID, use)
}

// Amend adds events to next for what is planned for it, and for what has happened to its
// rollovers: a rotation that comes soon, clients that are still on an old version at the points of
// reminders, a change of health, and how rollovers have ended. prev is the key before the change. The
// use of the key is read only if there is a rollover to judge, and once.
func (w *Watch) Amend(ctx context.Context, prev, next *keyring.Key, r *role.Role, now time.Time) {
	c := keyring.Cause{Now: next.Now(now), Actor: keyring.ActorPeriodic}
	if at := upcoming(next, r, c.Now); clock.Reached(at, c.Now) {
		next.Announced = at.Add(r.Notify())
		next.AddEvent(c, keyring.EventRotationUpcoming, 0, "planned for "+clock.Stamp(next.Announced))
	}
	if next.Leased() {
		return
	}
	use := sync.OnceValue(func() Known { return w.read(ctx, next.ID, c.Now) })
	for _, v := range prev.Versions {
		if _, kept := next.Version(v.Number); kept {
			continue
		}
		if v.State == keyring.StateRetiring && !v.AwaitsRotation() { // it was removed as soon as it had ended
			v.AcceptedUntil = clock.NoLater(v.AcceptedUntil, c.Now)
			w.recordEnd(ctx, next, &v, r, use(), c)
		} else if isJudgedAgain(&v) {
			w.recordCompleted(ctx, next, &v, r, rolloverOf(next, &v, use(), c.Now).Judge(c.Now), c)
		}
	}
	for i := range next.Versions {
		v := &next.Versions[i]
		switch old, _ := prev.Version(v.Number); {
		case overlapEnded(prev, v):
			w.recordEnd(ctx, next, v, r, use(), c)
		case isJudgedAgain(&old) && v.State.Ended() && !v.LeftBehind():
			w.recordCompleted(ctx, next, v, r, rolloverOf(next, v, use(), c.Now).Judge(c.Now), c)
		case isJudgedAgain(v) && v.Health != "" && isFirstUsed(prev, next):
			if report := rolloverOf(next, v, use(), c.Now).Judge(c.Now); report.Status == OnTrack {
				v.Health = ""
			}
		case broughtBack(prev, v, c.Now):
			// Older plugins need to know how many uses were refused before.
			v.Health, v.StaleBefore = "", 0
			for _, s := range use().Versions[v.Number].Sources {
				v.StaleBefore += s.Stale
			}
		case isToJudge(next, v, r, c.Now):
			recordProgress(next, v, r, use(), c)
		}
	}
}

// Due returns when Amend has something to add next, zero for never.
func Due(k *keyring.Key, r *role.Role, now time.Time) time.Time {
	var due clock.Soonest
	due.Add(upcoming(k, r, now))
	if k.Leased() {
		return due.Time
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		whole := v.OverlapEnds.Sub(v.SupersededTime)
		if v.StateAt(now) != keyring.StateRetiring || v.AwaitsRotation() || whole <= 0 {
			continue
		}
		next := func(points []int, done int) {
			if i := slices.IndexFunc(points, func(p int) bool { return p > done }); i >= 0 {
				due.Add(v.SupersededTime.Add(whole * time.Duration(points[i]) / 100))
			}
		}
		next(r.Reminders, v.Reminded)
		next(looks, v.JudgedAtPercent)
	}
	return due.Time
}

// upcoming returns when the next rotation of k is to be announced: notify_before earlier. It is
// zero if there is nothing to announce, as while a refused rotation is tried again, or if that was
// done.
func upcoming(k *keyring.Key, r *role.Role, now time.Time) time.Time {
	planned := r.PlannedRotation(k, now)
	retried := k.Blocked != "" && !k.RotateAt.IsZero()
	if !planned.After(now) || retried || r.Notify() == 0 || k.Announced.Equal(planned) {
		return time.Time{}
	}
	return planned.Add(-r.Notify())
}

// isToJudge reports whether the rollover away from v is to be judged now: the overlap has
// passed another point at which that is due, or it is over and v is still accepted, because it
// has not drained. That is judged only when the tick is due to look at k again, or a sweep does so
// up to a minute early. So other changes of k do not wait until its use is read.
func isToJudge(k *keyring.Key, v *keyring.Version, r *role.Role, now time.Time) bool {
	heldOpen := v.StateAt(now) == keyring.StateRetiring && !now.Before(v.OverlapEnds) && k.DueMinute <= now.Unix()/60+1
	return heldOpen || passed(v, r.Reminders, now) > v.Reminded || passed(v, looks, now) > v.JudgedAtPercent
}

// recordProgress judges the rollover away from v, and records its health, and the clients that are
// still on v at the point of a reminder.
func recordProgress(k *keyring.Key, v *keyring.Version, r *role.Role, use Known, c keyring.Cause) {
	point, look := passed(v, r.Reminders, c.Now), passed(v, looks, c.Now)
	report := rolloverOf(k, v, use, c.Now).Judge(c.Now)
	lagging := slices.DeleteFunc(slices.Clone(report.Laggards), func(l Laggard) bool { return !l.counts })
	if point > v.Reminded && len(lagging) > 0 {
		detail := fmt.Sprintf("%d%% of the overlap is over; still on version %d: %s", point, v.Number, laggardNames(lagging))
		k.AddEvent(c, keyring.EventRolloverReminder, v.Number, detail)
	}
	if look > 0 && len(report.Laggards) == 0 {
		look = max(look, lookAgainAfter)
	}
	v.Reminded, v.JudgedAtPercent = max(point, v.Reminded), max(look, v.JudgedAtPercent)
	recordHealth(k, v, c, report)
}

// overlapEnded reports whether v was in its overlap before and is not accepted any more.
func overlapEnded(before *keyring.Key, v *keyring.Version) bool {
	old, was := before.Version(v.Number)
	return was && old.State == keyring.StateRetiring && !old.AwaitsRotation() && v.State.Ended()
}

// broughtBack reports whether v had ended before and is accepted now.
func broughtBack(before *keyring.Key, v *keyring.Version, now time.Time) bool {
	old, was := before.Version(v.Number)
	return was && old.StateAt(before.Now(now)).Ended() && v.AcceptedAt(now)
}

// judgeAgain is the JudgedAtPercent of a version that has ended, and whose rollover has not completed.
const judgeAgain = 100

// isJudgedAgain reports whether the rollover away from v is judged once more when v can no longer be restored.
func isJudgedAgain(v *keyring.Version) bool { return v.LeftBehind() && v.JudgedAtPercent == judgeAgain }

// isFirstUsed reports whether a change records the first use of a version.
func isFirstUsed(prev, next *keyring.Key) bool {
	return slices.ContainsFunc(next.EventsSince(prev), func(e keyring.Event) bool { return e.Type == keyring.EventVersionFirstUsed })
}

// recordEnd records that the rollover away from v, which has just ended, has failed or completed. If
// somebody has not been seen since, it is neither.
func (w *Watch) recordEnd(ctx context.Context, k *keyring.Key, v *keyring.Version, r *role.Role, use Known, c keyring.Cause) {
	report := rolloverOf(k, v, use, c.Now).Judge(c.Now)
	v.Health, v.JudgedAtPercent = "", judgeAgain
	switch {
	case report.Status == Failed || report.refused || report.aboutToFail:
		v.Health = string(Failed)
		k.AddEvent(c, keyring.EventRolloverFailed, v.Number, strings.Join(report.Evidence, "; "))
	case report.Status != OnTrack:
		v.Health = string(report.Status)
	default:
		w.recordCompleted(ctx, k, v, r, report, c)
	}
}

// recordCompleted records that the rollover away from v has completed, if nobody needs v any more.
func (w *Watch) recordCompleted(ctx context.Context, k *keyring.Key, v *keyring.Version, r *role.Role, report Report, c keyring.Cause) {
	if report.Clients != Safe || report.unproven {
		return
	}
	with := k
	if _, kept := k.Version(v.Number); !kept {
		with = k.Clone()
		with.Versions = slices.Insert(with.Versions, 0, *v)
	}
	if w.Uses.Drained(ctx, with, v.Number, min(r.DrainQuietPeriod, improveAfter(v)), c.Now).Drained {
		v.Health, v.JudgedAtPercent = "", 0
		k.AddEvent(c, keyring.EventRolloverCompleted, v.Number, strings.Join(report.Evidence, "; "))
	}
}

// improveAfter returns how long after its last change the health of a rollover may be recorded
// as better: a twelfth of the overlap, and at most an hour. What becomes worse is recorded at
// once. So a health that goes up and down is recorded once in that time.
func improveAfter(v *keyring.Version) time.Duration {
	return min(time.Hour, v.OverlapEnds.Sub(v.SupersededTime)/12)
}

// recordHealth records the health of a rollover if it has become worse than it was when
// recorded last, or better for long enough (see improveAfter). It reports whether it has.
func recordHealth(k *keyring.Key, v *keyring.Version, c keyring.Cause, report Report) (changed bool) {
	if v.Health == string(report.Status) || v.Health == "" && report.Status == OnTrack {
		return false
	}
	if !report.Status.WorseThan(Status(v.Health)) && c.Now.Before(v.HealthTime.Add(improveAfter(v))) {
		return false
	}
	v.Health, v.HealthTime = string(report.Status), c.Now
	events := map[Status]keyring.EventType{Stalled: keyring.EventRolloverStalled, AtRisk: keyring.EventRolloverAtRisk, Failed: keyring.EventRolloverFailed}
	if event, bad := events[report.Status]; bad {
		k.AddEvent(c, event, v.Number, strings.Join(report.Evidence, "; "))
	}
	return true
}

// looks are the points, in percent of the overlap, at which a rollover is judged in addition to
// those of reminders. Before half of the overlap is over nothing can be wrong yet.
var looks = []int{50, 60, 70, 80, 90, 95}

// lookAgainAfter is the last look that is left out once all clients have moved. The others are
// there for a client that goes back to the old version.
const lookAgainAfter = 80

// passed returns the last of the points, in percent of the overlap, that is over at now, or 0
// before the first.
func passed(v *keyring.Version, points []int, now time.Time) int {
	whole := v.OverlapEnds.Sub(v.SupersededTime)
	if v.StateAt(now) != keyring.StateRetiring || v.AwaitsRotation() || whole <= 0 {
		return 0
	}
	reached := 0
	for _, p := range points {
		if !now.Before(v.SupersededTime.Add(whole * time.Duration(p) / 100)) {
			reached = p
		}
	}
	return reached
}

// maxNamed bounds the laggards that one event names.
const maxNamed = 20

func laggardNames(laggards []Laggard) string {
	var names []string
	for _, l := range laggards {
		name := l.Source
		if l.Instance != "" {
			name = "instance " + l.Instance
		}
		if !l.LastUsed.IsZero() {
			name += " (" + clock.Stamp(l.LastUsed) + ")"
		}
		names = append(names, name)
	}
	return strings.Join(phrase.AtMost(names, maxNamed), ", ")
}
