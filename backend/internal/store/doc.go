// SPDX-License-Identifier: MPL-2.0

// Package store is the only caller of logical.Storage: entries, indexes, the
// order of writes, caches and their invalidation.
//
// # Layout
//
//	mount/state                  the mount's keys and flags (seal-wrapped)
//	config                       the mount's configuration
//	role/<name>                  a role
//	key/<key_id>                 a key with all its versions: the commit
//	name/<name>                  → key_id
//	imported/<hmac>              → key_id, for tokens made elsewhere
//	member/<role>/<shard>/<id>   role → keys, in 256 shards
//	due/<minute>/<id>            what to look at in that minute
//	dueh/<hour>                  which minutes of that hour may hold something
//	rollover/<key_id>            keys with a rollover under way
//	usage/<page>                 use of keys, sharded by the hash of their ids
//	firstuse/<number>            first uses of keys that no page has yet
//	reports                      which usage reports were counted
//	webhook/<name>               webhooks (seal-wrapped: they hold secrets)
//	outbox/<webhook>/<event>     events that are still to be delivered to a webhook
//	claim/<day>/<hash>           claim codes, as hashes
//	claimend/<minute>/<claim>    claims that have to be looked at in that minute
//	work/<job>                   jobs under way
//	done/<job>                   the last result of each job
//	charge/<number>-<epoch>      processes that took charge of the mount, the latest with the highest number
//	ended/<key_id>               evidence of ended versions that is on no page yet
//	evidence/<time>-<id>-<n>     pages of evidence, by the first line on each
//	incident/<id>                incidents that are not closed
//	incidentclosed/<id>          closed incidents
//	incidentpart/<uid>/<part>    the keys that incidents name, which are too many for their entries
//
// # Order of writes
//
// One Put of key/<id> commits a transition. Index entries are written before
// it and are harmless when stale: a name or a member whose key does not exist
// or has another name or role is ignored, and a due entry that the key does not
// name is removed when its minute comes. Entries that the commit made stale
// are removed after it. If that fails, nothing is reported, because such an entry
// does no harm.
//
// Nothing here loads all keys, and only Store.Names lists all their names.
// Vault's Raft and in-memory storage walk the whole subtree below a listed
// prefix, so List is called only on prefixes that hold what is wanted and
// nothing else.
//
// # Where to begin
//
// store.go opens a mount, and shared.go has the caches and locks. commit.go writes keys: every
// change of one ends in CommitKey. load.go reads keys, index.go has the entries that lead to
// them, summaries.go keeps what lists show of them, and delete.go removes keys.
// due.go files a key under the minute in which something is
// due for it, due_minutes.go returns to the tick what is due, and due_hours.go keeps the
// markers of the minutes that have entries. All writes and reads of JSON are in entries.go.
package store
