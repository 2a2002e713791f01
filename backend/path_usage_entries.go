// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/vault/sdk/framework"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// unsavedFirstUses returns the first uses in entries that storage may not know yet.
func unsavedFirstUses(t *usage.Tracker, entries []usageEntry) []*usage.FirstUse {
	var firsts []*usage.FirstUse
	for _, e := range entries {
		if e.count == 0 || e.key.Leased() {
			continue
		}
		if first := t.FirstUse(e.lastUsed, e.key.ID, e.version.Number, e.source); first != nil {
			firsts = append(firsts, first)
		}
	}
	return firsts
}

// usageEntry is an entry of a verifier's report: uses of one version from one source.
type usageEntry struct {
	key            *keyring.Key
	version        keyring.Version
	source         string
	count, refused uint64
	lastUsed       time.Time
	// networks are those of the accepted uses, and refusedFrom those of the refused ones; zero for
	// uses whose network is unknown.
	networks, refusedFrom []record.Network
	// code is the reason for the refused uses, as the verifier reports it.
	code record.Code
}

// reason returns the code under which the refused uses are counted. Older verifiers do not
// report one: then it is known only if the version had ended.
func (e *usageEntry) reason() record.Code {
	if e.code == "" {
		return e.ended()
	}
	return e.code
}

// ended returns the code with which verify refuses the version because it has ended. It is
// empty if there were no refused uses, or if the last use came before the end. Which of the
// uses came after the end is not reported.
func (e *usageEntry) ended() record.Code {
	end := e.version.EndedAt(e.lastUsed)
	if e.refused == 0 || end.IsZero() || e.lastUsed.Before(end) {
		return ""
	}
	code := e.key.Verify(e.lastUsed, keyring.Limits{}, record.Query{Digest: e.version.Digest}).Code
	if !hasEnded(e.key, code, e.lastUsed) {
		return ""
	}
	return code
}

// stale returns how many uses were refused because the version had retired or expired.
func (e *usageEntry) stale() uint64 {
	if isStale(e.ended()) {
		return e.refused
	}
	return 0
}

// usageEntries returns the entries of a report that can be counted, and an answer for each of
// the others. uncounted is true if there may be accepted uses in those.
func (b *Backend) usageEntries(ctx context.Context, c *call, now time.Time) (entries []usageEntry, faults []any, uncounted bool, err error) {
	faults = []any{}
	for i, item := range c.items("entries") {
		entry, lost, err := b.usageEntry(ctx, c, item, now)
		if err != nil {
			resp, err := respond(err)
			if err != nil {
				return nil, nil, false, err
			}
			faults = append(faults, c.usageFault(i, item, resp.Data["error"]))
			uncounted = uncounted || lost
			continue
		}
		entries = append(entries, entry)
	}
	return entries, faults, uncounted, nil
}

// usageFault returns the answer to an entry that is not counted: its index, the id of its key,
// and the key's name if that is in memory.
func (c *call) usageFault(i int, item, fault any) map[string]any {
	answer := map[string]any{"index": i, "error": fault}
	entry, _ := item.(map[string]any)
	if id, _ := entry[fieldKeyID].(string); token.ValidID(id) {
		answer[fieldKeyID] = id
		if k := c.store.CachedKey(id); k != nil && k.Name != "" {
			answer[fieldName] = k.Name
		}
	}
	return answer
}

// usageEntry reads an entry of a report. If it cannot be counted, it returns an error, and lost
// is true if accepted uses may be in it.
func (b *Backend) usageEntry(ctx context.Context, c *call, item any, now time.Time) (entry usageEntry, lost bool, err error) {
	lost = true // until the count is known
	raw, ok := item.(map[string]any)
	if !ok {
		return entry, lost, badInput("entries must hold maps, got %s", kindName(item))
	}
	schema := usageEntryFields()
	in, err := decodeFields(schema, raw, true)
	if err != nil {
		return entry, lost, err
	}
	one := &call{engine: c.engine, req: c.req, in: &framework.FieldData{Raw: in.values, Schema: schema}}
	id, source := one.text(fieldKeyID), one.text(fieldSource)
	count, refused := one.number("count"), one.number("refused")
	lost = count != 0
	switch {
	case !token.ValidID(id):
		return entry, lost, badInput("key_id must be %d letters and digits", token.IDLength)
	case count < 0 || count > maxReported || refused < 0 || refused > maxReported:
		return entry, lost, badInput("count and refused must be between 0 and %d", maxReported)
	}
	if err := checkLabel(fieldSource, source); err != nil {
		return entry, lost, err
	}
	lastUsed, err := reportTime("last_used", one.text("last_used"), now)
	if err != nil {
		return entry, lost, err
	}
	k := c.store.CachedKey(id)
	if k == nil {
		k, err = b.readID(ctx, c, id)
	}
	switch {
	case errors.Is(err, store.ErrDamaged):
		c.logger.Warn("the stored entry of a key is damaged; its uses are counted as verifiers report them", "key_id", id, "error", err)
		k = standIn(id, one.number(fieldVersion), now)
	case err != nil:
		return entry, false, err
	case k != nil && !k.Deleted.IsZero() && refused > 0:
		// It is recorded that a compromised version is still tried, but not counted.
		count = 0
	case k == nil || !k.Deleted.IsZero():
		return entry, false, badInput("key_id: there is no such key")
	}
	version, ok := k.Version(one.number(fieldVersion))
	if !ok || version.Number < 1 {
		return entry, false, badInput("version: the key has no version %d", one.number(fieldVersion))
	}
	networks, err := c.networksIn(one, fieldNetworks, count)
	if err != nil {
		return entry, lost, err
	}
	refusedFrom, err := c.networksIn(one, fieldRefusedNetworks, refused)
	if err != nil {
		return entry, lost, err
	}
	if refused == 0 {
		refusedFrom = nil
	} else if len(refusedFrom) == 0 { // networks_complete of older verifiers is only about accepted uses
		refusedFrom = []record.Network{0}
	}
	return usageEntry{
		key: k, version: version, source: usage.SourceName(c.caller(), source), networks: networks, refusedFrom: refusedFrom,
		count: uint64(count), refused: uint64(refused), lastUsed: lastUsed, code: record.Code(one.text("code")),
	}, false, nil
}

// networksIn returns the networks in a field of an entry, which is about count uses. Unless the verifier says
// that there were no others, one of them is unknown.
func (c *call) networksIn(entry *call, field string, count int) ([]record.Network, error) {
	given := entry.list(field)
	if len(given) > maxReportedNetworks {
		return nil, badInput("%s must hold at most %d, got %d", field, maxReportedNetworks, len(given))
	}
	keep := c.store.KeepsNetworks()
	var networks []record.Network
	for _, text := range given {
		n, err := record.ParseNetwork(text)
		if err != nil {
			return nil, badInput("%s must be in CIDR notation, of /24 for IPv4 and of /48 for IPv6", field)
		}
		if keep {
			networks = append(networks, n)
		}
	}
	if count > 0 && (!keep || !entry.flag(fieldNetworksComplete)) {
		networks = append(networks, 0)
	}
	return networks, nil
}

// standIn returns a key with one version, in place of a key whose entry in storage cannot
// be read. The version may be in use: if that were not counted, it would look unused once
// the entry is mended. No end of it is known, and its first use is not recorded.
func standIn(id string, number int, now time.Time) *keyring.Key {
	return &keyring.Key{ID: id, Versions: []keyring.Version{{Number: number, FirstUsedTime: now}}}
}

// reportTime returns a time that a verifier reports: now if it is absent, and never a later
// time than now.
func reportTime(field, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return now, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return time.Time{}, badInput("%s must be a time as in RFC 3339", field)
	}
	if t.Sub(now) > maxSkew {
		return time.Time{}, badInput("%s lies more than %s in the future: check the verifier's clock", field, maxSkew)
	}
	if t.After(now) {
		t = now
	}
	return t.UTC(), nil
}
