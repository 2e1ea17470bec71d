package queuegroup

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A delayed message becomes ready through an op in the log, which the leader proposes when the message is due.

// dueBehind is how overdue a message must be for the group to count as behind. The op that makes the message ready
// then lingers only briefly: see proposeDue.
const dueBehind = 15 * time.Millisecond

// prepareAfter postpones the work of prepareEntries, so that a broker that starts serves its clients first.
const prepareAfter = time.Second

// Delays owns the proposals that make delayed messages ready.
type Delays struct {
	replica *replica.Replica

	inUse     atomic.Bool // the group has had a delayed message
	preparing bool        // the reads of prepareEntries are pending
	proposed  bool        // ops that make delayed messages ready are not applied yet
	waiting   []func()    // the functions that wait until those ops are applied
}

// InUse reports whether the group has had a delayed message. If so, consumers may read the group's bodies in another
// order than that of the log. Safe from any goroutine.
func (d *Delays) InUse() bool { return d.inUse.Load() }

// afterRound runs at the leader and at the mirrors.
func (d *Delays) afterRound() {
	if d.replica.State.UsesDelays() {
		d.inUse.Store(true)
		d.prepareEntries()
	}
}

// prepareEntries reads each "crowded" entry, a large one with delayed messages, once in the background. The first
// Bodies.ReadPart of an entry must read the whole entry, while later ones read only their message. Without this step,
// each of the first thousands of due messages would pay for such a read.
func (d *Delays) prepareEntries() {
	if d.preparing {
		return
	}
	indexes := d.replica.State.TakeCrowdedEntries()
	if len(indexes) == 0 || d.replica.InMemory {
		return
	}
	d.preparing = true
	d.replica.Loop.CallLater(prepareAfter, func() { go d.readEntries(indexes) })
}

// readEntries is the background part of prepareEntries.
func (d *Delays) readEntries(indexes []uint64) {
	var buffer []byte
	for _, index := range indexes {
		_, buffer, _ = d.replica.Bodies.ReadPart(entry.Ref{Index: index}, buffer) // The read for a consumer reports errors.
	}
	d.replica.Loop.CallReadOnly(func() {
		// More such entries may have been applied during the reads.
		d.preparing = false
		d.prepareEntries()
	})
}

// proposeDue proposes the ops that make due messages ready, one submission at a time. An entry for these ops alone
// would cost an fsync, and other clients' publishes would wait behind it. So the submission lingers as acks do, to
// share an entry with other ops. It lingers only briefly if the group has fallen behind.
func (d *Delays) proposeDue() {
	at, any := d.replica.Dispatcher.NextDue()
	if !any || d.proposed {
		return
	}
	now := d.replica.Time()
	if wait := time.Duration(at - now); wait > 0 {
		// No message is due yet. If one is due before the loop's next tick may come, ask for a round at that time.
		if wait < raftgroup.TickInterval {
			d.replica.Loop.WakeBy(d.replica.Loop.Now().Add(wait))
		}
		return
	}
	d.replica.Dispatcher.AdvanceClock(now)
	d.proposed = true
	d.replica.Loop.SubmitInternal(&raftgroup.Submission{
		Ops: d.replica.Dispatcher.AppendDue(raftgroup.TakeOps()), OnApplied: []func(){d.dueApplied},
		// MayLinger allows the long wait of acks, and MayWait only a brief one.
		MayLinger: time.Duration(now-at) < dueBehind, MayWait: true,
	})
}

// dueApplied runs when the ops of proposeDue or End are applied. It continues the functions that wait in afterDue.
func (d *Delays) dueApplied() {
	waiting := d.waiting
	d.proposed, d.waiting = false, nil
	for _, f := range waiting {
		d.afterDue(f) // An earlier function may have proposed such ops again.
	}
}

// afterDue runs f once no delayed message is about to become ready. Such a message changes its id,
// so an op that names messages by their current ids would miss it.
func (d *Delays) afterDue(f func()) {
	if d.proposed {
		d.waiting = append(d.waiting, f)
		return
	}
	f()
}

// End ends the delay of the given messages ahead of time. It returns the result of that op: see
// queue.AppendEndDelays. After an error, the op may still be applied. Safe from any goroutine.
func (d *Delays) End(ctx context.Context, q entry.QueueID, how queue.DelayEnd, ids []entry.Range) (queue.OpResult, error) {
	done := make(chan raftgroup.Outcome, 1)
	propose := func() {
		d.proposed = true
		d.replica.Loop.SubmitInternal(&raftgroup.Submission{
			Ops: queue.AppendEndDelays(raftgroup.TakeOps(), q, how, ids), OnApplied: []func(){d.dueApplied},
			Done: func(o raftgroup.Outcome) { done <- o.Clone() },
		})
	}
	if !d.replica.Loop.Call(func() { d.afterDue(propose) }) {
		return queue.OpResult{}, raftgroup.ErrStopping
	}
	select {
	case o := <-done:
		if o.Err != nil || len(o.Ops) == 0 {
			return queue.OpResult{}, cmp.Or(o.Err, raftgroup.ErrNotLeader)
		}
		return o.Ops[0], nil
	case <-ctx.Done():
		return queue.OpResult{}, context.Cause(ctx)
	}
}
