// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"time"
)

// This file has the rules for which versions an incident concerns.

// concerns returns the versions of k that the work of the incident is about if it begins at t.
func (i *refIncident) concerns(k *refKey, t time.Time) []int {
	versions, named := i.keys[k.id]
	if !named && i.role != k.role {
		return nil
	}
	if versions != nil {
		return k.reach(versions)
	}
	now, settled := k.now(t), k.clone()
	settled.settle(now)
	from := soonest(now, i.opened)
	for _, v := range settled.versions {
		if v.accepted(now) || v.ended.After(from) || v.restorable.After(from) || v.forfeited.After(from) {
			versions = append(versions, v.number)
		}
	}
	return k.reach(versions)
}

// suspects returns the versions of k that undecided incidents name.
func (m *reference) suspects(k *refKey, t time.Time) (versions []int) {
	for _, i := range m.incidents {
		if i.state() == "decide" {
			versions = append(versions, i.concerns(k, t)...)
		}
	}
	return versions
}

// unlessSuspect returns change, with the rule that it may not extend or activate a version that an
// undecided incident names.
func (x *modelMachine) unlessSuspect(change func(*refKey, refRole) bool) func(*refKey, refRole) bool {
	return func(k *refKey, r refRole) bool {
		named, before := x.ref.suspects(k, x.now()), k.clone()
		return change(k, r) && !slices.ContainsFunc(k.versions, func(v *refVersion) bool {
			was := before.version(v.number)
			gains := v.state == "active" && was.state != "active" || !was.superseded.IsZero() && v.overlapEnds.After(was.overlapEnds)
			return gains && slices.Contains(named, v.number)
		})
	}
}

// burySuspects remembers the imported versions of a key that is being deleted, if an undecided incident
// names them.
func (m *reference) burySuspects(k *refKey, t time.Time) {
	for _, number := range m.suspects(k, t) {
		if v := k.version(number); v != nil && v.brought {
			m.buried[v.token] = true
		}
	}
}
