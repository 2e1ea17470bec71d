package registry

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// DeleteVhost deletes a vhost with all that it has, and reports whether the vhost existed.
//
// A broker that lags behind may still route to the vhost's old queues, even after a client has created the vhost and
// the queues again. If an old queue still existed in its group, it would store the message, and the broker would
// confirm a message that the new queue never gets. So the queues are deleted in their groups first, as in
// DeleteQueue:
//
//  1. Delete the vhost's queues on disk in their groups.
//  2. Delete the vhost in the topology. If that fails, Removals unregisters the deleted queues in the background.
func (d *Deleter) DeleteVhost(ctx context.Context, vhost string) (existed bool, err error) {
	// The refresh fails if this broker can't reach the topology's majority. Step 1 should not begin then.
	if err := d.topology.Refresh(ctx); err != nil {
		return false, err
	}
	existed, err = d.tryDeleteVhost(ctx, vhost)
	for errors.Is(err, topology.ErrFenced) {
		if err = d.forbidNewQueues(ctx, vhost); err == nil {
			existed, err = d.tryDeleteVhost(ctx, vhost)
		}
	}
	if err != nil {
		// Step 1 may have deleted only some queues. unregisterLater asks each queue's group, and unregisters only
		// the deleted ones.
		queues, _ := d.queuesOnDisk(vhost)
		for _, q := range queues {
			d.removals.unregisterLater(q)
		}
	}
	return existed, err
}

// tryDeleteVhost takes both steps once. It returns topology.ErrFenced if a queue was declared, moved or recreated
// between the two steps.
func (d *Deleter) tryDeleteVhost(ctx context.Context, vhost string) (existed bool, err error) {
	// Step 2 carries two fences, which are conditions that the topology checks. First, the Reconciler has begun no
	// repair meanwhile, which could recreate a deleted queue. Second, the vhost still has the same stored queues.
	unrepaired := repairFence(d.topology)
	queues, unchanged := d.queuesOnDisk(vhost)
	if err := d.deleteInGroups(ctx, queues); err != nil {
		return false, err
	}
	ops := topology.AppendFence(fencedOps(unrepaired), unchanged)
	results, err := d.topology.Change(ctx, topology.AppendDeleteVhost(ops, vhost))
	if err != nil {
		return false, err
	}
	if results[0].Code == topology.Fenced {
		return false, topology.ErrFenced
	}
	return results[0].Code == topology.OK, nil
}

// forbidNewQueues sets the vhost's limit of queues to 0. Otherwise clients that keep declaring queues could make
// every attempt of tryDeleteVhost fail. The limit stays in place if the deletion fails after all.
func (d *Deleter) forbidNewQueues(ctx context.Context, vhost string) error {
	_, err := d.topology.Change(ctx, topology.AppendPutLimit(raftgroup.TakeOps(), topology.LimitOf{Name: vhost}, topology.MaxQueues, 0))
	return err
}

// queuesOnDisk returns the vhost's stored queues, and a fence. The fence holds while the vhost has exactly these
// stored queues, and no relocation of them has begun.
func (d *Deleter) queuesOnDisk(vhost string) (queues []*topology.Queue, unchanged topology.Fence) {
	d.topology.View(func(s *topology.State) { queues, unchanged = s.QueuesOnDisk(vhost) })
	return queues, unchanged
}

// deleteInGroups deletes queues without a condition, and doesn't wait for their dead letters.
func (d *Deleter) deleteInGroups(ctx context.Context, queues []*topology.Queue) error {
	inGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		inGroup[q.Group] = append(inGroup[q.Group], q.ID)
	}
	for group, ids := range base.InKeyOrder(inGroup) {
		ops := raftgroup.TakeOps()
		for _, id := range ids {
			ops = queue.AppendDelete(ops, id, false)
		}
		if _, err := d.gateways.Get(group).SubmitAndWait(ctx, ops); err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
	}
	return nil
}
