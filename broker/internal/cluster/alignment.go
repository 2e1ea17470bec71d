package cluster

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// Announced is what the brokers tell of themselves.
type Announced struct {
	// Backbones are the addresses with which this broker was started, by name. They go into the first members only:
	// later each broker gives its own (WithAddress).
	Backbones map[string]string
	// AMQP are the URLs for each broker's clients, by name, of those that have been heard.
	AMQP map[string][]string
	// Groups is the highest number of queue groups that one has.
	Groups int
}

// Announced is what the brokers have told this one.
func (c *Cluster) Announced() Announced {
	s := c.statuses
	s.mu.Lock()
	defer s.mu.Unlock()
	return Announced{Groups: c.peers.mostGroups(), Backbones: c.link.Load().Peers, AMQP: maps.Clone(s.mu.addresses)}
}

// Align returns what the members, as the topology has them, have to become to be in line with those
// of its raft group and with what the brokers announce, nil if they are. known is nil before the
// topology has any. It is for the topology's leader, from format level 1 on.
func (m *Layout) Align(known *topology.Members, raft replicate.Members, told Announced) *topology.Members {
	if known == nil {
		return m.defined(raft, told)
	}
	next, changed := known.Changed(), false
	for i := range next.Brokers {
		b := &next.Brokers[i]
		if b.State == topology.Removed {
			continue
		}
		name, amqp := b.Name, told.AMQP[b.Name]
		if len(next.Brokers) == 1 {
			name = m.self // Only a broker alone can change it.
			amqp = told.AMQP[name]
			next.Founders = []string{name}
		}
		if amqp == nil {
			amqp = b.AMQP
		}
		ids := m.raftIDs(known, b, raft)
		if b.State == topology.Joining && slices.Contains(raft.Voters, b.RaftID()) {
			b.State, changed = topology.Active, true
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

// raftIDs are those that a broker has had, with what its group has and the members lack.
func (m *Layout) raftIDs(known *topology.Members, b *topology.Member, raft replicate.Members) []uint64 {
	ids := b.RaftIDs
	for _, id := range slices.Concat(raft.Voters, raft.Learners) {
		if known.OwnerOf(id) == nil && m.Name(id) == b.Name {
			ids = append(slices.Clone(ids), id)
		}
	}
	return ids
}

// defined returns the members with which the topology begins to have them.
func (m *Layout) defined(raft replicate.Members, told Announced) *topology.Members {
	first := withGroups(m.Members(), told.Groups).Changed()
	first.Cluster = base.RandomID()
	for i := range first.Brokers {
		b := &first.Brokers[i]
		b.Backbone, b.AMQP = told.Backbones[b.Name], told.AMQP[b.Name]
		b.RaftIDs = m.raftIDs(first, b, raft)
	}
	return first
}
