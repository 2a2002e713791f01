// SPDX-License-Identifier: MPL-2.0

package store

import (
	"fmt"
	"hash/fnv"
	"strings"
)

const (
	mountPath      = "mount/state"
	configPath     = "config"
	rolePrefix     = "role/"
	keyPrefix      = "key/"
	namePrefix     = "name/"
	importedPrefix = "imported/"
	memberPrefix   = "member/"
	duePrefix      = "due/"
	dueHourPrefix  = "dueh/"
	rolloverPrefix = "rollover/"
	usagePrefix    = "usage/"
	firstUsePrefix = "firstuse/"
	hookPrefix     = "webhook/"
	outboxPrefix   = "outbox/"
	claimPrefix    = "claim/"
	claimEndPrefix = "claimend/"
	reportsPath    = "reports"
	workPrefix     = "work/"
	donePrefix     = "done/"
	fencePrefix    = "charge/"
	endedPrefix    = "ended/"
	evidencePrefix = "evidence/"

	incidentPrefix       = "incident/"
	closedIncidentPrefix = "incidentclosed/"
	incidentPartPrefix   = "incidentpart/"
)

// Shards is the number of parts in which the members of a role are kept, so
// that a job can list them piece by piece.
const Shards = 256

// IsUsagePage reports whether path is where a page of use is stored.
func IsUsagePage(path string) bool { return strings.HasPrefix(path, usagePrefix) }

// SealWrapped lists the prefixes that hold key material of the mount itself.
func SealWrapped() []string { return []string{"mount/", hookPrefix} }

func memberPath(role, id string) string {
	return memberShardPrefix(role, ShardOf(id)) + id
}

func memberShardPrefix(role string, shard int) string {
	return fmt.Sprintf("%s%s/%02x/", memberPrefix, role, shard)
}

// ShardOf returns the part of its role's members that has the key with this id.
func ShardOf(id string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id))
	return int(h.Sum32() % Shards)
}

func dueMinutePrefix(minute int64) string { return fmt.Sprintf("%s%08d/", duePrefix, minute) }

func dueHourPath(hour int64) string { return fmt.Sprintf("%s%06d", dueHourPrefix, hour) }
