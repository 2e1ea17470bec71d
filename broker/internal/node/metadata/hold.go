package metadata

import (
	"cmp"
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

var (
	errTakenOver = fmt.Errorf("%w: another move of the queue has begun, or the other group still has messages from an earlier one", ErrNotNow)
	errKept      = fmt.Errorf("%w: the queue is being deleted, or it deduplicates without a window and is not empty", ErrNotNow)
)

// hold is a set of queues whose publishers wait for a relocation. relocation.go lists the steps.
type hold struct {
	queues   []entry.QueueID
	from, to entry.GroupID
	epoch    uint64 // the index of the topology's entry that holds the queues
}

func (h hold) home() topology.Home { return topology.Home{Group: h.from, Next: h.to} }

// ops returns a submission with one step of this hold for each of its queues.
func (h hold) ops(appendStep func([]byte, entry.QueueID, uint64) []byte) []byte {
	return opsFor(h.queues, func(ops []byte, id entry.QueueID) []byte { return appendStep(ops, id, h.epoch) })
}

// relocate takes steps 1 to 4, and returns the queues that have switched groups.
func (m *Store) relocate(ctx context.Context, ids []entry.QueueID, from, to entry.GroupID) (relocated []entry.QueueID, err error) {
	h, err := m.hold(ctx, ids, from, to)
	if err == nil && len(h.queues) > 0 {
		relocated, err = m.handOver(ctx, h)
	}
	h.queues = without(h.queues, relocated)
	_ = m.cancelHold(h) // After an error, the topology's leader cancels the hold.
	// A switch may have been applied although its result was lost.
	for _, id := range h.queues {
		if q := m.queueByID(id); q != nil && q.Group == to {
			relocated = append(relocated, id)
		}
	}
	if len(relocated) > 0 {
		return relocated, nil
	}
	return nil, err
}

// hold takes step 1. The result has the queues that this call is known to hold.
func (m *Store) hold(ctx context.Context, ids []entry.QueueID, from, to entry.GroupID) (h hold, err error) {
	h = hold{from: from, to: to}
	h.queues, h.epoch, err = m.submitSteps(ctx, ids, func(ops []byte, id entry.QueueID) []byte {
		last := m.current(&topology.Queue{ID: id}).Epoch
		return topology.AppendRelocationStep(ops, id, last, topology.Home{Group: from}, h.home())
	})
	return h, err
}

// handOver takes steps 2 to 4, and returns the queues that are known to have switched groups.
func (m *Store) handOver(ctx context.Context, h hold) ([]entry.QueueID, error) {
	if !m.awaitFlushedEverywhere(ctx, h.epoch) {
		return nil, errBehind
	}
	former := m.Gateways.Get(h.from)
	if _, err := former.SubmitAndWait(ctx, h.ops(queue.AppendSeal)); err != nil {
		return nil, err
	}
	ops, missing, err := former.Requests.TakeOver(ctx, h.queues, h.epoch)
	adopted := without(h.queues, missing)
	if err != nil || len(adopted) == 0 {
		return nil, cmp.Or(err, errKept)
	}
	o, err := m.Gateways.Get(h.to).SubmitAndWait(ctx, append(raftgroup.TakeOps(), ops...))
	if err != nil || len(o.Ops) > 0 {
		return nil, cmp.Or(err, errTakenOver)
	}
	relocated, _, err := m.step(ctx, adopted, h.epoch, h.home(), topology.Home{Group: h.to, Former: h.from})
	return relocated, err
}

// cancelHold lets the publishers of a hold's queues continue in the present group. It leaves the queues
// alone that have switched groups, or that a later hold has.
//
// The group must end its seal before the publishers continue, and no switch may follow that. So the hold is
// first replaced by another one, which no broker will ever switch.
func (m *Store) cancelHold(h hold) (err error) {
	ctx, cancel := context.WithTimeout(m.Context, holdTime)
	defer cancel()
	h.queues, h.epoch, err = m.step(ctx, h.queues, h.epoch, h.home(), h.home())
	if err != nil || len(h.queues) == 0 {
		return err
	}
	if _, err := m.Gateways.Get(h.from).SubmitAndWait(ctx, h.ops(queue.AppendUnseal)); err != nil {
		return err
	}
	m.Gateways.Get(h.to).Submit(&gateway.Submission{Ops: h.ops(queue.AppendVacate)}) // If this is lost, Sweep repeats it.
	_, _, err = m.step(ctx, h.queues, h.epoch, h.home(), topology.Home{Group: h.from})
	return err
}

// step changes the Home of the queues that still have the given epoch. It returns the changed queues and
// the entry's index.
func (m *Store) step(ctx context.Context, ids []entry.QueueID, epoch uint64, from, to topology.Home) ([]entry.QueueID, uint64, error) {
	return m.submitSteps(ctx, ids, func(ops []byte, id entry.QueueID) []byte {
		return topology.AppendRelocationStep(ops, id, epoch, from, to)
	})
}
