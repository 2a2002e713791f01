// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Engine is the part of the secrets engine that a verifier needs. [OnVault] makes one
// that asks Vault; tests and other transports may have their own.
//
// The verifier does not trust the answers. One that contradicts itself, or an earlier
// one, counts as a failure.
type Engine interface {
	Sync(ctx context.Context, r SyncRequest) (SyncAnswer, error)
	Lookup(ctx context.Context, r LookupRequest) (LookupAnswer, error)
	Report(ctx context.Context, r Report) (ReportAnswer, error)
}

// Client is what [OnVault] needs of a client of Vault. Paths are relative to the mount
// of the engine. A *vaultclient.Client is one.
type Client interface {
	Read(ctx context.Context, path string, query url.Values, out any) error
	Write(ctx context.Context, path string, body, out any) error
}

// SyncRequest asks which keys and roles have changed.
type SyncRequest struct {
	Verifier, Boot string
	// Epoch and Seq come from the last good answer. An empty Epoch asks for a reset.
	Epoch string
	Seq   uint64
	// Skew is how far the wall clock here is ahead of Vault's.
	Skew time.Duration
	// MaxStale is Config.MaxStale. Older engines ignore it, and all fields below.
	MaxStale time.Duration
	// Stopped means that this is the last request: the verifier accepts nothing any more, and
	// has reported all uses.
	Stopped bool
	// Replaces is the Boot of before, if Boot is new because uses were lost, or that of the
	// process whose cache file this one has taken over.
	Replaces string
	// Unknown is how many requests were refused since the start because nobody has their key.
	// Accepted is how many were accepted, and is sent only together with Unknown.
	Accepted, Unknown uint64
}

// SyncAnswer is the answer to a SyncRequest.
type SyncAnswer struct {
	Epoch string `json:"epoch"`
	Seq   uint64 `json:"seq"`
	// Now is the time of Vault's clock, in milliseconds.
	Now time.Time `json:"now"`
	// Changed has the ids of the keys that changed after the Seq of the request, and
	// Roles the names of the roles whose limits changed.
	Changed []string `json:"changed"`
	Roles   []string `json:"roles"`
	// Reset means that every cached record must be fetched again before it is used.
	Reset bool `json:"reset"`
	// IDMarks show which key ids cannot exist, for 3 seconds after the request. They
	// are absent if the mount may accept a token without a mark, and with older
	// engines.
	IDMarks token.Marks `json:"id_marks,omitempty"`
	// ClientNetworks says whether reports are to have the networks of clients: "masked" or
	// "off". Older engines send none, and ignore networks.
	ClientNetworks string `json:"client_networks,omitempty"`
}

// LookupRequest asks for records by id and by digest. A first fill of the cache asks
// page by page instead: After is then the Next of the page before.
type LookupRequest struct {
	KeyIDs  []string       `json:"key_ids,omitempty"`
	Digests []token.Digest `json:"digests,omitempty"`
	// InMemory has ids, and digests in hexadecimal digits. The engine answers only
	// those for which it has to read nothing from storage. Older engines ignore them.
	InMemory []string `json:"in_memory,omitempty"`
	After    string   `json:"after,omitempty"`
	Limit    int      `json:"limit,omitempty"`
}

// LookupAnswer is the answer to a LookupRequest.
type LookupAnswer struct {
	Epoch string `json:"epoch"`
	// Seq is the position in the feed of changes that was read before the records were.
	Seq     uint64           `json:"seq"`
	Now     time.Time        `json:"now"`
	Records []*record.Record `json:"records"`
	// Missing has the ids and digests, as they were asked for, that belong to no key.
	// What is neither there nor in Records could not be looked up now.
	Missing []string `json:"missing"`
	Next    string   `json:"next"`
	// NoImports means that the mount has no imported tokens, so that no digest needs to
	// be looked up. Older engines never set it.
	NoImports bool `json:"no_imports"`
	// FromMemory means that the engine supports InMemory. Older engines never set it.
	FromMemory bool `json:"from_memory"`
}

// Report is a report of how keys were used. Verifier, Boot and Sequence identify it: if
// a report is sent again, the engine counts it once.
type Report struct {
	Verifier string `json:"verifier"`
	Boot     string `json:"boot"`
	Sequence uint64 `json:"sequence"`
	// ReportedThrough is the time up to which this report and those before it have
	// every use. It is zero if that is not known.
	ReportedThrough time.Time `json:"reported_through,omitzero"`
	Entries         []Use     `json:"entries"`
}

// Use counts how often one version of a key was used at one source. Refused uses are in
// entries of their own, one for each code.
type Use struct {
	KeyID    string    `json:"key_id"`
	Version  int       `json:"version"`
	Source   string    `json:"source,omitempty"`
	Count    uint64    `json:"count"`
	Refused  uint64    `json:"refused,omitempty"`
	LastUsed time.Time `json:"last_used,omitzero"`
	// Code is the reason why the uses were refused. Older engines ignore it.
	Code record.Code `json:"code,omitempty"`
	// Networks are those of the clients in CIDR notation, separated by commas, each once in a
	// report. NetworksComplete means that no accepted use came from another network, or from an
	// unknown one.
	Networks         string `json:"networks,omitempty"`
	NetworksComplete bool   `json:"networks_complete,omitempty"`
	// RefusedNetworks takes the place of Networks in an entry with a Code. Older engines ignore it: they
	// would take Networks for those of accepted uses.
	RefusedNetworks string `json:"refused_networks,omitempty"`
}

// ReportAnswer is the answer to a Report that the engine took.
type ReportAnswer struct {
	// Duplicate means that a report with this number had been counted before.
	Duplicate bool `json:"duplicate"`
	// Errors has the entries that were not counted, because of what is in them.
	Errors []EntryError `json:"errors"`
}

// EntryError says why an entry was not counted. Index is its place in the report.
type EntryError struct {
	Index int    `json:"index"`
	Error string `json:"error"`
}

// OnVault returns the engine that c reaches.
func OnVault(c Client) Engine { return onVault{c} }

type onVault struct{ client Client }

// Location returns the location of the client, or nothing if it does not have one.
func (v onVault) Location() string {
	if client, ok := v.client.(located); ok {
		return client.Location()
	}
	return ""
}

func (v onVault) Sync(ctx context.Context, r SyncRequest) (SyncAnswer, error) {
	query := url.Values{
		"verifier": {r.Verifier},
		"boot":     {r.Boot},
		"epoch":    {r.Epoch},
		"seq":      {strconv.FormatUint(r.Seq, 10)},
		"skew":     {strconv.FormatInt(r.Skew.Milliseconds(), 10)},
		// In whole seconds, rounded up: an incident waits for this long for a verifier
		// that is silent.
		"max_stale": {strconv.FormatInt(int64((r.MaxStale+time.Second-1)/time.Second), 10)},
	}
	if r.Stopped {
		query.Set("stopped", "true")
	}
	if r.Replaces != "" {
		query.Set("replaces", r.Replaces)
	}
	if r.Unknown > 0 {
		query.Set("unknown_keys", strconv.FormatUint(r.Unknown, 10))
		query.Set("accepted", strconv.FormatUint(r.Accepted, 10))
	}
	var answer SyncAnswer
	err := v.client.Read(ctx, "sync", query, &answer)
	return answer, err
}

func (v onVault) Lookup(ctx context.Context, r LookupRequest) (LookupAnswer, error) {
	var answer LookupAnswer
	err := v.client.Write(ctx, "lookup", r, &answer)
	return answer, err
}

func (v onVault) Report(ctx context.Context, r Report) (ReportAnswer, error) {
	var answer ReportAnswer
	err := v.client.Write(ctx, "usage", r, &answer)
	return answer, err
}
