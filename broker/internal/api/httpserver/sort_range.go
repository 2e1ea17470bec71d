package httpserver

import (
	"math/bits"

	"github.com/mirrormq/mirrormq/internal/base"
)

// sortRange sorts a slice partially: only items[first:last] is sure to be the same as after a full
// sort. sortRange is a quicksort that skips partitions outside that range, so a short range takes
// O(n). After too many bad pivots it falls back to a full sort.
func sortRange[T any](items []T, first, last int, compare func(a, b T) int) {
	for tries := 2 * bits.Len(uint(len(items))); tries > 0 && len(items) > 2*(last-first)+8; tries-- {
		switch at := partition(items, compare); {
		case at <= first:
			items, first, last = items[at:], first-at, last-at
		case at >= last:
			items = items[:at]
		default:
			sortRange(items[:at], first, at, compare)
			items, first, last = items[at:], 0, last-at
		}
	}
	base.Sort(items, compare)
}

// partition reorders two or more items, and returns an index i. No item in items[:i] is greater
// than any item in items[i:]. Neither part is empty (Hoare's scheme).
func partition[T any](items []T, compare func(a, b T) int) int {
	pivot := items[(len(items)-1)/2]
	for i, j := 0, len(items)-1; ; i, j = i+1, j-1 {
		for compare(items[i], pivot) < 0 {
			i++
		}
		for compare(items[j], pivot) > 0 {
			j--
		}
		if i >= j {
			return j + 1
		}
		items[i], items[j] = items[j], items[i]
	}
}
