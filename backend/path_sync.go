// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

const (
	syncPattern = "sync"

	fieldVerifier = "verifier"
	fieldBoot     = "boot"
	fieldMaxStale = "max_stale"
	fieldIDMarks  = "id_marks"
	fieldStopped  = "stopped"
	fieldReplaces = "replaces"
	fieldAccepted = "accepted"
	fieldUnknown  = "unknown_keys"
)

func (b *Backend) pathSync() []*framework.Path {
	return []*framework.Path{{
		Pattern:      syncPattern,
		DisplayAttrs: display("changes"),
		Fields: fields{
			fieldEpoch:    inQuery(textField("The value of epoch in the previous response. Absent in the first request.")),
			fieldSeq:      inQuery(int64Field("The value of seq in the previous response. Absent in the first request.")),
			fieldVerifier: inQuery(textField("Name of the verifier, as in its usage reports.")),
			fieldBoot: inQuery(textField("A random string that the verifier chooses when it starts, as in its usage reports. It distinguishes verifiers with " +
				"the same name.")),
			fieldSkew: inQuery(int64Field("Milliseconds by which the verifier's clock is ahead of Vault's. Negative if it is behind.")),
			fieldMaxStale: inQuery(durationField("How long the verifier accepts cached keys if Vault does not respond. If it stops polling, " +
				"incidents wait for this time. By default 24h.")),
			fieldStopped: inQuery(boolField("Sign off: the verifier accepts no more keys, and has reported all uses. Then nothing waits for it.")),
			fieldReplaces: inQuery(textField("The boot that this one replaces: the previous one of this verifier, if it has lost unreported uses, " +
				"or that of the process whose cache file it has taken over.")),
			fieldAccepted: inQuery(int64Field("With unknown_keys: number of accepted requests since the start of the verifier.")),
			fieldUnknown:  inQuery(int64Field("Number of requests since its start that were refused because their API key is not from this mount.")),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.sync, "Poll for changed keys and roles.", "sync", answers("What has changed.", join(positionFields(), fields{
				"changed":           always(listField("Ids of the keys that have changed since the seq of the request.")),
				"roles":             always(listField("Names of changed roles. Look up all records of their keys again.")),
				"reset":             always(boolField("Whether to look up each record again before its next use, because the changes are unknown.")),
				fieldClientNetworks: always(textField("Whether to report the networks of clients at \"usage\": masked or off.")),
				fieldIDMarks: textField("Secret in base64 with which a verifier can refuse forged ids without a look-up, for 3 seconds from the " +
					"start of this request: the last two characters of an id are an HMAC-SHA-256 of its first ten. Absent if the mount has " +
					"imported keys, or keys of version 0.1.0."),
			}))),
		},
		HelpSynopsis: "Poll for changed keys and roles.",
		HelpDescription: `Verifiers, which check keys in memory, poll this path about once a second for changed
keys and roles. After the response to a change, the next poll returns it.

A version counts as drained only when all named verifiers have reported their uses at
"usage". A verifier without a name cannot report: no version counts as drained until 10
minutes after its last request, and then the quiet period starts again.`,
	}}
}

func (b *Backend) sync(ctx context.Context, c *call) (*logical.Response, error) {
	after, err := c.position()
	if err != nil {
		return nil, err
	}
	name := c.text(fieldVerifier)
	for _, field := range []string{fieldVerifier, fieldBoot, fieldReplaces} {
		if err := checkLabel(field, c.text(field)); err != nil {
			return nil, err
		}
	}
	now := b.clock.Now()
	delta := c.store.Feed().Since(after)
	if name != "" {
		c.rememberVerifier(ctx, verifiers.Run{ID: c.verifierID(name), Boot: c.text(fieldBoot)}, after, now)
	} else if !delta.Reset { // after a reset it accepts only what it looks up, and lookup notes that
		if c.reports.HeardUnnamed(c.caller(), now) {
			c.saveVerifiers(ctx)
		}
	}
	result := "changes"
	switch {
	case after.Epoch == "":
		result = "first"
	case delta.Reset:
		result = "reset"
	}
	b.count("syncs", "", result, 1)
	data := positionAnswer(delta.Position, now)
	data["changed"], data["roles"], data["reset"] = append([]string{}, delta.Keys...), append([]string{}, delta.Roles...), delta.Reset
	data[fieldClientNetworks] = store.NetworksOff
	if c.store.KeepsNetworks() {
		data[fieldClientNetworks] = store.NetworksMasked
	}
	if marks := c.store.LendMarks(); marks != nil {
		data[fieldIDMarks] = base64.StdEncoding.EncodeToString(marks)
	}
	return &logical.Response{Data: data}, nil
}

// rememberVerifier records what a verifier says about itself when it asks sync.
func (c *call) rememberVerifier(ctx context.Context, runID verifiers.Run, position feed.Position, now time.Time) {
	if c.flag(fieldStopped) {
		c.reports.SignOff(runID)
		c.verifiers.Forget(runID)
		return
	}
	if former := c.text(fieldReplaces); former != "" {
		c.reports.Replace(verifiers.Run{ID: runID.ID, Boot: former}, now)
	}
	runID, fresh := c.reports.Heard(runID, c.duration(fieldMaxStale), now)
	c.verifiers.Put(verifiers.Poll{
		Run: runID, Position: position, Skew: time.Duration(c.number64(fieldSkew)) * time.Millisecond,
		Accepted: c.number64(fieldAccepted), Unknown: c.number64(fieldUnknown),
	})
	if fresh {
		c.saveVerifiers(ctx)
	}
}

// saveVerifiers stores that a verifier exists, before it can accept a key. Otherwise an incident
// after a crash would not wait for it. If that fails, the verifier gets its answer all the same,
// and the next flush stores it.
func (c *call) saveVerifiers(ctx context.Context) {
	if err := c.reports.Save(ctx, c.store.PutReports); err != nil {
		c.logger.Warn("a new verifier could not be stored yet; after a crash, incidents would not wait for it", "error", err)
	}
}
