package topology

import "slices"

// Members are the brokers of a cluster, and which of them have a copy of which group. They are
// immutable: a change makes new ones.
type Members struct {
	// Version counts the changes, from 1 on.
	Version uint64 `json:"version"`
	// Cluster is the cluster's random id.
	Cluster uint64 `json:"cluster"`
	// Founders are the names of the brokers with which the cluster was made, sorted: ways between
	// brokers and ids of clients follow from them.
	Founders []string `json:"founders"`
	// Next is the number of the broker that joins next.
	Next uint64 `json:"next_number"`
	// Copies is how many brokers have a copy of each queue group.
	Copies uint64 `json:"copies"`
	// Brokers are in the order of their numbers. Who was removed stays, so that neither its
	// number nor its raft ids are used again.
	Brokers []Member `json:"brokers"`
	// Groups are by entry.GroupID: the topology is the first.
	Groups []Placement `json:"groups"`
}

// Member is a broker of the cluster, or was one.
type Member struct {
	// Number is never another broker's: the groups of in-memory queues and the ids of
	// channels follow from it.
	Number uint64      `json:"number"`
	Name   string      `json:"name"`
	State  MemberState `json:"state"`
	// RaftIDs are all that the broker has had, the one in use last: it gets another when it
	// has lost its data.
	RaftIDs []uint64 `json:"raft_ids"`
	// Leaves says that a draining broker is to be removed once nothing is on it any more.
	Leaves bool `json:"leaves,omitempty"`
	// Lost says that it was removed with most of its cluster, which the others have survived. Nobody has
	// taken over what only it may have.
	Lost bool `json:"lost,omitempty"`
	// Backbone is the address by which other brokers reach it, AMQP the URLs for clients.
	Backbone string   `json:"backbone,omitempty"`
	AMQP     []string `json:"amqp,omitempty"`
	// Announced are the latest backbone addresses that the broker itself has given, oldest first, from format
	// level 2 on. They tell an outdated address in another broker's flags from a tunnel that an operator chose.
	Announced []string `json:"announced,omitempty"`
}

// Placement says where a group is.
type Placement struct {
	// Brokers are the numbers of those that have a copy, the preferred leader first.
	Brokers []uint64 `json:"brokers"`
	// Before are the numbers of those that have had a copy until now, while the group moves; none once
	// all of Brokers have one and nobody else.
	Before []uint64 `json:"before,omitempty"`
	// Founders are the raft ids with which the group's log begins.
	Founders []uint64 `json:"founders"`
	// Fixed says that an operator has chosen the brokers: the group does not move to make shares even.
	Fixed bool `json:"fixed,omitempty"`
}

// Copies are the numbers of all that have a copy now, or are getting one, the preferred leader first.
func (p *Placement) Copies() []uint64 {
	copies := slices.Clone(p.Brokers)
	for _, number := range p.Before {
		if !slices.Contains(copies, number) {
			copies = append(copies, number)
		}
	}
	return copies
}

// MemberState says how far a broker takes part.
type MemberState string

const (
	// Joining: it gets its copies.
	Joining MemberState = "joining"
	Active  MemberState = "active"
	// Draining: its copies and what it leads go to others.
	Draining MemberState = "draining"
	Removed  MemberState = "removed"
)

var memberStates = []MemberState{Joining, Active, Draining, Removed}

// Members are the cluster's, nil before format level 1.
func (s *State) Members() *Members { return s.members }

// Member is the broker with a number, nil for none.
func (m *Members) Member(number uint64) *Member {
	i := slices.IndexFunc(m.Brokers, func(b Member) bool { return b.Number == number })
	if i < 0 {
		return nil
	}
	return &m.Brokers[i]
}

// OwnerOf is the broker that has or had a raft id, nil for none.
func (m *Members) OwnerOf(raftID uint64) *Member {
	i := slices.IndexFunc(m.Brokers, func(b Member) bool { return slices.Contains(b.RaftIDs, raftID) })
	if i < 0 {
		return nil
	}
	return &m.Brokers[i]
}

// RaftID is the one in use.
func (b *Member) RaftID() uint64 { return b.RaftIDs[len(b.RaftIDs)-1] }

// Valid reports whether m can be a cluster's members.
func (m *Members) Valid() bool {
	names, ids := make(map[string]bool), make(map[uint64]bool)
	last := uint64(0)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.Number <= last || !named(b.Name) || names[b.Name] || len(b.RaftIDs) == 0 || !slices.Contains(memberStates, b.State) {
			return false
		}
		last, names[b.Name] = b.Number, b.State != Removed
		for _, id := range b.RaftIDs {
			if id == 0 || ids[id] {
				return false
			}
			ids[id] = true
		}
	}
	return m.Version > 0 && m.Cluster != 0 && m.Next > last && m.Copies > 0 && len(m.Founders) > 0 && len(m.Brokers) > 0 && len(m.Groups) > 0 &&
		!slices.ContainsFunc(m.Groups, func(p Placement) bool { return !m.validPlacement(p) })
}

func (m *Members) validPlacement(p Placement) bool {
	for _, numbers := range [][]uint64{p.Brokers, p.Before} {
		for i, number := range numbers {
			if b := m.Member(number); b == nil || b.State == Removed || slices.Contains(numbers[:i], number) {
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

// Changed returns a copy to be changed, of the version that follows. Its lists are copies, what they
// contain is not.
func (m *Members) Changed() *Members {
	c := *m
	c.Version++
	c.Brokers, c.Groups = slices.Clone(m.Brokers), slices.Clone(m.Groups)
	return &c
}
