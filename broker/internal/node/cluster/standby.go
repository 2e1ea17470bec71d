package cluster

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// A standby is a member that no placement lists. Each group's leader keeps it as a learner. Package standby has the rest.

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
	return m.HasReplica(m.self, g) || slices.Contains(m.learnerIDs(g), m.id)
}

// learnerIDs returns the raft ids that a group should have without a vote. During a switch of sites, no broker gives
// up a replica, because its next role may need it.
func (m *Layout) learnerIDs(g entry.GroupID) (ids []uint64) {
	members := m.Members()
	isSwitching := members.IsSwitching()
	for i := range members.Brokers {
		b := &members.Brokers[i]
		keepsAll := b.State == topology.Standby || (isSwitching && b.Serves() && !b.Leaves)
		if keepsAll && int(g) < len(members.Groups) && !slices.Contains(members.Groups[g].Brokers, b.Number) {
			ids = append(ids, b.RaftID())
		}
	}
	return ids
}

// distantIDs returns the learners that are standbys.
func (m *Layout) distantIDs(raft replicate.Members) []uint64 {
	return slices.DeleteFunc(slices.Clone(raft.Learners), func(id uint64) bool { return !m.IsStandby(m.Name(id)) })
}

// JoinStandby is like Join, for a standby. It replaces a standby of that name that has lost its data, because no vote
// and no confirm has relied on those.
func JoinStandby(m *topology.Members, name, address string, identity uint64) (*topology.Members, error) {
	before := *m
	before.Brokers = slices.Clone(m.Brokers)
	if b := before.Named(name); b != nil && b.State == topology.Standby && b.RaftID() != joinedBits|identity&identityMask {
		b.State = topology.Removed
	}
	next, err := Join(&before, name, address, identity)
	if next != nil {
		next.Named(name).State = topology.Standby
		next.Groups[0] = m.Groups[0] // It gets no vote in the topology.
	}
	return next, err
}

// line implements backbone.Config.Line.
func (c *Cluster) line(peer string) backbone.Line {
	return backbone.Line{IsDistant: c.Layout.IsStandby(peer), Rate: c.Layout.Members().StandbyRate}
}

// HasRoom implements replicate.Config.HasRoom. Entries leave half of the lane to the heartbeats of all groups.
func (c *Cluster) HasRoom(id uint64) bool {
	return c.backbone().Writable(backbone.Replication, c.BrokerOf(id), gatewayWindow/2)
}

// isFullStandby reports whether this standby must take no more entries. No publisher is blocked for it, and a
// promotion needs some room.
func (c *Cluster) isFullStandby() bool {
	return c.Layout.StandsBy() && c.OwnAlarm().Has(apitypes.DiskAlarm)
}

// OwnAlarm returns this broker's alarm.
func (c *Cluster) OwnAlarm() apitypes.Alarm { return c.statuses.alarm(c.Layout.self) }

// LevelOf returns the highest format level that another broker reads, or 0 if it can't be reached.
func (c *Cluster) LevelOf(name string) uint64 { return c.peers.get(name).level }

// NextProgress returns a channel that is closed when a replica of this standby has stored or applied more.
func (c *Cluster) NextProgress() <-chan struct{} { return c.progress.Next() }

// noteProgress is called after each round of the group's loop.
func (e *election) noteProgress() {
	if e.cluster.Standby == nil {
		return
	}
	if now := e.node.Status(); now != e.progress {
		e.progress = now
		e.cluster.progress.Notify()
	}
}

// Replica returns the loop and the checkpointer of this broker's replica of a group, or nil if there is none.
func (c *Cluster) Replica(g entry.GroupID) (*raftgroup.Loop, *raftgroup.Checkpointer) {
	if e := c.elections.Get(g); e != nil {
		return e.loop, e.checkpoints
	}
	return nil, nil
}

// AskSite passes a question to Config.AnswerSite of a broker, which may be this one.
func (c *Cluster) AskSite(ctx context.Context, to string, question []byte) ([]byte, error) {
	if to == c.Layout.self {
		return c.AnswerSite(to, question), nil
	}
	answer, err := c.asker.Ask(ctx, gateway.Question{To: to, Request: gateway.NewSiteQuestion(c.asker.NextCall(), question)})
	return answer.Bytes, err
}

func (c *Cluster) answerSite(from string, m *gateway.Message) {
	if c.AnswerSite == nil || !c.Trusted(from) {
		return
	}
	question := m.Payload()
	c.Spawn(func() { c.SendTo(from, gateway.ToGateway, gateway.NewAnswer(m.Call, c.AnswerSite(from, question))) })
}
