package admin

import (
	"math/bits"
	"slices"
)

// sortRange puts into items[first:last] the items that a sort would put there. The others end
// up in any order. It is a quicksort that skips the parts outside the range, so a short range
// takes O(n). After too many bad pivots it sorts all that is left.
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
	slices.SortFunc(items, compare)
}

// partition reorders two or more items so that none before the returned index is greater than
// any from it on. Neither part is empty (Hoare's scheme).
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
