package grouping

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ReleaseAfter is how long a relocation may hold a queue, that is, make its clients wait. The topology's leader then
// cancels the hold.
const ReleaseAfter = 5 * time.Second

// Loop is the topology's loop. raftgroup.Loop implements it.
type Loop interface {
	// Term returns 0 unless this broker leads the topology.
	Term() uint64
	Now() time.Time
}

// OverdueHolds owns the deadlines of held queues, while this broker leads the topology. If a broker fails in the
// middle of a relocation, the queue's clients would otherwise wait for ever.
type OverdueHolds struct {
	base.Runtime
	loop      Loop
	relocator *Relocator
	// held records when this leader first saw each hold. The topology's loop owns it.
	held map[heldQueue]time.Time
	// cancelling is set while a goroutine cancels holds.
	cancelling atomic.Bool
}

type heldQueue struct {
	id    entry.QueueID
	epoch uint64
}

// NewOverdueHolds returns an OverdueHolds that cancels holds through the given Relocator.
func NewOverdueHolds(runtime base.Runtime, loop Loop, relocator *Relocator) *OverdueHolds {
	return &OverdueHolds{Runtime: runtime, loop: loop, relocator: relocator}
}

// Release cancels the holds that have lasted for ReleaseAfter, in the background. The topology's loop calls it
// after each round, with all queues that are being relocated.
func (o *OverdueHolds) Release(relocating []*topology.Queue) {
	if o.loop.Term() == 0 || len(relocating) == 0 {
		o.held = nil
		return
	}
	now, held := o.loop.Now(), make(map[heldQueue]time.Time)
	var overdue []*topology.Queue
	for _, q := range relocating {
		if q.Next == 0 || q.Move.HandedOver { // The queue is not held, or its hold can no longer be cancelled.
			continue
		}
		key := heldQueue{q.ID, q.Epoch}
		held[key] = cmp.Or(o.held[key], now)
		// Either of two times makes a hold overdue. q.Stepped, the time of the relocation's latest step, is stored
		// in the topology, so a new leader doesn't restart the wait. But q.Stepped may come from a clock that is
		// ahead, so this leader also measures the wait itself.
		seenLongAgo := now.Sub(held[key]) >= ReleaseAfter
		if seenLongAgo || (q.Stepped != 0 && now.Sub(time.Unix(0, q.Stepped)) >= ReleaseAfter) {
			overdue = append(overdue, q)
		}
	}
	o.held = held
	if len(overdue) == 0 || o.cancelling.Swap(true) {
		return
	}
	o.Spawn(func() {
		defer o.cancelling.Store(false)
		o.cancelOverdue(overdue)
	})
}

// cancelOverdue cancels the holds of the given queues. If that fails, a hold stays overdue, and a later call of Release
// tries again.
func (o *OverdueHolds) cancelOverdue(queues []*topology.Queue) {
	for _, q := range queues {
		if _, err := o.relocator.cancelHold(holdOf(q)); err != nil {
			o.Logger.Debug("can't cancel an unfinished move of a queue yet", "queue", q.Name, "vhost", q.Vhost, "err", err)
			// Pause, because the loop's very next round may start the retry.
			_ = base.Sleep(o.Context, raftgroup.TickInterval)
			continue
		}
		o.Logger.Warn("a queue stays in its group for now, since its move was not finished", "queue", q.Name, "vhost", q.Vhost)
	}
}
