// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// cacheVersion is the version of the format of cache files. A file of another version counts as
// none.
const cacheVersion = 1

// cacheLine is one line of a cache file: the CRC-32 of a JSON object, and the object. The first line
// is the head. Each of the others has one of the other fields, and changes what those before it say.
//
// A file has what a verifier would accept, and nothing that it could present: digests, no keys.
type cacheLine struct {
	Head *cacheHead `json:"head,omitempty"`
	Feed *feedLine  `json:"feed,omitempty"`
	// Record is the record of a key, which is current up to the position Seq in the feed.
	Record *record.Record `json:"record,omitempty"`
	Seq    uint64         `json:"seq,omitempty"`
	// Gone is the id of a key of which no version can be accepted any more.
	Gone string `json:"gone,omitempty"`
	// Reported is set in the last line of a process that has reported all uses.
	Reported bool `json:"reported,omitempty"`
}

type cacheHead struct {
	Version int `json:"version"`
	// Vault is the address, the namespace and the mount of the engine.
	Vault string `json:"vault"`
}

// feedLine is an answer of the feed, or the state after it.
type feedLine struct {
	// Boot is that of the verifier that got the answer.
	Boot string `json:"boot"`
	feedPosition
	// Reset means that no record before this line counts any more.
	Reset   bool     `json:"reset,omitempty"`
	Changed []string `json:"changed,omitempty"`
	Roles   []string `json:"roles,omitempty"`

	// Vault is Vault's time in the last good answer. Sent and Received are how long ago that was
	// asked for and answered, at the time Written.
	Vault    time.Time     `json:"vault_time"`
	Sent     time.Duration `json:"sent_ago"`
	Received time.Duration `json:"received_ago"`
	// Left is how long the records may still be accepted at that time, of MaxStale.
	Left     time.Duration `json:"left"`
	MaxStale time.Duration `json:"max_stale"`
	Written  moment        `json:"written"`
}

// feedPosition is a position in the feed of changes.
type feedPosition struct {
	Epoch string `json:"epoch"`
	Seq   uint64 `json:"seq"`
}

// cached is what a cache file says: the records of keys that the feed has not named since, and the
// last line about the feed.
type cached struct {
	last    feedLine
	records []*record.Record
	// reported means that the verifier that has written the last line has reported all uses.
	reported bool
	// whole is the length of the file without a last line that was not written completely.
	whole int64
}

var errDamaged = errors.New("it is damaged")

// parseCache reads the content of a cache file about the engine at vault.
func parseCache(content []byte, vault string) (*cached, error) {
	type entry struct {
		record *record.Record
		seq    uint64
	}
	entries, changed, roles := map[string]entry{}, map[string]uint64{}, map[string]uint64{}
	c := &cached{whole: int64(bytes.LastIndexByte(content, '\n') + 1)}
	lines, err := decodeLines(content[:c.whole])
	switch {
	case err != nil:
		return nil, err
	case len(lines) == 0 || lines[0].Head == nil || lines[0].Head.Version != cacheVersion:
		return nil, errors.New("it has another format")
	case lines[0].Head.Vault != vault:
		return nil, fmt.Errorf("it belongs to %s", lines[0].Head.Vault)
	}
	for i := range lines[1:] {
		line := &lines[1+i]
		switch {
		case line.Feed != nil:
			if line.Feed.Reset {
				clear(entries)
				clear(changed)
				clear(roles)
			}
			for _, id := range line.Feed.Changed {
				changed[id] = line.Feed.Seq
			}
			for _, name := range line.Feed.Roles {
				roles[name] = line.Feed.Seq
			}
			c.last, c.reported = *line.Feed, false
		case line.Record != nil:
			if checkRecord(line.Record) != nil {
				return nil, errDamaged
			}
			if line.Seq >= entries[line.Record.KeyID].seq {
				entries[line.Record.KeyID] = entry{line.Record, line.Seq}
			}
		case line.Reported:
			c.reported = true
		default:
			delete(entries, line.Gone)
		}
	}
	if c.last.Epoch == "" {
		return nil, errDamaged
	}
	c.records = make([]*record.Record, 0, len(entries))
	for id, e := range entries {
		if e.seq >= changed[id] && e.seq >= roles[e.record.Role] {
			c.records = append(c.records, e.record)
		}
	}
	return c, nil
}

// decodeLines decodes whole lines, on all processors: requests get no answer from the cache until then.
func decodeLines(content []byte) ([]cacheLine, error) {
	texts := slices.Collect(bytes.Lines(content))
	lines := make([]cacheLine, len(texts))
	var group errgroup.Group
	part := len(texts)/runtime.GOMAXPROCS(0) + 1
	for from := 0; from < len(texts); from += part {
		group.Go(func() error {
			for i := from; i < min(from+part, len(texts)); i++ {
				if err := decodeLine(texts[i], &lines[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return lines, group.Wait()
}

// sumLength is the length of the checksum before each line, with the space after it.
const sumLength = 9

func decodeLine(text []byte, into *cacheLine) error {
	if len(text) <= sumLength {
		return errDamaged
	}
	sum, err := strconv.ParseUint(string(text[:sumLength-1]), 16, 32)
	if err != nil || uint32(sum) != crc32.ChecksumIEEE(text[sumLength:]) || json.Unmarshal(text[sumLength:], into) != nil {
		return errDamaged
	}
	return nil
}

// appendLine appends line to a cache file that is in memory.
func appendLine(to *bytes.Buffer, line *cacheLine) error {
	text, err := json.Marshal(line)
	if err != nil {
		return fmt.Errorf("write the cache file: %w", redacted(errBadRecord)) // the error may show a value
	}
	text = append(text, '\n')
	_, _ = fmt.Fprintf(to, "%08x %s", crc32.ChecksumIEEE(text), text) // a buffer never fails
	return nil
}

// moment is a time of this machine. Boot and Uptime are there if the system has an id for each start
// of the machine, and a clock that goes on whatever is done to the wall clock.
type moment struct {
	Boot   string        `json:"boot,omitempty"`
	Uptime time.Duration `json:"uptime,omitempty"`
	Wall   time.Time     `json:"wall"`
}

// since returns how much time has passed since former. It is negative if that is in the future.
func (m moment) since(former moment) time.Duration {
	if m.Boot != "" && m.Boot == former.Boot {
		return m.Uptime - former.Uptime
	}
	return m.Wall.Sub(former.Wall)
}
