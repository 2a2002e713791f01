// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"slices"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const historyPattern = "history/(?P<name>.+)"

func (b *Backend) pathHistory() []*framework.Path {
	return []*framework.Path{{
		Pattern:      historyPattern,
		DisplayAttrs: display("key-history"),
		Fields:       nameFields(),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.local(b.readHistory, "Read the changes of a key.", "read", answers("The history.", fieldsOf[response.History]())),
		},
		HelpSynopsis: "Read the changes of a key.",
		HelpDescription: `Returns the last 100 changes of a key, including automatic ones, which Vault's audit log
lacks.`,
	}}
}

func (b *Backend) readHistory(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	history := response.History{KeyID: k.ID}
	for _, e := range slices.Backward(k.History) {
		history.Transitions = append(history.Transitions, response.Transition{
			Time: e.Time, Type: string(e.Type), Version: e.Version, Actor: e.Actor, EntityID: e.EntityID, Accessor: e.Accessor, Reason: e.Reason, Detail: e.Detail,
		})
	}
	return responseOf(history), nil
}
