package metadata

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// fencedOps returns a buffer for ops that take effect only while the fence holds.
func fencedOps(f topology.Fence) []byte {
	return topology.AppendFence(raftgroup.TakeOps(), f)
}

// repairFence returns the fence for a change of the registry that follows a step in a queue's group.
// Call it before that step. A stale topology is harmless: its fence fails, and the caller begins again.
func (m *Store) repairFence() (f topology.Fence) {
	m.View(func(s *topology.State) { f = s.RepairFence() })
	return f
}

// Holds reports whether a fence holds in the local topology.
func (m *Store) Holds(f topology.Fence) (holds bool) {
	m.View(func(s *topology.State) { holds = s.Holds(f) })
	return holds
}

// raiseRepairEpoch stops the late second steps of all declares and deletions that have begun.
func (m *Store) raiseRepairEpoch(ctx context.Context) error {
	_, err := m.commit(ctx, topology.AppendRaiseRepairEpoch(raftgroup.TakeOps()))
	return err
}

// repair deletes a group's unregistered queues, and recreates its missing ones. It skips the queues whose
// declare or deletion has finished meanwhile.
//
// After the first raise of the epoch, no unregistered queue can be registered any more. So the ops are
// safe however late they arrive. The second raise stops a broker that found a queue missing in between.
func (m *Store) repair(ctx context.Context, g entry.GroupID, unregistered, missing []entry.QueueID, now time.Time) error {
	if len(unregistered)+len(missing) == 0 {
		return nil
	}
	if err := m.raiseRepairEpoch(ctx); err != nil {
		return err
	}
	ops := raftgroup.TakeOps()
	for _, id := range unregistered {
		if m.queueByID(id) == nil {
			ops = queue.AppendDelete(ops, id, false)
			m.Logger.Info("removing a queue that was never registered", "id", id, "group", g)
		}
	}
	for _, id := range missing {
		if q := m.queueByID(id); q != nil && q.Group == g {
			ops = m.appendRecreate(ops, q, now)
			m.Logger.Info("recreating a registered queue that its group lacks", "queue", q.Name, "vhost", q.Vhost, "group", g)
		}
	}
	if _, err := m.Gateways.Get(g).SubmitAndWait(ctx, ops); err != nil || len(missing) == 0 {
		return err
	}
	return m.raiseRepairEpoch(ctx)
}
