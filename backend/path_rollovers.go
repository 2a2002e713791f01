// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	rolloversPattern = "rollovers/?"
	rolloverPattern  = "rollovers/(?P<name>.+)"

	fieldSort = "sort"

	// The values of sort.
	sortByName   = "name"
	sortByEnd    = "deadline"
	sortByHealth = "health"
)

func (b *Backend) pathRollovers() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      rolloversPattern,
			DisplayAttrs: display("rollovers"),
			Fields: join(pageFields(), fields{
				fieldSort: inQuery(byDefault(textField("name, deadline (the earliest end first) or health (failed, then stalled and at risk, then "+
					"all others, each by deadline). after works only with name."), sortByName)),
				fieldUse: inQuery(boolField("Add traffic_moved to key_info, and update each health, which takes longer.")),
			}),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.forwarded(b.listRollovers, "List the keys with a rollover in progress.", "list",
					answers("The rollovers.", fields{
						"keys": textsField("The names of the keys, in the order of sort."),
						"key_info": {Type: framework.TypeMap, Description: "A map by name, for the first 1000 names, with from, deadline, the last " +
							"recorded health and, with use, traffic_moved, as in rollovers/:name."},
						"health": {Type: framework.TypeMap, Description: "Number of rollovers of the mount, by last recorded health."},
						"doubtful": textsField("Names of up to 1000 of these keys whose current version was fetched at rotate-self from a network " +
							"where the key was never used. Absent if there are none."),
					})),
			},
			HelpSynopsis: "List the keys with a rollover in progress.",
			HelpDescription: `A rollover is the switch of clients from the old to the new version of a key. It lasts
while a version is pending, or an old version is accepted or can be restored.`,
		},
		{
			Pattern:      rolloverPattern,
			DisplayAttrs: display("rollover"),
			Fields:       nameFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ReadOperation: b.forwarded(b.readRollover, "Read the progress of a rollover, and which clients still use the old version.",
					"read", answers("The rollover.", fieldsOf[response.Rollover]())),
			},
			HelpSynopsis: "Read the progress of a rollover, and which clients still use the old version.",
			HelpDescription: `Shows which clients still use the old version of a key, and whether all of them will
switch in time. health is one of these:

on_track: all sources have moved to the new version, or there is still time.

stalled: more than half of the overlap has passed, and most requests still use the old version.

at_risk: 80% of the overlap or all of it has passed, and a source used the old version last.

failed: a source was refused with the old version and has not moved since, or the old
version has ended and the new one was never used.`,
		},
	}
}

func (b *Backend) listRollovers(ctx context.Context, c *call) (*logical.Response, error) {
	order := c.text(fieldSort)
	switch {
	case !slices.Contains([]string{sortByName, sortByEnd, sortByHealth}, order):
		return nil, badInput("sort must be %s, %s or %s", sortByName, sortByEnd, sortByHealth)
	case order != sortByName && c.text(fieldAfter) != "":
		return nil, badInput("after needs a list that is sorted by name: leave out sort, or use limit alone")
	}
	under, err := c.rollovers(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(under, func(a, b rolloverInProgress) int { return a.compare(&b, order) })
	names, byName, counts := make([]string, len(under)), make(map[string]*rolloverInProgress, len(under)), map[string]int{}
	var doubtful []string
	for i := range under {
		u := &under[i]
		if active, ok := u.key.Active(); ok && !active.DoubtedTime.IsZero() && len(doubtful) < maxItems {
			doubtful = append(doubtful, u.key.Name)
		}
		names[i], byName[u.key.Name] = u.key.Name, u
		counts[string(u.Report.Status)]++
	}
	if names, err = c.page(names); err != nil {
		return nil, err
	}
	info, ids := map[string]any{}, map[string]*rolloverInProgress{}
	for _, name := range names[:min(len(names), maxItems)] {
		u := byName[name]
		info[name], ids[u.key.ID] = response.Data(u.info()), u
	}
	if c.flag(fieldUse) {
		now := c.store.Now()
		c.uses.ReadEach(ctx, slices.Collect(maps.Keys(ids)), now, func(id string, use map[int]usage.Version, err error) {
			u := ids[id]
			all := rollover.Judge(u.key, c.watch.Known(id, use), now)
			if err != nil || len(all) == 0 {
				return
			}
			u.Judgement = all[0]
			one := u.info()
			one.Moved = &u.Report.Moved
			info[u.key.Name] = response.Data(one)
		})
	}
	resp := logical.ListResponseWithInfo(names, info)
	resp.Data["health"] = counts
	if len(doubtful) > 0 {
		resp.Data["doubtful"] = doubtful
	}
	return resp, nil
}

// rollovers returns the keys whose clients are changing to a new version.
func (c *call) rollovers(ctx context.Context) ([]rolloverInProgress, error) {
	ids, err := c.store.Rollovers(ctx)
	if err != nil {
		return nil, err
	}
	members, err := c.readMembers(ctx, ids, c.store.Summary)
	if err != nil {
		return nil, err
	}
	under, now := make([]rolloverInProgress, 0, len(ids)), c.store.Now()
	for i, id := range ids {
		if members[i].damaged {
			c.logger.Error("the stored entry of a key is damaged; its rollover is missing from the list", "key_id", id)
			continue
		}
		if k := members[i].key; k != nil && k.RollingOver() {
			under = append(under, rolloverInProgress{rollover.Recorded(k, now), k, k.NextEnd(now)})
			continue
		}
		// A crash has left this entry. If it cannot be deleted now, the next request tries again.
		_ = c.store.DropRollover(ctx, id)
	}
	return under, nil
}

// rolloverInProgress is the summary of a key in the list of rollovers, with the worst of its rollovers. ends is when its next
// old version ends, zero if no end is set.
type rolloverInProgress struct {
	rollover.Judgement
	key  *keyring.Key
	ends time.Time
}

func (u *rolloverInProgress) info() response.RolloverInfo {
	return response.RolloverInfo{From: u.From, Health: string(u.Report.Status), Deadline: u.Deadline}
}

// compare orders keys by health if order says so, then by their ends, those without one last, and
// then by name.
func (u *rolloverInProgress) compare(o *rolloverInProgress, order string) int {
	byName := strings.Compare(u.key.Name, o.key.Name)
	if order == sortByName {
		return byName
	}
	if mine, other := u.Report.Status.Urgency(), o.Report.Status.Urgency(); order == sortByHealth && mine != other {
		return other - mine
	}
	if u.ends.IsZero() != o.ends.IsZero() {
		return o.ends.Compare(u.ends)
	}
	return cmp.Or(u.ends.Compare(o.ends), byName)
}

func (b *Backend) readRollover(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	if !k.RollingOver() {
		return nil, missing("key %q has no rollover under way", k.Name)
	}
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return nil, err
	}
	now := c.store.Now()
	use, err := c.uses.Read(ctx, k.ID, k.Now(now))
	if err != nil {
		return nil, err
	}
	all := rollover.Judge(k, c.watch.Known(k.ID, use), now)
	named, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	s := &refusals.Subject{Key: k, Role: r, Use: use, Suspects: named.versionsOf(k, now), Now: now}
	need := s.Need(all, c.judged(s))
	progress := rolloverAnswer(k.ID, all)
	progress.Versions, progress.Clients, progress.Remedy = judgementsAnswer(s, all), string(need.Clients), remedyOf(need.Advice)
	progress.HelpVersion, progress.HelpDeadline = need.Version, need.Deadline
	return responseOf(progress), nil
}

// rolloverAnswer describes the rollovers of a key: in full the worst one, which is the first in
// all, and in short each that needs attention.
func rolloverAnswer(keyID string, all []rollover.Judgement) response.Rollover {
	r, report := all[0].Rollover, all[0].Report
	progress := response.Rollover{
		KeyID: keyID, From: r.From, To: r.To, Moved: report.Moved, Health: string(report.Status), Evidence: report.Evidence,
		Deadline: r.Deadline, OverlapEnds: r.Planned, Laggards: laggardsAnswer(report.Laggards), Left: report.Lagging,
	}
	for _, s := range r.Sources {
		progress.Sources = append(progress.Sources, response.RolloverSource{
			Source: s.Name, OldRecent: s.Old.Recently, NewRecent: s.New.Recently, OldRefused: s.Old.Refused, OldUsed: s.Old.LastUsed, NewUsed: s.New.LastUsed,
		})
	}
	for _, i := range r.Instances {
		progress.Instances = append(progress.Instances, response.Instance{Name: i.Name, Version: i.Version, Time: i.Time})
	}
	return progress
}

func judgementsAnswer(s *refusals.Subject, all []rollover.Judgement) (versions []response.Leaving) {
	for _, l := range slices.SortedFunc(slices.Values(all), func(a, b rollover.Judgement) int { return b.From - a.From }) {
		if !l.Concerns() {
			continue
		}
		v, _ := s.Key.Version(l.From)
		uid, _ := s.Suspects.Tainted(s.Key, &v)
		versions = append(versions, response.Leaving{
			From: l.From, Health: string(l.Report.Status), Deadline: l.Deadline, Laggards: laggardsAnswer(l.Report.Laggards),
			Period: seconds(s.Extension(l.From)), Incident: incident.IDOf(uid),
		})
	}
	return versions
}

func laggardsAnswer(all []rollover.Laggard) (laggards []response.Laggard) {
	for _, l := range all {
		one := response.Laggard{Source: l.Source, Instance: l.Instance, Used: l.LastUsed, Recent: l.Recently}
		for _, n := range l.Networks {
			one.Networks = append(one.Networks, response.ClientNetwork{Network: n.Network.String(), First: n.First, Used: n.Last})
		}
		laggards = append(laggards, one)
	}
	return laggards
}
