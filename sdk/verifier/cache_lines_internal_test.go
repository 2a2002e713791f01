// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// BenchmarkReadCacheFile reads a file with 50,000 keys, each with two versions.
func BenchmarkReadCacheFile(b *testing.B) {
	now := time.Now().UTC()
	var file bytes.Buffer
	write := func(line cacheLine) {
		if err := appendLine(&file, &line); err != nil {
			b.Fatal(err)
		}
	}
	write(cacheLine{Head: &cacheHead{Version: cacheVersion}})
	write(cacheLine{Feed: &feedLine{feedPosition: feedPosition{"epoch", 1}, Reset: true}})
	const keys = 50_000
	for i := range keys {
		write(cacheLine{Seq: 1, Record: &record.Record{
			KeyID: fmt.Sprintf("%012d", i), Name: fmt.Sprint("customer-", i), Role: "partner", Enabled: true, Scopes: []string{"orders:read", "orders:write"},
			Recorded: now, CustomMetadata: map[string]string{"tariff": "gold"},
			Versions: []record.Version{
				{Number: 1, Digest: token.Sum(fmt.Sprint(i)), Life: record.Life{State: record.StateRetiring, SupersededTime: now, OverlapEnds: now, AcceptedUntil: now}, SupersededBy: 2},
				{Number: 2, Digest: token.Sum(fmt.Sprint(i, "b")), Life: record.Life{State: record.StateActive}},
			},
		}})
	}
	b.SetBytes(int64(file.Len()))
	for b.Loop() {
		if c, err := parseCache(file.Bytes(), ""); err != nil || len(c.records) != keys {
			b.Fatal(err)
		}
	}
}
