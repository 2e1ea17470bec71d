package registry

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// maxPerSubmission is the maximum number of queues that one submission creates or deletes in a group.
const maxPerSubmission = 1000

// Import applies a set of ops atomically, including ops that register queues. It assigns ids and
// groups to the queues, and then calls the given function to encode the ops. Like DeclareQueue, it
// creates the queues in their groups before it submits the ops. The size argument is an estimate of
// the memory that the new objects need.
//
// Import returns the ops' results. If ctx ends or the broker stops, Import may return an error although the ops
// took effect.
func (d *Declarer) Import(ctx context.Context, queues []*topology.Queue, size topology.Growth, ops func() ([]byte, error)) ([]topology.OpResult, error) {
	if err := d.awaitRoom(ctx, size); err != nil {
		return nil, err
	}
	d.assignAll(queues)
	encoded, err := ops()
	if err != nil {
		return nil, err
	}
	// Reconcile, the repair job, may remove a queue that is created but not registered yet. The fence is a condition
	// that makes the topology skip the ops if such a repair has begun meanwhile. An import without queues keeps the
	// zero fence, which always holds.
	var fence topology.Fence
	if len(queues) > 0 {
		fence = repairFence(d.topology)
	}
	all := append(fencedOps(fence), encoded...)
	// The ops are copied, so return their first buffer to the pool.
	raftgroup.GiveOps(encoded)
	if err := d.createInGroups(ctx, queues); err != nil {
		raftgroup.GiveOps(all)
		d.dropUnregistered(queues)
		return nil, err
	}
	results, err := d.topology.Change(ctx, all)
	if err != nil {
		return nil, err // The outcome is unknown. Reconcile later removes any queues that were not registered.
	}
	var unregistered []*topology.Queue
	d.topology.View(func(s *topology.State) {
		for _, q := range queues {
			if s.QueueByID(q.ID) == nil { // Another client declared the queue first, or the vhost is gone.
				unregistered = append(unregistered, q)
			}
		}
	})
	d.counters.QueuesCreated.Add(uint64(len(queues) - len(unregistered)))
	d.dropUnregistered(unregistered)
	fenced := len(results) > 0 && results[0].Code == topology.Fenced
	// If a repair has come between creating and registering, begin again. The caller's ops may contain a fence of
	// their own. If only that fence has failed, the caller gets the result Fenced.
	if fenced && !d.topology.Holds(fence) {
		return d.Import(ctx, queues, size, ops)
	}
	return results, nil
}

// assignAll gives queues their ids and groups.
func (d *Declarer) assignAll(queues []*topology.Queue) {
	var stored []*topology.Queue
	for _, q := range queues {
		q.ID = entry.QueueID(base.RandomID())
		if !q.WantsStorage() {
			q.Group, q.Broker, q.Boot = d.layout.VolatileGroup(d.layout.Self()), d.layout.Self(), d.boot
		} else {
			stored = append(stored, q)
		}
	}
	d.assigner.AssignAll(stored)
}

// createInGroups creates the queues in their groups.
func (d *Declarer) createInGroups(ctx context.Context, queues []*topology.Queue) error {
	return d.eachPart(queues, func(group entry.GroupID, part []*topology.Queue) error {
		ops := raftgroup.TakeOps()
		for _, q := range part {
			ops = queue.AppendCreate(ops, q.ID, d.defaults.Settings(q))
		}
		if _, err := d.gateways.Get(group).SubmitAndWait(ctx, ops); err != nil {
			return fmt.Errorf("queue group %d: %w", group, err)
		}
		return nil
	})
}

// dropUnregistered deletes queues from their groups. The queues were created there, but never registered.
func (d *Declarer) dropUnregistered(queues []*topology.Queue) {
	_ = d.eachPart(queues, func(group entry.GroupID, part []*topology.Queue) error {
		ops := raftgroup.TakeOps()
		for _, q := range part {
			ops = queue.AppendDelete(ops, q.ID, false)
		}
		d.gateways.Get(group).Submit(&gateway.Submission{Ops: ops, Done: func(raftgroup.Outcome) {}})
		return nil
	})
}

// eachPart splits the queues by group and calls fn with at most maxPerSubmission queues at a time.
func (d *Declarer) eachPart(queues []*topology.Queue, fn func(entry.GroupID, []*topology.Queue) error) error {
	byGroup := make(map[entry.GroupID][]*topology.Queue)
	for _, q := range queues {
		byGroup[q.Group] = append(byGroup[q.Group], q)
	}
	for group, all := range base.InKeyOrder(byGroup) {
		for part := range slices.Chunk(all, maxPerSubmission) {
			if err := fn(group, part); err != nil {
				return err
			}
		}
	}
	return nil
}

// StoreDurableQueues gives a replicated group to the durable auto-delete queues that release 0.5.0 or an older one has
// registered in a broker's memory. Their messages have ended with that release's process, but they keep their bindings.
// Like any stored auto-delete queue after a restart, each then waits for a consumer.
//
// Below topology.StoreLevel it does nothing, so those queues end as in their own release.
func (d *Declarer) StoreDurableQueues(ctx context.Context) error {
	var former, stored []*topology.Queue
	d.topology.View(func(s *topology.State) {
		for _, q := range s.Registry().Unsorted() {
			if q.InMemory() && q.Durable && s.FormatLevel() >= topology.StoreLevel {
				former, stored = append(former, q), append(stored, new(*q))
			}
		}
	})
	if len(former) == 0 {
		return nil
	}
	d.assigner.AssignAll(stored)
	err := d.eachPart(stored, func(group entry.GroupID, part []*topology.Queue) error {
		ops := raftgroup.TakeOps()
		for _, q := range part {
			ops = queue.AppendNoteConsumer(queue.AppendCreate(ops, q.ID, d.defaults.Settings(q)), q.ID)
		}
		_, err := d.gateways.Get(group).SubmitAndWait(ctx, ops)
		return err
	})
	if err != nil {
		return err
	}
	// If another starting broker has been faster, its step counts, and the Reconciler removes this broker's queue.
	ops := raftgroup.TakeOps()
	for i, q := range former {
		ops = topology.AppendRelocationStep(ops, q.ID, q.Epoch, q.Home(), stored[i].Home())
	}
	return d.topology.Record(ctx, ops)
}
