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

// IsLevelHeld reports whether an operator holds the format level.
func (m *Store) IsLevelHeld() (isHeld bool) {
	m.View(func(s *topology.State) { isHeld = topology.IsLevelHeld(s) })
	return isHeld
}

// ReachLowestLevel raises the cluster to at least topology.LowestLevel, the lowest format level that this release
// writes. It then waits until the topology has that level and a member list.
//
// Normally the topology's leader raises the level. But that leader may run the previous release, and would then
// wait until all absent brokers are back. So a starting broker proposes the level itself.
//
// REQUIRES: the topology has caught up.
func (m *Store) ReachLowestLevel(ctx context.Context) error {
	if m.FormatLevel() < topology.LowestLevel {
		// Wait for the other brokers to announce a release that reads the level. After a timeout, a majority is
		// enough.
		absent, err := m.Cluster.Compatibility.AwaitReleases(ctx)
		if err != nil {
			return err
		}
		// Peers.FormatLevel is the highest level that all brokers read, or 0 while a broker is unreachable.
		level := max(topology.LowestLevel, m.Cluster.Peers.FormatLevel())
		m.View(func(s *topology.State) { level = topology.NextFormatLevel(s, level) })
		if _, err := m.Gateways.Get(entry.Topology).SubmitAndWait(ctx, topology.AppendRaiseFormatLevel(raftgroup.TakeOps(), level)); err != nil {
			return err
		}
		if len(absent) > 0 {
			m.Logger.Warn("the format level has risen without some brokers: start them with this release", "format level", level, "absent", absent)
		}
	}
	return m.Await(ctx, func(s *topology.State) bool { return !s.IsBelowLowestLevel() && s.Members() != nil })
}
