// SPDX-License-Identifier: MPL-2.0

package verifier

import "testing"

// TestOnlyAnswersOfTheFeedHaveToBeWrittenInTime checks that a record that waits for the next answer does not
// make the file count as late.
func TestOnlyAnswersOfTheFeedHaveToBeWrittenInTime(t *testing.T) {
	v := newVerifier(t, Config{Engine: onVault{}, Name: "edge-1", CacheFile: t.TempDir() + "/cache"})
	c := v.file
	c.open = true
	c.enqueue(change{entry: &entry{}})
	if c.confirm(c.turn, feedPosition{"epoch", 1}); c.since != 0 {
		t.Error("a record alone is late")
	}
	c.enqueue(change{feed: &feedState{}})
	if c.confirm(c.turn, feedPosition{"epoch", 1}); c.since == 0 {
		t.Error("an answer of the feed is not")
	}
}
