package registry

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A declare or a deletion has two steps: the first in the queue's group, the second in the registry. If a broker
// is slow between them, the Reconciler may assume a crash and undo the first step. The second step must then fail.
// Otherwise it would register a queue that no group has, or unregister a queue that has new messages.
//
//  1. Before its first step, the broker reads a counter in the topology, the repair epoch.
//  2. Its second step carries that value as a fence. The topology refuses the step if the epoch has changed.
//  3. The Reconciler raises the epoch before it repairs anything.

// fencedOps returns a buffer for ops that take effect only while the fence holds.
func fencedOps(f topology.Fence) []byte {
	return topology.AppendFence(raftgroup.TakeOps(), f)
}

// repairFence returns the fence for the second step. Call it before the first step.
// A stale topology is harmless: its fence fails, and the caller begins again.
func repairFence(t Topology) (f topology.Fence) {
	t.View(func(s *topology.State) { f = s.RepairFence() })
	return f
}

// raiseRepairEpoch makes the second step fail for all declares and deletions that have already begun.
func (r *Reconciler) raiseRepairEpoch(ctx context.Context) error {
	return r.topology.Record(ctx, topology.AppendNextRepairEpoch(raftgroup.TakeOps()))
}

// repair deletes a group's unregistered queues, and recreates its missing ones.
//
//  1. It raises the epoch. From then on, none of the unregistered queues can be registered, so their deletion is safe
//     however late it reaches the group.
//  2. It deletes and recreates the queues, except those whose declare or deletion has finished meanwhile.
//  3. If queues were missing, it raises the epoch again. Another broker may have found one of them missing
//     just before it was recreated, and must not unregister it now.
func (r *Reconciler) repair(ctx context.Context, g entry.GroupID, unregistered, missing []entry.QueueID) error {
	if len(unregistered)+len(missing) == 0 {
		return nil
	}
	if err := r.raiseRepairEpoch(ctx); err != nil {
		return err
	}
	ops := raftgroup.TakeOps()
	for _, id := range unregistered {
		if r.topology.QueueByID(id) == nil {
			ops = queue.AppendDelete(ops, id, false)
			r.Logger.Info("removing a queue that was never registered", "id", id, "group", g)
		}
	}
	for _, id := range missing {
		if q := r.topology.QueueByID(id); q != nil && q.Group == g {
			ops = r.appendRecreate(ops, q)
			r.Logger.Info("recreating a registered queue that its group lacks", "queue", q.Name, "vhost", q.Vhost, "group", g)
		}
	}
	if _, err := r.gateways.Get(g).SubmitAndWait(ctx, ops); err != nil || len(missing) == 0 {
		return err
	}
	return r.raiseRepairEpoch(ctx)
}
