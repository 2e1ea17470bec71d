package base

import (
	"iter"
	"slices"
	"sort"
)

// The compiler copies slices.SortFunc for each type of element, at about 20 KiB each. An idle broker's
// memory is mostly pages of its program. These functions share one copy, and are a little slower. So use
// them everywhere but on the way of a message.

// Sort is like slices.SortFunc.
func Sort[T any](list []T, compare func(a, b T) int) {
	sort.Slice(list, func(i, j int) bool { return compare(list[i], list[j]) < 0 })
}

// SortStable is like slices.SortStableFunc.
func SortStable[T any](list []T, compare func(a, b T) int) {
	sort.SliceStable(list, func(i, j int) bool { return compare(list[i], list[j]) < 0 })
}

// Sorted is like slices.SortedFunc.
func Sorted[T any](all iter.Seq[T], compare func(a, b T) int) []T {
	list := slices.Collect(all)
	Sort(list, compare)
	return list
}
