package placement

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
)

// placeGroups returns the brokers of each queue group, the preferred leader first. The brokers take
// turns as preferred leader. The other replicas go to the brokers with the fewest replicas so far. A tie
// goes to the broker that must wait longest for its next turn as leader. This
// spreads replicas and leaders evenly, and adding groups does not affect existing ones. The running
// time is O(groups · brokers · log brokers).
func placeGroups[T any](brokers []T, replicas, groups int) [][]T {
	has := make([]int, len(brokers)) // replicas so far, by broker
	placed := make([][]T, groups)
	for g := range placed {
		order := make([]int, len(brokers)) // brokers in order of preference as leader
		for i := range order {
			order[i] = (g + 1 + i) % len(brokers) // g+1 is the group's id.
		}
		// chosen[0] leads. The others are in the order in which they lead next, so reversing them before the stable
		// sort breaks ties as described above.
		chosen := slices.Clone(order)
		slices.Reverse(chosen[1:])
		base.SortStable(chosen[1:], func(a, b int) int { return cmp.Compare(has[a], has[b]) })
		chosen = chosen[:replicas]
		for _, i := range order { // List the chosen brokers in order of preference.
			if slices.Contains(chosen, i) {
				has[i]++
				placed[g] = append(placed[g], brokers[i])
			}
		}
	}
	return placed
}
