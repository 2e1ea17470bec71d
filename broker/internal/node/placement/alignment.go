package placement

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// Announced holds the facts that brokers announce about themselves.
type Announced struct {
	// Backbones holds the backbone addresses from this broker's configuration, by broker name. They
	// are used only for the first version of the member list. Later, each broker announces its own
	// address (see WithAddress).
	Backbones map[string]string
	// AMQP holds the client URLs that each broker has announced so far, by broker name.
	AMQP map[string][]string
	// Groups is the highest number of queue groups that any broker has.
	Groups int
}

// Align returns the topology's members, updated to match the topology's raft configuration and the brokers'
// announcements. It returns nil if the members already match both. The first argument is the current member list,
// or nil if the topology has none yet. The topology's leader calls Align.
func (m *Layout) Align(known *memberlist.Members, raft replicate.Members, told Announced) *memberlist.Members {
	if known == nil {
		return m.initialMembers(raft, told)
	}
	next, changed := known.NextVersion(), false
	for i := range next.Brokers {
		b := &next.Brokers[i]
		if b.State == memberlist.Removed {
			continue
		}
		name, amqp := b.Name, told.AMQP[b.Name]
		if len(next.Brokers) == 1 {
			name = m.self // Only a standalone broker can change its name.
			amqp = told.AMQP[name]
			next.Founders = []string{name}
		}
		if amqp == nil { // The broker has announced nothing yet, so keep its stored URLs.
			amqp = b.AMQP
		}
		ids := m.raftIDs(known, b, raft)
		if b.State == memberlist.Joining && slices.Contains(raft.Voters, b.RaftID()) {
			b.State, changed = memberlist.Active, true
		}
		if b.Name != name || !slices.Equal(b.AMQP, amqp) || len(ids) > len(b.RaftIDs) {
			b.Name, b.AMQP, b.RaftIDs, changed = name, amqp, ids, true
		}
	}
	if !changed {
		return nil
	}
	return next
}

// raftIDs returns b's raft ids, including those that are in the raft configuration but not yet in the given member
// list. A broker gets such a new id when it is replaced after losing its data.
func (m *Layout) raftIDs(known *memberlist.Members, b *memberlist.Member, raft replicate.Members) []uint64 {
	ids := b.RaftIDs
	for _, id := range slices.Concat(raft.Voters, raft.Learners) {
		// A replacement's id encodes its broker, so Name knows the id before the list has it.
		if known.OwnerOf(id) == nil && m.Name(id) == b.Name {
			ids = append(slices.Clone(ids), id)
		}
	}
	return ids
}

// initialMembers returns the first version of the topology's members.
func (m *Layout) initialMembers(raft replicate.Members, told Announced) *memberlist.Members {
	// Until now each broker has followed its own --groups. The list takes the highest number, so no group is lost.
	first := withGroups(m.Members(), told.Groups).NextVersion()
	first.Cluster = base.RandomID()
	// Many clusters have brokers with the same names. Two clusters with one name would share a queue at a federation
	// upstream, and each would get half of its messages.
	first.Name = fmt.Sprintf("%s-%08x", first.Brokers[0].Name, first.Cluster>>32)
	for i := range first.Brokers {
		b := &first.Brokers[i]
		b.Backbone, b.AMQP = told.Backbones[b.Name], told.AMQP[b.Name]
		b.RaftIDs = m.raftIDs(first, b, raft)
	}
	return first
}
