package cluster

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// localAdvantage favors groups whose preferred leader is this broker. A queue that is declared at
// this broker goes to such a group, unless that group's queue count exceeds the emptiest group's
// count by more than localAdvantage.
const localAdvantage = 4

// ChooseGroup returns the group for a new queue. The locator is the queue's rule for choosing its
// leader, such as "client-local", and may be nil. Ties go to the lowest group id. Only groups that
// have had a leader are considered; if no group has had a leader, all groups are considered. The two
// callbacks describe a group: whether it has had a leader, and how many queues it holds.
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
