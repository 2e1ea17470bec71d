package queuegroup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// dueBehind is the lateness from which a group makes messages ready as fast as it can commit entries.
const dueBehind = 15 * time.Millisecond

// prepareAfter postpones the work of prepareEntries, so that a broker that starts serves its clients first.
const prepareAfter = time.Second

// dueState is the leader's state for making delayed messages ready.
type dueState struct {
	proposed bool     // ops that make delayed messages ready are not applied yet
	waiting  []func() // see afterDue
}

// UsesDelays reports whether the group has had a delayed message. Its messages may then be read in
// any order. Safe from any goroutine.
func (g *Group) UsesDelays() bool { return g.delays.Load() }

// prepareEntries reads the large entries with delayed messages once, in the background. The first
// Bodies.ReadPart of an entry must read the whole entry. Without this step, each of the first thousands
// of due messages would pay for such a read.
func (g *Group) prepareEntries() {
	if g.preparing {
		return
	}
	indexes := g.state.TakeCrowdedEntries()
	if len(indexes) == 0 || g.config.Node == nil {
		return
	}
	g.preparing = true
	g.loop.CallLater(prepareAfter, func() { go g.readEntries(indexes) })
}

// readEntries is the background part of prepareEntries.
func (g *Group) readEntries(indexes []uint64) {
	var buffer []byte
	for _, index := range indexes {
		_, buffer, _ = g.Bodies.ReadPart(entry.Ref{Index: index}, buffer) // The read for a consumer reports errors.
	}
	g.loop.CallReadOnly(func() {
		g.preparing = false
		g.prepareEntries()
	})
}

// proposeDue proposes to make the delayed messages ready that are due. Only one such submission is
// under way at a time, and it lingers. So it shares an entry with other clients' publishes instead of
// making them wait for the disk. It lingers as long as acks do, unless the group has fallen behind.
func (g *Group) proposeDue() {
	at, any := g.dispatcher.NextDue()
	if !any || g.due.proposed {
		return
	}
	now := g.time()
	if wait := time.Duration(at - now); wait > 0 {
		// The loop's tick would come up to a whole interval late.
		if wait < raftgroup.TickInterval {
			g.loop.WakeBy(g.loop.Now().Add(wait))
		}
		return
	}
	g.dispatcher.AdvanceClock(now)
	g.due.proposed = true
	g.loop.SubmitInternal(&raftgroup.Submission{
		Ops: g.dispatcher.AppendDue(raftgroup.TakeOps()), OnApplied: []func(){g.dueApplied},
		MayLinger: time.Duration(now-at) < dueBehind, MayWait: true,
	})
}

func (g *Group) dueApplied() {
	waiting := g.due.waiting
	g.due.proposed, g.due.waiting = false, nil
	for _, f := range waiting {
		g.afterDue(f) // An earlier function may have proposed such ops again.
	}
}

// afterDue runs f once no delayed message is about to become ready. Such a message changes its id,
// so an op that names messages by their current ids would miss it.
func (g *Group) afterDue(f func()) {
	if g.due.proposed {
		g.due.waiting = append(g.due.waiting, f)
		return
	}
	f()
}

// ErrInTransit is returned while a queue's delayed messages are on their way to another group.
var ErrInTransit = errors.New("the queue is changing its group: try again")

// BrowseDelayed is like Browse, for delayed and paused messages. Their due times are on the wall clock.
// BrowseDelayed also returns the bound from queue.Machine.LastDelayed.
func (g *Group) BrowseDelayed(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int) (
	list []queue.Browsed, last entry.MessageID, err error,
) {
	var refusal error
	err = g.leading(ctx, false, func() {
		if g.state.DelayedInTransit(q) {
			refusal = ErrInTransit
			return
		}
		ahead := g.time() - g.clock.wall().UnixNano()
		last = g.state.LastDelayed(q)
		g.state.BrowseDelayed(q, after+1, func(m queue.Browsed) bool {
			m.Due = min(m.Due, math.MaxInt64+min(ahead, 0)) - ahead // The latest due time must not overflow.
			list = append(list, m)
			return len(list) < limit
		})
	})
	return list, last, cmp.Or(err, refusal)
}

// EndDelays proposes the op of queue.AppendEndDelays, and returns its result. After an error, the op may
// still be applied. Safe from any goroutine.
func (g *Group) EndDelays(ctx context.Context, q entry.QueueID, cancel bool, ids []entry.Range) (queue.OpResult, error) {
	done := make(chan raftgroup.Outcome, 1)
	propose := func() {
		g.due.proposed = true
		g.loop.SubmitInternal(&raftgroup.Submission{
			Ops: queue.AppendEndDelays(raftgroup.TakeOps(), q, cancel, ids), OnApplied: []func(){g.dueApplied},
			Done: func(o raftgroup.Outcome) { done <- o.Clone() },
		})
	}
	if !g.loop.Call(func() { g.afterDue(propose) }) {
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
