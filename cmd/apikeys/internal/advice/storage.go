// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"context"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
)

// An export has stopped if it was not seen for exportLate; the engine stores that every 10 minutes. After
// exportGone, it counts as switched off on purpose.
const (
	exportLate = 30 * time.Minute
	exportGone = 30 * 24 * time.Hour
)

// storage finds a mount that cannot store anything or is a copy, and an export that has stopped.
func storage(ctx context.Context, a *Advisor) (found []Finding, err error) {
	info, err := a.Engine.Info(ctx)
	if err != nil {
		return nil, err
	}
	if info.ReadOnly {
		found = append(found, Finding{Urgency: Urgent, Advice: Advice{
			Text: "The plugin cannot store anything, because it was started after Vault was unsealed: no key rotates, and leaked keys cannot be revoked. " +
				"If each node has the plugin's file, this makes another one the leader. A single node has to be restarted.",
			Command: a.Commands.StepDown(),
		}})
	}
	if info.CopyOf != "" {
		found = append(found, Finding{Urgency: Urgent, Advice: Advice{Text: fmt.Sprintf("This mount counts as a copy of the site %s: scheduled "+
			"rotations, jobs, incidents and webhooks wait, and keys can reach their version_ttl. If this server is that site, set APIKEYS_SITE=%[1]s "+
			"in the environment of each node, and restart it.", info.CopyOf)}})
	}
	if since := a.Now().Sub(info.Followed); info.CopyOf == "" && since > exportLate && since < exportGone {
		found = append(found, Finding{Urgency: Soon, Advice: Advice{Text: fmt.Sprintf("apikeys export -follow was last seen at about %s. If the "+
			"storage is lost, later revocations are lost with it. Its log says why it has stopped.", console.Date(info.Followed))}})
	}
	return found, nil
}
