package metadata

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
// It deletes the queues on disk in their groups first, as DeleteQueue does. Otherwise a late broker could confirm
// a message for such a queue after a new vhost has got a queue of that name. If the second step fails, a background
// check unregisters the deleted queues.
func (m *Store) DeleteVhost(ctx context.Context, vhost string) (existed bool, err error) {
	// An outdated topology would only fail a fence. But a broker without a majority should delete nothing.
	if err := m.Refresh(ctx); err != nil {
		return false, err
	}
	existed, err = m.tryDeleteVhost(ctx, vhost)
	for errors.Is(err, topology.ErrFenced) {
		if err = m.forbidNewQueues(ctx, vhost); err == nil {
			existed, err = m.tryDeleteVhost(ctx, vhost)
		}
	}
	if err != nil {
		queues, _ := m.queuesOnDisk(vhost)
		for _, q := range queues {
			m.unregisterLater(q)
		}
	}
	return existed, err
}

// tryDeleteVhost returns topology.ErrFenced if a queue was declared, moved or recreated between the two steps.
func (m *Store) tryDeleteVhost(ctx context.Context, vhost string) (existed bool, err error) {
	unrepaired := m.repairFence()
	queues, unchanged := m.queuesOnDisk(vhost)
	if err := m.deleteInGroups(ctx, queues); err != nil {
		return false, err
	}
	ops := topology.AppendFence(fencedOps(unrepaired), unchanged)
	results, err := m.Change(ctx, topology.AppendDeleteVhost(ops, vhost))
	if err != nil {
		return false, err
	}
	if results[0].Code == topology.Fenced {
		return false, topology.ErrFenced
	}
	return results[0].Code == topology.OK, nil
}

// forbidNewQueues stops the clients that would otherwise fail each attempt with another declare.
func (m *Store) forbidNewQueues(ctx context.Context, vhost string) error {
	_, err := m.Change(ctx, topology.AppendPutLimit(raftgroup.TakeOps(), topology.LimitOf{Name: vhost}, topology.MaxQueues, 0))
	return err
}

func (m *Store) queuesOnDisk(vhost string) (queues []*topology.Queue, unchanged topology.Fence) {
	m.View(func(s *topology.State) { queues, unchanged = s.QueuesOnDisk(vhost) })
	return queues, unchanged
}

// deleteInGroups deletes queues without a condition, and doesn't wait for their dead letters.
func (m *Store) deleteInGroups(ctx context.Context, queues []*topology.Queue) error {
	inGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		inGroup[q.Group] = append(inGroup[q.Group], q.ID)
	}
	for group, ids := range base.InKeyOrder(inGroup) {
		ops := raftgroup.TakeOps()
		for _, id := range ids {
			ops = queue.AppendDelete(ops, id, false)
		}
		if _, err := m.Gateways.Get(group).SubmitAndWait(ctx, ops); err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
	}
	return nil
}
