package cluster

import (
	"cmp"
	"slices"
)

// placeGroups decides which brokers have a copy of each queue group, the preferred
// leader first. Each broker in turn is the preferred leader of a group. The other copies
// go to the brokers that have the fewest so far and, of several, to the one that will be
// preferred leader last. So copies and leaders are spread evenly, and a group stays where
// it is when groups are added. O(groups · brokers · log brokers).
func placeGroups[T any](brokers []T, copies, groups int) [][]T {
	has := make([]int, len(brokers)) // copies so far, by broker
	placed := make([][]T, groups)
	for g := range placed {
		order := make([]int, len(brokers)) // brokers in order of preference as leader
		for i := range order {
			order[i] = (g + 1 + i) % len(brokers)
		}
		chosen := slices.Clone(order)
		slices.Reverse(chosen[1:])
		slices.SortStableFunc(chosen[1:], func(a, b int) int { return cmp.Compare(has[a], has[b]) })
		chosen = chosen[:copies]
		for _, i := range order {
			if slices.Contains(chosen, i) {
				has[i]++
				placed[g] = append(placed[g], brokers[i])
			}
		}
	}
	return placed
}
