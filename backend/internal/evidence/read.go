// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"context"
	"maps"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// Query selects lines.
type Query struct {
	// From and To bound the time of the end: From is included, To is not. Zero is no bound.
	From, To time.Time
	// After is the Position of the last line of the answer before, empty for the first one.
	After string
	// Keys has the ids of the keys whose lines are wanted. If it is nil, all are.
	Keys map[string]bool
	// Limit is how many lines are returned at most.
	Limit int
}

func (q *Query) wants(keyID string) bool { return q.Keys == nil || q.Keys[keyID] }

// Found is the answer to a Query.
type Found struct {
	// Lines are in order of their ends, the oldest first.
	Lines []Line
	// More is set if there are more lines after these.
	More bool
	// Damaged is how many pages could not be read. Their lines are missing.
	Damaged int
	// Since is the time from which on no line is missing: the beginning of the evidence, or of
	// the retention.
	Since time.Time
}

// Read returns lines of versions that have ended, also of keys that were deleted. Lines older
// than the retention are left out.
func (l *Log) Read(ctx context.Context, q Query) (Found, error) {
	found := Found{}
	if err := l.Open(ctx); err != nil {
		return found, err
	}
	conf, err := l.store.Config(ctx)
	if err != nil {
		return found, err
	}
	now := l.store.Now()
	kept := now.Add(-conf.EvidenceRetention)
	found.Since = clock.NoLater(clock.Later(l.store.EvidenceSince(), kept), now)
	wanted := l.all()
	maps.DeleteFunc(wanted, func(id string, _ *waiting) bool { return !q.wants(id) })
	c, err := l.compare(ctx, wanted)
	if err != nil {
		return found, err
	}
	from := max(positionAt(clock.Later(q.From, kept)), q.After)
	var unfiled []int
	found.Damaged, err = l.pages.read(ctx, from, c, func(line *Line) bool {
		position := line.Position()
		switch {
		case position == q.After:
			return true
		case !q.To.IsZero() && !line.EndedTime.Before(q.To):
			return false
		case !q.wants(line.KeyID):
			return true
		case len(found.Lines) == q.Limit:
			found.More = true
			return false
		}
		if _, waits := c.put[position]; waits {
			unfiled = append(unfiled, len(found.Lines))
		}
		found.Lines = append(found.Lines, *line)
		return true
	})
	lines := make([]Line, len(unfiled))
	for i, at := range unfiled {
		lines[i] = found.Lines[at]
	}
	l.addUse(ctx, lines)
	for i, at := range unfiled {
		found.Lines[at] = lines[i]
	}
	return found, err
}

// all returns the waiting lines of all keys.
func (l *Log) all() map[string]*waiting {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.waiting)
}
