package metadata

import (
	"context"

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
