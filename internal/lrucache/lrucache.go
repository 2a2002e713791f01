// SPDX-License-Identifier: MPL-2.0

// Package lrucache makes LRU caches whose size is known to be above zero, so that there is no error to handle.
package lrucache

import (
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// New returns a cache that is safe for concurrent use.
func New[K comparable, V any](size int) *lru.Cache[K, V] { return must(lru.New[K, V](size)) }

// Unlocked returns a cache that the caller guards with its own lock. evicted may be nil.
func Unlocked[K comparable, V any](size int, evicted func(K, V)) *simplelru.LRU[K, V] {
	return must(simplelru.NewLRU(size, evicted))
}

func must[T any](cache T, err error) T {
	if err != nil {
		panic(err) // the library refuses only a size below one
	}
	return cache
}
