// Package memberlist describes a cluster's brokers, and which of them have a replica of each group. The list is part
// of the topology's state: package topology carries its changes in the log.
package memberlist

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Members lists the brokers of a cluster, and which brokers have a replica of each group. It is
// immutable: a change creates a new value.
type Members struct {
	// Version starts at 1 and increases with each change.
	Version uint64 `json:"version"`
	// Cluster is the cluster's random id.
	Cluster uint64 `json:"cluster"`
	// Name is the cluster's name unless an operator sets another. It is "" if a release before 0.8.0 has founded it.
	Name string `json:"name,omitempty"`
	// Founders holds the sorted names of the brokers that created the cluster. A founder's position in this list is
	// its slot, the small number that addresses it in the backbone. The list keeps its length even if a founder
	// leaves, because the founders interleave the ids of their channels and consumers: of three founders, the first
	// uses 0, 3, 6 and so on.
	Founders []string `json:"founders"`
	// Next is the number that the next joining broker will get.
	Next uint64 `json:"next_number"`
	// Replicas is how many brokers have a replica of each queue group.
	Replicas uint64 `json:"copies"`
	// Brokers is sorted by number. A removed broker stays listed, so that its number and raft ids are
	// never reused.
	Brokers []Member `json:"brokers"`
	// Groups is indexed by entry.GroupID. The first element is the group that stores the topology.
	Groups []Placement `json:"groups"`
	// Spreading is set from an operator's order to place the queues anew until the cluster has done so.
	Spreading bool `json:"spreading,omitempty"`
	// GroupsBy says who chooses the number of groups. While it is empty, the cluster adds no groups by itself.
	GroupsBy Chooser `json:"groups_by,omitempty"`
	// StandbyRate limits what each broker sends to each standby, in bytes per second. 0 means no limit.
	StandbyRate int64 `json:"standby_rate,omitempty"`
	// Takeover describes the latest promotion of a standby. LinksStopped is set from that promotion until an operator
	// starts the links (shovels, federation links and so on) again.
	Takeover     *entry.Takeover `json:"takeover,omitempty"`
	LinksStopped bool            `json:"links_stopped,omitempty"`
	// Recoveries counts the recoveries and promotions, of the whole cluster or of some groups.
	Recoveries uint64 `json:"recoveries,omitempty"`
}

// Chooser says who chooses the number of queue groups.
type Chooser string

const (
	// ByCluster: the number grows with the number of brokers.
	ByCluster Chooser = "cluster"
	// ByOperator: only a flag or a command raises the number.
	ByOperator Chooser = "operator"
)

// Member is a current or former broker of the cluster.
type Member struct {
	// Number identifies the broker and is never reused. The id of the group for the broker's in-memory queues is
	// derived from it, and so are the ids of the broker's channels.
	Number uint64      `json:"number"`
	Name   string      `json:"name"`
	State  MemberState `json:"state"`
	// RaftIDs lists all raft ids that the broker has had, the current one last. A broker gets a new
	// id after losing its data.
	RaftIDs []uint64 `json:"raft_ids"`
	// Leaves is set if the broker will leave the cluster once it is drained.
	Leaves bool `json:"leaves,omitempty"`
	// Lost is set if the broker was removed by force after the cluster lost its majority. Data that
	// only this broker had was not handed over.
	Lost bool `json:"lost,omitempty"`
	// Abandoned is the raft id that the broker had when a group was last recovered without it, or 0. The data directory
	// with that id never takes part again. The broker stays a member, and may return with an empty directory.
	Abandoned uint64 `json:"abandoned,omitempty"`
	// Backbone is the broker's address for other brokers. AMQP lists its URLs for clients.
	Backbone string   `json:"backbone,omitempty"`
	AMQP     []string `json:"amqp,omitempty"`
	// Announced lists the latest backbone addresses that this broker has published for itself, oldest
	// first. The list is written at format level 2 and higher.
	//
	// It helps another broker whose command-line flags give an address for this broker that differs from Backbone.
	// If that address is in the list, it is outdated. If not, an operator chose it on purpose, for example as a
	// tunnel.
	Announced []string `json:"announced,omitempty"`
	// Zone is the broker's failure domain, or "" if it has none.
	Zone string `json:"zone,omitempty"`
	// Switches is set while the active site and the standby site are swapping their roles as planned, until this
	// broker has its new role.
	Switches bool `json:"switches,omitempty"`
}

// Placement says which brokers have a replica of a group.
type Placement struct {
	// Brokers lists the assigned brokers by number, the preferred leader first.
	Brokers []uint64 `json:"brokers"`
	// Before lists the previously assigned brokers while the group's replicas are being rebalanced. It
	// is empty once all assigned brokers, and no others, have a replica.
	Before []uint64 `json:"before,omitempty"`
	// Founders holds the raft ids of the group's initial members.
	Founders []uint64 `json:"founders"`
	// Fixed is set if an operator chose the brokers. Rebalancing then leaves the group alone.
	Fixed bool `json:"fixed,omitempty"`
	// Recovery describes the group's latest recovery. It is zero if the group has never lost its majority.
	Recovery Recovery `json:"recovery,omitzero"`
}

// Recovery is the decision that a queue group goes on from one replica, from format level 8 on.
type Recovery struct {
	// Number is the value that this decision has given to Members.Recoveries.
	Number uint64 `json:"number"`
	// Survivor is the raft id of the replica that becomes the group's only voter.
	Survivor uint64 `json:"survivor"`
	// Begins is the position at which the group's log goes on. Its term and its index are far beyond the former ones.
	Begins entry.Position `json:"begins"`
}

// Replicas returns the numbers of the brokers that have or are getting a replica, the preferred leader
// first.
func (p *Placement) Replicas() []uint64 {
	replicas := slices.Clone(p.Brokers)
	for _, number := range p.Before {
		if !slices.Contains(replicas, number) {
			replicas = append(replicas, number)
		}
	}
	return replicas
}

// MemberState is a broker's membership state.
type MemberState string

const (
	// Joining: the broker is receiving its replicas.
	Joining MemberState = "joining"
	Active  MemberState = "active"
	// Draining: the broker's replicas and leaderships are being moved to other brokers.
	Draining MemberState = "draining"
	Removed  MemberState = "removed"
	// Standby: the broker has a replica of every group, without a vote. No placement lists it.
	Standby MemberState = "standby"
)

var memberStates = []MemberState{Joining, Active, Draining, Removed, Standby}

// Member returns the broker with the given number, or nil.
func (m *Members) Member(number uint64) *Member {
	return m.find(func(b *Member) bool { return b.Number == number })
}

// OwnerOf returns the broker that has or had the raft id, or nil.
func (m *Members) OwnerOf(raftID uint64) *Member {
	return m.find(func(b *Member) bool { return slices.Contains(b.RaftIDs, raftID) })
}

// Named returns the broker with the given name, or nil. It ignores removed brokers. m may be nil.
func (m *Members) Named(name string) *Member {
	if m == nil {
		return nil
	}
	return m.find(func(b *Member) bool { return b.Name == name && b.State != Removed })
}

func (m *Members) find(matches func(*Member) bool) *Member {
	for i := range m.Brokers {
		if matches(&m.Brokers[i]) {
			return &m.Brokers[i]
		}
	}
	return nil
}

// RaftID returns the broker's current raft id.
func (b *Member) RaftID() uint64 { return b.RaftIDs[len(b.RaftIDs)-1] }

// NextVersion returns a copy of m with the next version, for the caller to modify. Brokers and Groups
// are cloned, but the slices inside their elements are shared.
func (m *Members) NextVersion() *Members {
	c := *m
	c.Version++
	c.Brokers, c.Groups = slices.Clone(m.Brokers), slices.Clone(m.Groups)
	return &c
}

// IsAbandoned reports whether a recovery has given up the broker's data, and no replacement has followed yet. b may be nil.
func (b *Member) IsAbandoned() bool { return b != nil && b.Abandoned == b.RaftID() }
