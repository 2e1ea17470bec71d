package memberlist

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// Valid reports whether m is complete and consistent.
func (m *Members) Valid() bool {
	takenNames, takenIDs := make(map[string]bool), make(map[uint64]bool)
	lastNumber := uint64(0)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.Number <= lastNumber || !objects.ValidName(b.Name) || takenNames[b.Name] || len(b.RaftIDs) == 0 || !slices.Contains(memberStates, b.State) {
			return false
		}
		lastNumber = b.Number
		takenNames[b.Name] = b.State != Removed // A new broker may take a removed one's name.
		for _, id := range b.RaftIDs {
			if id == 0 || takenIDs[id] {
				return false
			}
			takenIDs[id] = true
		}
	}
	// m.Cluster is the cluster's id, and m.Next is the number for the next broker that joins.
	hasNumbers := m.Version > 0 && m.Cluster != 0 && m.Next > lastNumber && m.Replicas > 0
	hasLists := len(m.Founders) > 0 && len(m.Brokers) > 0 && len(m.Groups) > 0
	return hasNumbers && hasLists && !slices.ContainsFunc(m.Groups, func(p Placement) bool { return !m.validPlacement(p) })
}

// validPlacement checks one group. Its present brokers, and those from before a rebalance, must be neither removed nor
// standbys, which Member.Serves tests. p.Founders, the raft ids of the group's first members, must belong to listed
// brokers. No list may have a duplicate.
func (m *Members) validPlacement(p Placement) bool {
	for _, numbers := range [][]uint64{p.Brokers, p.Before} {
		for i, number := range numbers {
			if b := m.Member(number); b == nil || !b.Serves() || slices.Contains(numbers[:i], number) {
				return false
			}
		}
	}
	for i, id := range p.Founders {
		if m.OwnerOf(id) == nil || slices.Contains(p.Founders[:i], id) {
			return false
		}
	}
	return len(p.Brokers) > 0 && len(p.Founders) > 0
}

// Follows reports whether m is a valid successor of the given member list. A successor must not reassign a broker's
// number or a raft id, and must not drop a group.
func (m *Members) Follows(before *Members) bool {
	if m.Cluster != before.Cluster || m.Next < before.Next || len(m.Groups) < len(before.Groups) {
		return false
	}
	// m.Founders holds the names of the cluster's first brokers, so a difference means that one was renamed.
	if !slices.Equal(m.Founders, before.Founders) && len(before.Brokers) > 1 {
		return false // Only a standalone broker may be renamed, since no peer knows its old name.
	}
	for i := range before.Brokers {
		old := &before.Brokers[i]
		now := m.Member(old.Number)
		// Each broker stays in the list, its raft ids may only be appended to, and its removal is final.
		if now == nil || len(now.RaftIDs) < len(old.RaftIDs) || !slices.Equal(now.RaftIDs[:len(old.RaftIDs)], old.RaftIDs) ||
			(old.State == Removed && now.State != Removed) {
			return false
		}
	}
	for g := range before.Groups {
		if !slices.Equal(m.Groups[g].Founders, before.Groups[g].Founders) {
			return false
		}
	}
	return true
}
