package metadata

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the steps of a relocation below topology.HoldEpochLevel, which brokers of release 0.4.0
// understand. If the level rises meanwhile, the topology refuses the switch, and the queues are released.

// relocateUnfenced takes steps 1 to 4, and returns the queues that have switched groups.
func (m *Store) relocateUnfenced(ctx context.Context, some []entry.QueueID, from, to entry.GroupID) ([]entry.QueueID, error) {
	here, held, there := topology.Home{Group: from}, topology.Home{Group: from, Next: to}, topology.Home{Group: to, Former: from}
	number, began := base.RandomID(), time.Now()
	var adopted, relocated []entry.QueueID
	ours, index, err := m.setHome(ctx, some, here, held)
	if err == nil {
		adopted, err = m.adopt(ctx, ours, from, to, index, number)
	}
	if err == nil {
		relocated, _, err = m.setHome(ctx, adopted, held, there)
	}
	// Another broker may hold the other queues. If this broker released one, a third relocation could hold it
	// again. Both would then go on, and the later one would drop the queue that the earlier one has put in use.
	// After a stall, this broker's own holds may have ended in the same way. The topology's leader ends those that haven't.
	rest := slices.DeleteFunc(ours, func(id entry.QueueID) bool { return slices.Contains(relocated, id) })
	if len(rest) > 0 && time.Since(began) < releaseAfter-holdTime {
		relocated = append(relocated, m.release(rest, held, number)...)
	}
	if len(relocated) > 0 {
		err = nil
	}
	return relocated, err
}

// setHome changes the queues' Home in the topology. It returns the changed queues and the entry's
// index.
func (m *Store) setHome(ctx context.Context, ids []entry.QueueID, from, to topology.Home) (changed []entry.QueueID, index uint64, err error) {
	return m.submitSteps(ctx, ids, func(ops []byte, id entry.QueueID) []byte { return topology.AppendRelocateQueue(ops, id, from, to) })
}

// adopt makes the destination group adopt held queues (step 3). It first waits until all brokers have
// flushed (step 2) up to the given index, which is the index of the entry that recorded step 1.
func (m *Store) adopt(ctx context.Context, ids []entry.QueueID, from, to entry.GroupID, since, number uint64) (adopted []entry.QueueID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if !m.awaitFlushedEverywhere(ctx, since) {
		return nil, errBehind
	}
	ops, missing, err := m.Gateways.Get(from).Adopt(ctx, ids, number)
	if err != nil {
		return nil, err
	}
	adopted = without(ids, missing)
	next := m.Gateways.Get(to)
	// The destination group may have had the queue before. Drop any remnant of the queue from that time.
	// A remnant has no messages: a queue that has some is in use, because a late switch has taken this hold.
	left, err := next.CountNow(ctx, adopted)
	if err = cmp.Or(err, ctx.Err()); err != nil { // A late answer may describe a queue that another relocation has put in use.
		return nil, err
	}
	if err := m.CatchUp(ctx); err != nil {
		return nil, err
	}
	all := raftgroup.TakeOps()
	for i := range left {
		if q := m.queueByID(adopted[i]); left[i].Messages() > 0 || (q != nil && q.Next != to) {
			return nil, errTakenOver
		}
		all = queue.AppendAbandon(all, adopted[i], left[i].Number)
	}
	o, err := next.SubmitAndWait(ctx, append(all, ops...))
	if err != nil {
		return nil, err
	}
	if len(o.Ops) > 0 {
		return nil, fmt.Errorf("%w: group %d still has remnants from an earlier queue move", ErrNotNow, to)
	}
	return adopted, nil
}

// release undoes step 1 for the given queues. It returns the queues that turn out to have been
// relocated after all.
func (m *Store) release(ids []entry.QueueID, held topology.Home, number uint64) (relocated []entry.QueueID) {
	ctx, cancel := context.WithTimeout(m.Context, holdTime)
	defer cancel()
	released, _, err := m.setHome(ctx, ids, held, topology.Home{Group: held.Group})
	if err != nil {
		return nil // The topology's leader will release the queues, and Sweep will remove them from the group that adopted them.
	}
	ops := raftgroup.TakeOps()
	m.View(func(s *topology.State) {
		for _, id := range ids {
			if q := s.QueueByID(id); slices.Contains(released, id) || q == nil {
				ops = queue.AppendAbandon(ops, id, number)
			} else if q.Group == held.Next {
				relocated = append(relocated, id)
			}
		}
	})
	if len(ops) > 0 {
		m.Gateways.Get(held.Next).Submit(&gateway.Submission{Ops: ops, Done: func(raftgroup.Outcome) {}})
	}
	return relocated
}
