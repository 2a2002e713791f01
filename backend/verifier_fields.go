// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

const (
	fieldEpoch = "epoch"
	fieldSeq   = "seq"
	fieldSkew  = "skew"
	fieldNow   = "now"

	// clockFormat is RFC 3339 with milliseconds. Verifiers set their clocks by it.
	clockFormat = "2006-01-02T15:04:05.000Z07:00"
	// maxReportedSkew is the largest skew of a verifier's clock that a request can give, in
	// milliseconds: a hundred years.
	maxReportedSkew = 100 * 366 * 24 * 3600 * 1000
)

// positionFields are the fields in every answer to a verifier.
func positionFields() fields {
	return fields{
		fieldEpoch: always(textField("A random string that changes when the engine restarts. seq then begins again.")),
		fieldSeq:   always(int64Field("Number of the last change, within epoch.")),
		fieldNow:   always(textField("Vault's time in RFC 3339 format, with milliseconds.")),
	}
}

func positionAnswer(p feed.Position, now time.Time) map[string]any {
	return map[string]any{fieldEpoch: p.Epoch, fieldSeq: p.Seq, fieldNow: now.UTC().Format(clockFormat)}
}

// position returns the position in the feed that a request gives.
func (c *call) position() (feed.Position, error) {
	p := feed.Position{Epoch: c.text(fieldEpoch)}
	if err := checkLabel(fieldEpoch, p.Epoch); err != nil {
		return p, err
	}
	seq := c.number64(fieldSeq)
	if seq < 0 {
		return p, badInput("seq must be the seq of an answer, from 0")
	}
	p.Seq = uint64(seq)
	if skew, _ := c.in.Raw[fieldSkew].(int64); skew > maxReportedSkew || skew < -maxReportedSkew {
		return p, badInput("skew must be milliseconds, between -%d and %d", maxReportedSkew, maxReportedSkew)
	}
	return p, nil
}

// verifierID returns the id of a verifier with this name that belongs to the caller.
func (c *call) verifierID(name string) verifiers.ID {
	return verifiers.ID{Caller: c.caller(), Name: name}
}
