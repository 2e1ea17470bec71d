package placement

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxLocalAdvantage is the highest result of localAdvantage.
	maxLocalAdvantage = 4
	// unevenShare is a divisor. It lets a local group have a quarter more queues than the emptiest.
	unevenShare = 4
)

// localAdvantage returns how many more queues than the emptiest group a local group may have, and still get a queue
// that is declared on this broker. A group is local if this broker is its preferred leader. The argument is the
// emptiest group's queue count.
//
// In a small cluster every broker stores every message, so a few more queues in one group matter little. In a
// larger cluster, the extra queues would leave other brokers without work, so the advantage begins at 0 and grows
// with the number of queues.
func (m *Layout) localAdvantage(emptiest int) int {
	if len(m.Names()) <= defaultReplicas {
		return maxLocalAdvantage
	}
	return min(emptiest/unevenShare, maxLocalAdvantage)
}

// ChooseGroup returns the group for a new queue that joins no others. The locator is the queue's rule for choosing its leader.
// "client-local" selects the emptiest local group, nil does so within the limit of localAdvantage, and any other
// value selects the emptiest of all groups.
//
// Ties go to a group with a replica on this broker, which saves this broker's consumers a transfer of each body,
// and then to the lowest group id. Only the groups for which isCandidate returns true are considered, or all groups
// if there is no such group. The callback queues returns how many queues a group holds.
func (m *Layout) ChooseGroup(locator any, isCandidate func(entry.GroupID) bool, queues func(entry.GroupID) int) entry.GroupID {
	candidates := slices.Collect(m.QueueGroups())
	if eligible := slices.DeleteFunc(slices.Clone(candidates), func(id entry.GroupID) bool { return !isCandidate(id) }); len(eligible) > 0 {
		candidates = eligible
	}
	var local, emptiest entry.GroupID // 0 for none
	for _, id := range candidates {
		if emptiest == 0 || queues(id) < queues(emptiest) {
			emptiest = id
		}
		if queues(id) == queues(emptiest) && !m.HasReplica(m.self, emptiest) && m.HasReplica(m.self, id) {
			emptiest = id
		}
		if m.BrokersOf(id)[0] == m.self && (local == 0 || queues(id) < queues(local)) {
			local = id
		}
	}
	switch {
	case local == 0:
		return emptiest
	case locator == "client-local", locator == nil && queues(local) <= queues(emptiest)+m.localAdvantage(queues(emptiest)):
		return local
	default:
		return emptiest
	}
}
