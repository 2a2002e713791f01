// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	verifiersPattern = "verifiers/?"
	verifierPattern  = "verifiers/(?P<id>.+)"

	fieldID = "id"

	// maxNamed is how many verifiers, or other things, a warning names.
	maxNamed = 5
)

func (b *Backend) pathVerifiers() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      verifiersPattern,
			DisplayAttrs: display("verifiers"),
			Fields:       pageFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.forwarded(b.listVerifiers, "List the verifiers, which check keys in memory.", "list", listAnswer("The "+
					"verifiers.")),
			},
			HelpSynopsis: "List the verifiers, which check keys in memory.",
			HelpDescription: `Lists the verifiers that have polled "sync" with a name in the last day, except those
that have signed off or restarted since. The id of a verifier is its name. If several
processes use the same name, their ids have a suffix after ~.`,
		},
		{
			Pattern:      verifierPattern,
			DisplayAttrs: display("verifier"),
			Fields:       fields{fieldID: textField("Id of the verifier, from LIST verifiers.")},
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ReadOperation: b.forwarded(b.readVerifier, "Read which changes a verifier has received.", "read",
					answers("The verifier.", fieldsOf[response.Verifier]())),
			},
			HelpSynopsis:    "Read which changes a verifier has received.",
			HelpDescription: `Shows the verifier's last request, received changes, usage reports and clock error.`,
		},
	}
}

func (b *Backend) listVerifiers(_ context.Context, c *call) (*logical.Response, error) {
	return c.listed(slices.Sorted(maps.Values(verifiers.LabelsOf(c.reports.Verifiers(b.clock.Now())))), nil)
}

var verifierIDShape = regexp.MustCompile(`^[A-Za-z0-9_.:/-]{1,128}(~[0-9a-f]{8})?$`)

// checkVerifierID checks the name of a verifier in a URL.
func checkVerifierID(id string) error {
	if !verifierIDShape.MatchString(id) {
		return badInput("id must be the name of a verifier, 1 to 128 of A-Z a-z 0-9 _ . : / -, and may end in ~ and 8 hexadecimal digits")
	}
	return nil
}

func (b *Backend) readVerifier(_ context.Context, c *call) (*logical.Response, error) {
	all := c.reports.Verifiers(b.clock.Now())
	v, err := findVerifier(all, c.text(fieldID))
	if err != nil {
		return nil, err
	}
	id := verifiers.LabelsOf(all)[v.Run]
	if id == v.Name {
		id = v.ByCaller()
	}
	poll, heard := c.verifiers.All()[v.Run]
	if heard {
		v.LastSeen = poll.LastSeen
	}
	now := c.store.Feed().Position()
	behind := int64(-1)
	if heard && poll.Position.Epoch == now.Epoch && poll.Position.Seq <= now.Seq {
		behind = int64(now.Seq - poll.Position.Seq) //nolint:gosec // both are numbers of changes, which fit
	}
	return responseOf(response.Verifier{
		ID: id, Name: v.Name, Caller: verifiers.DisplayCaller(v.Caller), Boot: v.Boot, Live: poll.Live, Seen: v.LastSeen, Heard: heard,
		Epoch: poll.Position.Epoch, Seq: poll.Position.Seq, Behind: behind, Skew: poll.Skew.Seconds(), Until: v.AcceptsUntil(), Reported: v.ReportedThrough,
		Accepted: &poll.Accepted, Unknown: &poll.Unknown, LastUnknown: poll.LastUnknown, Sources: c.verifiers.Sources(v.Run),
	}), nil
}

// findVerifier returns the verifier with this id. If several processes of one caller have it, that
// is the one that was heard from last.
func findVerifier(all []verifiers.Verifier, id string) (found verifiers.Verifier, err error) {
	for _, v := range all {
		switch {
		case v.ByStart() == id:
			return v, nil
		case v.Name != id && v.ByCaller() != id:
		case found.Name != "" && found.ID != v.ID:
			return found, badInput("id: several callers use this name, see LIST verifiers: %s", found.ByCaller())
		case found.Name == "" || v.LastSeen.After(found.LastSeen):
			found = v
		}
	}
	if found.Name == "" {
		return found, missing("no verifier %q has asked in the last day, or it has signed off", id)
	}
	return found, nil
}

// warnOfPromotion is called before the pending version is promoted. It adds a warning if
// verifiers that are alive may not know that version yet.
func (c *call) warnOfPromotion(k *keyring.Key) {
	pending, ok := k.Pending()
	if !ok {
		return
	}
	behind, live := c.verifiers.Behind(c.store.Feed().LastOf(k.ID))
	if len(behind) == 0 {
		return
	}
	names := make([]string, 0, len(behind))
	for _, v := range behind {
		names = append(names, v.Name)
	}
	c.warn(fmt.Sprintf("%d of %d verifiers that were heard from in the last %s had not followed the changes up to version %d when it was promoted: %s. "+
		"They ask Vault about it when they meet it; without Vault they answer that they do not know",
		len(behind), live, verifiers.LiveTime/time.Minute*time.Minute, pending.Number, namesText(names)))
}
