// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"errors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// Summary is Key for lists. The result has at least what keyring.Key.Summary has, and must not be committed.
// Storage is read for the first list after a start, and for keys whose summaries do not fit into their cache.
func (s *Store) Summary(ctx context.Context, id string) (*keyring.Key, error) {
	if k, ok := s.summaries.glance(id); ok {
		return k, nil
	}
	if k, ok := s.keys.glance(id); ok {
		return k, nil
	}
	fill := s.summaries.reading(id)
	k, err := s.readKey(ctx, id)
	if k == nil {
		return nil, err
	}
	if s.LostFromDueIndex(k.DueMinute) {
		s.Reindex.Add(id)
	}
	if k = k.Summary(); s.summaries.hasRoom(id) { // else each list would evict what the next one begins with
		fill(k)
	}
	return k, nil
}

// summarizer observes each write of a key, and keeps the cache of summaries up to date. It passes each call
// on to next.
type summarizer struct {
	caches *shared
	next   listener[string]
}

// errUncertain tells the cache of summaries that a write of a key has failed.
var errUncertain = errors.New("the write may still take effect")

func (o summarizer) Changed(id string)   { o.renew(id); o.next.Changed(id) }
func (o summarizer) Unchanged(id string) { o.renew(id); o.next.Unchanged(id) }

func (o summarizer) Uncertain(id string) {
	o.caches.summaries.writing(id).done(errUncertain)
	o.next.Uncertain(id)
}

func (o summarizer) Forgotten(id string) {
	o.caches.summaries.remove(id)
	o.next.Forgotten(id)
}

// renew replaces the summary of a key that was stored or removed. A key that was never rotated is hardly
// larger than its summary, and gets one only from a list.
func (o summarizer) renew(id string) {
	summaries := o.caches.summaries
	_, had := summaries.glance(id)
	summaries.writing(id).done(nil)
	fill := summaries.reading(id)
	if k, ok := o.caches.keys.glance(id); ok && (had || !k.Leased() && k.Latest() > 1) {
		fill(k.Summary())
	}
}
