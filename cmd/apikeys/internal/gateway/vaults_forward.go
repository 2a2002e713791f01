// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
)

// reply is the answer of a Vault to the request of a customer, or the reason why there is none.
type reply struct {
	status int
	body   []byte
	err    error
}

// notHeld is the answer of the engine to a key that it does not accept, whatever the reason.
const notHeld = "api_key is not a key that can be replaced here: it is unknown, has ended, or may not be used from this address, or its role does not allow it"

// anyRelease is a Vault whose engine may be older than the gateway.
type anyRelease struct{ handover.Vault }

// Forward sends a claim once more without its request_id if the engine does not know that field. The page
// would take the refusal for that of a used link.
func (v anyRelease) Forward(ctx context.Context, path string, object []byte, from string) (int, []byte, error) {
	status, answer, err := v.Vault.Forward(ctx, path, object, from)
	if path != "claim" || status != http.StatusBadRequest || !bytes.Contains(answer, []byte(`\"request_id\" is not a field of this path`)) {
		return status, answer, err
	}
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(object, &fields) // the handover listener passes on only objects
	delete(fields, "request_id")
	object, _ = json.Marshal(fields)
	return v.Vault.Forward(ctx, path, object, from)
}

// Forward implements handover.Vault for several Vaults. A request with a key goes to the Vault of that
// key, a report of leaks to the Vaults of its keys, and a claim code, which has no prefix, to all.
func (vs *vaults) Forward(ctx context.Context, path string, object []byte, from string) (int, []byte, error) {
	var r reply
	switch path {
	case "claim":
		bodies := map[*vault][]byte{}
		for _, v := range vs.all {
			bodies[v] = object
		}
		r = forwardAll(ctx, path, bodies, from, true)
	case "report-leak":
		r = vs.reportLeak(ctx, object, from)
	default:
		var request struct {
			APIKey string `json:"api_key"`
		}
		_ = json.Unmarshal(object, &request) // what is no text belongs to no key
		r = refusedReply(notHeld)
		if v := vs.of(request.APIKey); v != nil {
			r = forwardAll(ctx, path, map[*vault][]byte{v: object}, from, true)
		}
	}
	return r.status, r.body, r.err
}

// forwardAll sends each Vault its body, all at the same time. If one success is enough, it returns the
// first. Otherwise it returns the worst reply, so that an outage or a rate limit never looks like the
// final answer of another Vault.
func forwardAll(ctx context.Context, path string, bodies map[*vault][]byte, from string, oneIsEnough bool) (worst reply) {
	replies := make(chan reply, len(bodies))
	for v, body := range bodies {
		go func() {
			status, answer, err := v.customers.Forward(ctx, path, body, from)
			replies <- reply{status, answer, labelled(v.label, err)}
		}()
	}
	for range bodies {
		switch r := <-replies; {
		case oneIsEnough && r.status == http.StatusOK:
			return r
		case worst.err == nil && (r.err != nil || r.status > worst.status):
			worst = r
		}
	}
	return worst
}

// reportLeak divides a report among the Vaults of its keys.
func (vs *vaults) reportLeak(ctx context.Context, object []byte, from string) reply {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(object, &fields) // the handover listener passes on only objects
	texts := []string{""}
	if json.Unmarshal(fields["tokens"], &texts[0]) != nil && json.Unmarshal(fields["tokens"], &texts) != nil {
		texts = nil
	}
	lines, received := vs.divide(texts)
	if received == 0 {
		return refusedReply("tokens is required: a list of API keys, or a text with commas or line breaks between them")
	}
	bodies := map[*vault][]byte{}
	for v, own := range lines {
		fields["tokens"], _ = json.Marshal(own) // texts and valid JSON can be encoded
		bodies[v], _ = json.Marshal(fields)
	}
	r := forwardAll(ctx, "report-leak", bodies, from, false)
	if r.status == http.StatusOK {
		r.body, _ = json.Marshal(map[string]map[string]int{"data": {"received": received}})
	}
	return r
}

// divide returns for each Vault the lines of texts with only its own keys, and the number of all keys.
// Keys of one line stay together, because an imported key can have a comma in it.
func (vs *vaults) divide(texts []string) (lines map[*vault][]string, keys int) {
	lines = map[*vault][]string{}
	for line := range strings.Lines(strings.Join(texts, "\n")) {
		parts := map[*vault][]string{}
		for part := range strings.SplitSeq(strings.TrimSpace(line), ",") {
			if strings.TrimSpace(part) == "" {
				continue
			}
			keys++
			for _, v := range vs.toldOfLeak(part) {
				parts[v] = append(parts[v], part)
			}
		}
		for v, own := range parts {
			lines[v] = append(lines[v], strings.Join(own, ","))
		}
	}
	return lines, keys
}

// refusedReply returns an error in the form of Vault's.
func refusedReply(text string) reply {
	body, _ := json.Marshal(map[string][]string{"errors": {text}})
	return reply{status: http.StatusBadRequest, body: body}
}
