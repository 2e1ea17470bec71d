package cluster

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/entry"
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

// localAdvantage favors groups whose preferred leader is this broker. Such a group gets a queue
// declared here if it has at most this many queues more than the emptiest group.
const localAdvantage = 4

// MostUneven is the largest difference in queue counts that localAdvantage can cause.
const MostUneven = localAdvantage + 1

// ChooseGroup returns the group for a new queue according to its locator, which may be nil. Ties go
// to the lowest group id. Only groups that have had a leader are considered, unless there are none.
// queues returns the number of queues in a group.
func (m *Layout) ChooseGroup(locator any, led func(entry.GroupID) bool, queues func(entry.GroupID) int) entry.GroupID {
	candidates := slices.Collect(m.QueueGroups())
	if works := slices.DeleteFunc(slices.Clone(candidates), func(id entry.GroupID) bool { return !led(id) }); len(works) > 0 {
		candidates = works
	}
	var local, emptiest entry.GroupID // 0 for none
	for _, id := range candidates {
		if emptiest == 0 || queues(id) < queues(emptiest) {
			emptiest = id
		}
		if m.BrokersOf(id)[0] == m.self && (local == 0 || queues(id) < queues(local)) {
			local = id
		}
	}
	switch {
	case local == 0:
		return emptiest
	case locator == "client-local", locator == nil && queues(local) <= queues(emptiest)+localAdvantage:
		return local
	default:
		return emptiest
	}
}
