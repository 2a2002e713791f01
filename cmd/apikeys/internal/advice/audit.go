// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"context"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// secretFields are the fields of requests or responses that can have an API key, a claim code or the
// secret of a webhook.
var secretFields = []string{"api_key", "batch_input", "code", "import_key", "import_previous", "secret", "tokens"}

// unhashedSecrets finds a mount that is tuned to write secrets to the audit log.
func unhashedSecrets(ctx context.Context, a *Advisor) ([]Finding, error) {
	tuning, err := a.Engine.Tuning(ctx)
	if engine.HasAnswered(err) {
		return nil, nil // the server does not show its settings, or has none, as that of apikeys dev
	}
	if err != nil {
		return nil, err
	}
	var exposed []string
	command := append([]string{"vault", "secrets", "tune"}, a.Commands.server()...)
	for _, side := range []struct {
		name   string
		fields []string
	}{{"request", tuning.RequestFields}, {"response", tuning.ResponseFields}} {
		var kept []string
		for _, field := range side.fields {
			if slices.Contains(secretFields, field) {
				exposed = append(exposed, field+" of "+side.name+"s")
			} else {
				kept = append(kept, field)
			}
		}
		if len(kept) == len(side.fields) {
			continue
		}
		if len(kept) == 0 {
			kept = []string{""} // empties the list
		}
		for _, field := range kept {
			command = append(command, "-audit-non-hmac-"+side.name+"-keys="+field)
		}
	}
	if len(exposed) == 0 {
		return nil, nil
	}
	return []Finding{{Urgency: Urgent, Advice: Advice{
		Text: "Vault writes secrets to its audit log without hashing them: " + strings.Join(exposed, ", ") + ". A claim code in the log gives " +
			"access to its key. This stops it, and needs the policy installer. Then replace the keys and codes that are in the log.",
		Command: join(append(command, a.Commands.Mount+"/")),
	}}}, nil
}
