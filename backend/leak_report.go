// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

const actorReport = "leak report"

// responses are the modes of incidents by the leak_response of a role.
var responses = map[string]incident.Mode{"rotate": incident.Replace, "revoke": incident.End, "alert": incident.Decide}

// takeReport opens incidents for the versions in a report that need one, see unanswered. If an earlier
// report has opened one that does the same, the report is counted there, once. If some tokens could
// not be looked up, it deals with the others and returns errTooManyMisses. If the key of some cannot
// be read, it does the same, and returns that error.
func (b *Backend) takeReport(ctx context.Context, c *call, lines []string) error {
	found, err := b.targetsOf(ctx, c, lines, maxLeaked)
	if err != nil {
		return err
	}
	if err := b.dealWithReported(ctx, c, found); err != nil {
		return err
	}
	if found.unasked {
		return errTooManyMisses
	}
	if len(found.damaged) > 0 { // whether such a token is right is not known, so it opens no incident
		return found.damaged[0].err
	}
	return nil
}

func (b *Backend) dealWithReported(ctx context.Context, c *call, found *foundTargets) error {
	if len(found.targets) == 0 {
		return nil
	}
	// One report at a time, so that two about the same key open one incident.
	c.leakReports.Lock()
	defer c.leakReports.Unlock()
	byMode, again := map[incident.Mode]*affected{}, map[string]bool{}
	for _, t := range found.targets {
		k, err := c.store.Key(ctx, t.KeyID)
		if err != nil {
			return err
		}
		if k == nil || !k.Deleted.IsZero() {
			continue
		}
		mode, err := c.responseTo(ctx, k, found.imported[k.ID])
		if err != nil {
			return err
		}
		if t.Versions, err = c.unanswered(ctx, k, t.Versions, mode, again); err != nil {
			return err
		}
		if len(t.Versions) == 0 {
			continue
		}
		known, err := c.incidents.Reported(ctx, t, mode)
		if err == nil && known != nil { // a failure may have kept the first report from being worked on
			err = c.incidents.Work(ctx, known.ID, maxLeaked)
		}
		if err != nil {
			return err
		}
		if known != nil {
			again[known.UID] = true
			continue
		}
		if byMode[mode] == nil {
			byMode[mode] = &affected{}
		}
		a := byMode[mode]
		a.targets, a.names = append(a.targets, t), append(a.names, k.NameOrID())
	}
	if err := c.incidents.ReportedAgain(ctx, again); err != nil {
		return err
	}
	for _, mode := range incident.Modes {
		if a := byMode[mode]; a != nil {
			if err := b.openReported(ctx, c, mode, a); err != nil {
				return err
			}
		}
	}
	return nil
}

// unanswered returns the reported versions of k for which mode does more than has been done: it would
// end a version that they concern for good, or earlier. The marks of the incidents that have dealt with
// the others are added to again.
func (c *call) unanswered(ctx context.Context, k *keyring.Key, reported []int, mode incident.Mode, again map[string]bool) (left []int, err error) {
	now := k.Now(c.store.Now())
	for _, number := range reported {
		needed := slices.ContainsFunc(k.Leaked(keyring.Leak{Versions: []int{number}}, now), func(concerned int) bool {
			v, _ := k.Version(concerned)
			return !v.HasLeaked() || mode.EndsAtOnce() && v.AcceptedAt(now)
		})
		if needed {
			left = append(left, number)
			continue
		}
		v, _ := k.Version(number)
		again[v.Incident] = true
		if v.AcceptedAt(now) {
			text := fmt.Sprintf("version %d of %s was reported as leaked while it is still accepted", number, k.NameOrID())
			if err := c.incidents.NoteReport(ctx, v.Incident, actorReport, text); err != nil {
				return nil, err
			}
		}
	}
	return left, nil
}

// responseTo returns what the role of a key says about leaks. For an imported token, which may
// have been guessed, and if the role cannot be read, a person has to decide.
func (c *call) responseTo(ctx context.Context, k *keyring.Key, imported bool) (incident.Mode, error) {
	r, err := c.keeper.RoleOf(ctx, k)
	if errors.Is(err, store.ErrDamaged) {
		return incident.Decide, nil
	}
	if err != nil {
		return "", err
	}
	if mode := responses[r.LeakResponse]; mode != "" && !imported {
		return mode, nil
	}
	return incident.Decide, nil
}

func (b *Backend) openReported(ctx context.Context, c *call, mode incident.Mode, a *affected) error {
	unique := make([]byte, 4)
	if _, err := io.ReadFull(b.rand, unique); err != nil {
		return fmt.Errorf("name an incident: %w", err)
	}
	a.text = namesText(a.names)
	i := &incident.Incident{
		ID:     "report-" + c.store.Now().Format("20060102") + "-" + hex.EncodeToString(unique),
		Reason: "reported as leaked", Actor: actorReport, QuietPeriod: incident.DefaultQuiet,
		Source: c.text(fieldSource), URL: c.text(fieldURL), Reports: 1,
	}
	_, err := b.beginIncident(ctx, c, i, mode, a)
	return err
}
