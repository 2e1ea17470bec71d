package memberlist

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// Valid reports whether m is complete and consistent.
func (m *Members) Valid() bool {
	names, ids := make(map[string]bool), make(map[uint64]bool)
	last := uint64(0)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.Number <= last || !objects.ValidName(b.Name) || names[b.Name] || len(b.RaftIDs) == 0 || !slices.Contains(memberStates, b.State) {
			return false
		}
		last = b.Number
		names[b.Name] = b.State != Removed // A new broker may take a removed one's name.
		for _, id := range b.RaftIDs {
			if id == 0 || ids[id] {
				return false
			}
			ids[id] = true
		}
	}
	hasNumbers := m.Version > 0 && m.Cluster != 0 && m.Next > last && m.Replicas > 0
	hasLists := len(m.Founders) > 0 && len(m.Brokers) > 0 && len(m.Groups) > 0
	return hasNumbers && hasLists && !slices.ContainsFunc(m.Groups, func(p Placement) bool { return !m.validPlacement(p) })
}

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

// Follows reports whether m is a valid successor of the given record. A successor must not reassign
// a broker's number or a raft id, and must not drop a group.
func (m *Members) Follows(before *Members) bool {
	if m.Cluster != before.Cluster || m.Next < before.Next || len(m.Groups) < len(before.Groups) {
		return false
	}
	if !slices.Equal(m.Founders, before.Founders) && len(before.Brokers) > 1 {
		return false // Only a standalone broker may be renamed, since no peer knows its old name.
	}
	for i := range before.Brokers {
		old := &before.Brokers[i]
		now := m.Member(old.Number)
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
