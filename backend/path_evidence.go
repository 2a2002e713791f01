// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	evidencePattern = "evidence"

	fieldFrom = "from"
	fieldTo   = "to"
)

func (b *Backend) pathEvidence() []*framework.Path {
	return []*framework.Path{{
		Pattern:      evidencePattern,
		DisplayAttrs: display("evidence"),
		Fields: fields{
			fieldFrom:  inQuery(textField("Return only versions that ended at this RFC 3339 time or later.")),
			fieldTo:    inQuery(textField("Return only versions that ended before this RFC 3339 time.")),
			fieldAfter: inQuery(textField("The value of next in the previous response. Absent for the first page.")),
			fieldLimit: inQuery(byDefault(intField("Maximum number of versions in the response, from 1 to 1000."), maxItems)),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readEvidence, "Read which versions have ended, with time, user and reason.", "read",
				answers("The versions.", fieldsOf[response.EndedPage]())),
		},
		HelpSynopsis: "Read which versions have ended, with time, user and reason.",
		HelpDescription: `Returns each version that has ended, including those of deleted keys, for the evidence_retention of
"config".

An ended version appears within a minute or two, and disappears if it is restored.
Leased keys are omitted, unless they were compromised.`,
	}}
}

func (b *Backend) readEvidence(ctx context.Context, c *call) (*logical.Response, error) {
	q := evidence.Query{After: c.text(fieldAfter), Limit: c.number(fieldLimit)}
	if q.Limit < 1 || q.Limit > maxItems {
		return nil, badInput("limit must be from 1 to %d", maxItems)
	}
	if q.After != "" && !evidence.ValidPosition(q.After) {
		return nil, badInput("after must be the next of an answer of this path, or empty at the beginning")
	}
	var err error
	if q.From, err = c.time(fieldFrom); err != nil {
		return nil, err
	}
	if q.To, err = c.time(fieldTo); err != nil {
		return nil, err
	}
	if !q.From.IsZero() && !q.To.IsZero() && !q.From.Before(q.To) {
		return nil, badInput("from must be before to")
	}
	found, err := c.evidence.Read(ctx, q)
	if err != nil {
		return nil, err
	}
	if found.Damaged > 0 {
		c.warn(fmt.Sprintf("%d stored parts of the evidence cannot be read, and what they say is missing: see the log", found.Damaged))
	}
	page := response.EndedPage{Complete: found.Since.Add(time.Second - 1)} // rounded up, because before it some may be missing
	for i := range found.Lines {
		page.Versions = append(page.Versions, evidenceAnswer(&found.Lines[i]))
	}
	if found.More {
		page.Next = found.Lines[len(found.Lines)-1].Position()
	}
	return responseOf(page), nil
}

// time returns a field with a time, zero if it is absent or empty.
func (c *call) time(field string) (time.Time, error) {
	text := c.text(field)
	if text == "" {
		return time.Time{}, nil
	}
	t, ok := parseTime(text)
	if !ok {
		return t, badInput("%s must be a time as in RFC 3339, such as 2027-01-31T00:00:00Z", field)
	}
	return t, nil
}

func evidenceAnswer(l *evidence.Line) response.Ended {
	return response.Ended{
		KeyID: l.KeyID, Name: l.Name, Role: l.Role, Version: l.Version, Imported: l.Imported, State: l.State, SupersededBy: l.SupersededBy,
		Created: l.CreatedTime, CreatedBy: l.CreatedBy, CreatedByID: l.CreatedByID, LastAccepted: l.LastAccepted,
		Ended: l.EndedTime, By: l.EndedBy, ByID: l.EndedByID, Reason: l.Reason, Detail: l.Detail,
	}
}
