package leaders

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/health"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// Config holds what the elections of all groups need of the rest of the broker.
type Config struct {
	base.Runtime
	Layout     *placement.Layout
	Lanes      *lanes.Lanes
	Peers      *peers.Table
	Routes     *peers.Routes
	Health     *health.Monitor
	Heartbeats *Heartbeats
	Promotions *Promotions
	Transfers  *snapshot.Transfers
	Gateways   *base.Table[entry.GroupID, *gateway.Client]
	Groups     *base.Table[entry.GroupID, *queuegroup.Group]
	Servers    *base.Table[entry.GroupID, *gateway.Server]
	Broker     Broker
	// Jitter returns a number in [0, 1) that staggers elections.
	Jitter func() float64
	// IsFounding reports whether this broker must ignore raft and the electors, because the others have not accepted it yet.
	IsFounding func() bool
	// OnTopologyMembers gets raft's members of the topology, at each tick and after each change. It runs on that group's loop.
	OnTopologyMembers func(replicate.Members)
	// Progress is notified when a replica has stored or applied more. It is nil unless this broker starts as a standby.
	Progress *base.Signal
}

// Broker is the broker that the elections work for.
type Broker interface {
	// SmallestQuorum returns the smallest ack quorum in use in a group. Elections depend on it. While
	// the quorums are unknown, it returns the worst case, and assumed is true.
	SmallestQuorum(entry.GroupID) (n int, assumed bool)
	// FormatLevel returns the format level that this broker's topology has reached.
	FormatLevel() uint64
	// Fail is called with an error that is fatal to the broker.
	Fail(error)
	// OnRebalanced is called once a group that this broker leads is rebalanced. It runs on the group's
	// loop. The argument "at" holds the broker numbers of the group's members.
	OnRebalanced(g entry.GroupID, at []uint64)
}

// Elections owns one election for each group that has a replica on this broker.
type Elections struct {
	Config
	byGroup        base.Table[entry.GroupID, *election]
	balanceLimiter elect.BalanceLimiter
}

// NewElections returns an Elections without groups.
func NewElections(config Config) *Elections { return &Elections{Config: config} }

// AddGroup registers a group for elections and checkpoint transfers. It must be called before the
// group's loop runs. RemoveGroup undoes it.
func (s *Elections) AddGroup(l *raftgroup.Loop, k *raftgroup.Checkpointer) error {
	g := k.Group()
	e := &election{
		Config: &s.Config, byGroup: &s.byGroup, balanceLimiter: &s.balanceLimiter,
		group: g, loop: l, node: k.Node(), checkpoints: k, replica: s.Transfers.Add(l, k), gateway: s.Gateways.Get(g),
	}
	e.setVoters(e.voterNames(e.node.Members()))
	e.tellCopies() // A group's only voter leads before the first tick.
	// If this broker has dropped its replica of the group earlier, the new replica first replays the entries that the
	// dropped one had (ReplaysPromised). During that replay, raft shows an outdated list of voters, which may include
	// this broker. So the replica doesn't count as a voter yet.
	e.votes.Store(slices.Contains(e.node.Members().Voters, s.Layout.ID()) && !e.node.ReplaysPromised())
	if err := e.newElector(l.Now()); err != nil {
		return err
	}
	l.SetElections(e)
	s.Servers.Get(g).JoinCluster(e)
	s.byGroup.Put(g, e)
	s.Peers.NoteChange()
	return nil
}

// RemoveGroup forgets a group whose local replica is being dropped. The group's loop must have ended.
func (s *Elections) RemoveGroup(g entry.GroupID) {
	s.byGroup.Delete(g)
	s.Peers.NoteChange()
	s.Transfers.Remove(g)
	s.Heartbeats.beater.Resign(g)
}

// KeepsReplica reports whether this broker will keep its replica of a group. Any goroutine may call
// KeepsReplica.
func (s *Elections) KeepsReplica(g entry.GroupID) bool {
	// Groups of in-memory queues (entry.Volatile and above) never move. No group moves before the first member
	// list.
	if g >= entry.Volatile || s.Layout.Members().Version == 0 {
		return true
	}
	_, stays := s.Layout.WantedIDs(g)[s.Layout.Self()]
	return stays
}

// IsVoter reports whether this broker's replica of a group is a voter. A new replica is not a voter until
// it has caught up. Any goroutine may call IsVoter.
func (s *Elections) IsVoter(g entry.GroupID) bool {
	e := s.byGroup.Get(g)
	return g >= entry.Volatile || (e != nil && e.votes.Load()) // A group of in-memory queues has nothing to catch up on.
}

// Votes reports whether the named broker is a voter in a group that this broker leads. Called on the
// group's loop.
func (s *Elections) Votes(g entry.GroupID, name string) bool {
	return slices.Contains(s.byGroup.Get(g).voters, name)
}

// Leads reports whether this broker leads a group. Called on the group's loop.
func (s *Elections) Leads(g entry.GroupID) bool { return s.byGroup.Get(g).elector.Leads() }

// LeaderPosition returns the last known end of the leader's log. Called on the group's loop.
func (s *Elections) LeaderPosition(g entry.GroupID) entry.Position {
	return s.byGroup.Get(g).elector.Status().Position
}

// TransferLeader transfers leadership of a group at an operator's request. Called on the group's
// loop.
func (s *Elections) TransferLeader(g entry.GroupID, to string) error {
	return s.byGroup.Get(g).Transfer(to)
}

// ReceivesCheckpoint reports whether a group's leader is sending a checkpoint to this broker.
func (s *Elections) ReceivesCheckpoint(g entry.GroupID) bool { return s.Transfers.Receiving(g) }

// Replica returns the loop and the checkpointer of this broker's replica of a group, or nil if there is none.
func (s *Elections) Replica(g entry.GroupID) (*raftgroup.Loop, *raftgroup.Checkpointer) {
	if e := s.byGroup.Get(g); e != nil {
		return e.loop, e.checkpoints
	}
	return nil, nil
}
