// SPDX-License-Identifier: MPL-2.0

package store

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestDocsStateTheSizesOfTheCaches(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/memory-and-storage.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		fmt.Sprintf("up to %d MiB of keys", keyCacheBytes>>20),
		fmt.Sprintf("| %d MiB, enough for about", summaryCacheBytes>>20),
		fmt.Sprintf("%d,%03d names; and %d,%03d digests", nameCacheSize/1000, nameCacheSize%1000, importedCacheSize/1000, importedCacheSize%1000),
	} {
		if !strings.Contains(string(page), text) {
			t.Errorf("the page does not say %q", text)
		}
	}
}
