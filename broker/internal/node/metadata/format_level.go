package metadata

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// FormatLevel returns the cluster's format level, which selects the data formats that the brokers
// write: see topology.FormatLevel.
func (m *Store) FormatLevel() uint64 { return m.replica.formatLevel.Load() }

// ReachLowestLevel raises the cluster to at least topology.LowestLevel, and waits until it has a member list. A
// starting broker does that itself, because a leader of the last release would wait for absent brokers.
//
// REQUIRES: the topology has caught up.
func (m *Store) ReachLowestLevel(ctx context.Context) error {
	if m.FormatLevel() < topology.LowestLevel {
		absent, err := m.Cluster.Compatibility.AwaitReleases(ctx)
		if err != nil {
			return err
		}
		level := max(topology.LowestLevel, m.Cluster.Peers.FormatLevel())
		if _, err := m.Gateways.Get(entry.Topology).SubmitAndWait(ctx, topology.AppendRaiseFormatLevel(raftgroup.TakeOps(), level)); err != nil {
			return err
		}
		if len(absent) > 0 {
			m.Logger.Warn("the format level has risen without some brokers: start them with this release", "format level", level, "absent", absent)
		}
	}
	return m.Await(ctx, func(s *topology.State) bool { return !s.IsBelowLowestLevel() && s.Members() != nil })
}

// raiseFormatLevel proposes the highest format level that all brokers can read. It does nothing unless
// this broker leads the topology.
func (r *replica) raiseFormatLevel() {
	if r.loop.Term() == 0 || r.mu.state.FormatLevel() >= topology.FormatLevel || r.proposing.Load() {
		return
	}
	level := r.store.Cluster.Peers.FormatLevel()
	if level <= r.mu.state.FormatLevel() || level < topology.LowestLevel {
		return
	}
	r.propose(topology.AppendRaiseFormatLevel(raftgroup.TakeOps(), level), func() {
		r.store.Logger.Debug("all brokers read newer formats, which are written from now on", "level", level)
	})
}

// propose submits ops on behalf of the topology's leader, and runs the callback once they are applied.
// Only one such submission is in flight at a time.
func (r *replica) propose(ops []byte, done func()) {
	r.proposing.Store(true)
	// Submit through the gateway. The loop's own submissions have no session, so the topology would drop
	// such a submission as a duplicate if an earlier leader had used the same sequence number.
	r.store.Gateways.Get(entry.Topology).Submit(&gateway.Submission{
		Ops: ops,
		Done: func(o raftgroup.Outcome) {
			r.proposing.Store(false)
			if o.Err == nil {
				done()
			}
		},
	})
}
