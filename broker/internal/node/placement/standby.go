package placement

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// A standby is a member that no placement lists. Each group's leader keeps the standby as a raft learner, which
// gets the log but has no vote. Package standby decides how much of each log a standby applies.

// Standbys returns the names of the standbys, ordered by number. The caller must not modify the slice.
func (m *Layout) Standbys() []string { return m.at.Load().standbys }

// IsStandby reports whether the named broker is a standby.
func (m *Layout) IsStandby(name string) bool { return slices.Contains(m.Standbys(), name) }

// StandsBy reports whether this broker is a standby.
func (m *Layout) StandsBy() bool { return m.IsStandby(m.self) }

// BothSites returns the names of all members, also of the standbys.
func (m *Layout) BothSites() []string {
	v := m.at.Load()
	return slices.Concat(v.names, v.standbys)
}

// WantsReplica reports whether this broker should have a replica of a group, with or without a vote.
func (m *Layout) WantsReplica(g entry.GroupID) bool {
	return m.HasReplica(m.self, g) || slices.Contains(m.LearnerIDs(g), m.id)
}

// LearnerIDs returns the raft ids that a group should have without a vote. These are the standbys. During a
// planned switch of sites, they also include every broker outside the group's placement, unless it is leaving the
// cluster. Such a broker is about to get a vote or to become a standby, and needs the replica in both cases.
func (m *Layout) LearnerIDs(g entry.GroupID) (ids []uint64) {
	members := m.Members()
	isSwitching := members.IsSwitching()
	for i := range members.Brokers {
		b := &members.Brokers[i]
		// keepsAll says that the broker needs a replica of every group. Serves means neither removed nor a standby.
		keepsAll := b.State == memberlist.Standby || (isSwitching && b.Serves() && !b.Leaves)
		if keepsAll && int(g) < len(members.Groups) && !slices.Contains(members.Groups[g].Brokers, b.Number) {
			ids = append(ids, b.RaftID())
		}
	}
	return ids
}

// DistantIDs returns the learners that are standbys. Package replicate calls such members distant, because they are
// behind a slow connection.
func (m *Layout) DistantIDs(raft replicate.Members) []uint64 {
	return slices.DeleteFunc(slices.Clone(raft.Learners), func(id uint64) bool { return !m.IsStandby(m.Name(id)) })
}

// JoinStandby is like Join, for a standby. If a standby of that name has lost its data, the new one replaces it
// at once. That is safe, because no vote and no confirm relies on a standby's data. The new one also takes the
// old one's part in a planned switch, which would otherwise end without it.
func JoinStandby(m *memberlist.Members, name, address string, identity uint64) (*memberlist.Members, error) {
	before := *m
	before.Brokers = slices.Clone(m.Brokers)
	switches := false
	if b := before.Named(name); b != nil && b.State == memberlist.Standby && b.RaftID() != JoinedID(identity) {
		b.State, switches = memberlist.Removed, b.Switches
	}
	next, err := Join(&before, name, address, identity)
	if next != nil {
		b := next.Named(name)
		b.State, b.Switches = memberlist.Standby, switches
		next.Groups[0] = m.Groups[0] // Join has added the broker to the topology's placement. Undo that: a standby has no vote.
	}
	return next, err
}
