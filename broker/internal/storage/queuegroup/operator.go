package queuegroup

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Operator owns the requests with which an operator lists a queue's messages, removes some, or reserves some in order
// to move them. Package backlog makes those requests. Any goroutine may call its methods. They fail with
// raftgroup.ErrNotLeader (if another broker leads), groupmsg.ErrMoved (if the queue is leaving the group, or has left
// it), raftgroup.ErrStopping or context.Cause(ctx).
type Operator struct {
	replica *replica.Replica
	early   *earlyEntries
	server  *gateway.Server

	leaving map[entry.QueueID]bool // the queues that are about to be handed over: see Moves.StopClaims
	deposed base.Signal            // this broker has lost the lead, or the loop has ended
}

// Browse returns up to limit messages of a queue, starting after the given id. It changes nothing. The messages are
// in the order of their ids if byID is set, and otherwise in the order of delivery.
func (o *Operator) Browse(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int, byID bool) (list []queue.Browsed, err error) {
	lag := o.replica.Clock.Lag()
	add := func(m queue.Browsed) bool {
		m.EnqueuedAt = dateOf(m.EnqueuedAt, lag)
		list = append(list, m)
		return len(list) < limit
	}
	err = o.readQueue(ctx, q, func() error {
		if byID {
			o.replica.Dispatcher.Browse(q, after+1, add)
		} else {
			o.replica.Dispatcher.BrowseInOrder(q, after, add)
		}
		return nil
	})
	return list, err
}

// BrowseDelayed is like Browse, for the messages that are delayed or wait for a retry. It converts their times
// from the group's clock to dates. The result "last" is an upper bound for the ids of all such messages;
// later publishes get higher ids.
func (o *Operator) BrowseDelayed(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int) (
	list []queue.Browsed, last entry.MessageID, err error,
) {
	err = o.readQueue(ctx, q, func() error {
		lag := o.replica.Clock.Date().Sub(time.Unix(0, o.replica.Time()))
		last = o.replica.State.LastDelayed(q)
		o.replica.State.BrowseDelayed(q, after+1, func(m queue.Browsed) bool {
			m.Due, m.EnqueuedAt = dateOf(m.Due, lag), dateOf(m.EnqueuedAt, lag)
			list = append(list, m)
			return len(list) < limit
		})
		return nil
	})
	return list, last, err
}

// dateOf converts a time on the group's clock, which lags behind the date. 0 stands for no time, and stays.
func dateOf(at int64, lag time.Duration) int64 {
	switch {
	case at == 0:
		return 0
	case lag > 0 && at > math.MaxInt64-int64(lag):
		return math.MaxInt64 // The true result would overflow.
	}
	return at + int64(lag)
}

// Last returns the highest message id that a queue has assigned.
func (o *Operator) Last(ctx context.Context, q entry.QueueID) (last entry.MessageID, err error) {
	err = o.readQueue(ctx, q, func() error {
		if info, ok := o.replica.State.Queue(q); ok {
			last = info.Last
			// The queue numbers the messages of each priority separately. Lower holds its other priorities.
			for _, l := range info.Lower {
				last = max(last, l.Last)
			}
		}
		return nil
	})
	return last, err
}

// StreamSurplus returns the number of messages that a stream would remove now, if it had these limits.
func (o *Operator) StreamSurplus(ctx context.Context, q entry.QueueID, limits queue.StreamSettings) (n uint64, err error) {
	err = o.readQueue(ctx, q, func() error {
		n = o.replica.State.Streams().Surplus(q, limits, o.replica.Time())
		return nil
	})
	return n, err
}

// Claim confirms leadership, and then reserves and returns the ready messages within the given
// ranges. These messages are not delivered until Unclaim is called with the returned term. The
// caller may settle them instead of calling Unclaim.
func (o *Operator) Claim(ctx context.Context, q entry.QueueID, ranges []entry.Range) (claimed []entry.Range, term uint64, err error) {
	err = o.change(ctx, func() error {
		if o.leaving[q] || !o.serves(q) {
			return groupmsg.ErrMoved
		}
		claimed, term = o.replica.Dispatcher.Claim(q, ranges), o.replica.Loop.Term()
		return nil
	})
	return claimed, term, err
}

// Unclaim makes claimed messages ready again. It does nothing if the term has changed, because a
// change of term ends all claims.
func (o *Operator) Unclaim(q entry.QueueID, ranges []entry.Range, term uint64) {
	o.replica.Loop.Call(func() { o.unclaim(q, ranges, term) })
}

// unclaim is Unclaim on the loop.
func (o *Operator) unclaim(q entry.QueueID, ranges []entry.Range, term uint64) {
	if o.replica.Dispatcher != nil && o.replica.Loop.Term() == term {
		o.replica.Dispatcher.Unclaim(q, ranges)
	}
}

// Purge removes the ready messages within the given ascending ranges, and returns their number. It claims them first,
// so no consumer gets a message that Purge counts. After an error, the messages may still be removed.
func (o *Operator) Purge(ctx context.Context, q entry.QueueID, ranges []entry.Range) (uint64, error) {
	claimed, term, err := o.Claim(ctx, q, ranges)
	if err != nil || len(claimed) == 0 {
		return 0, err
	}
	done := make(chan raftgroup.Outcome, 1)
	upto, except := purgeOnly(claimed)
	purge := &raftgroup.Submission{Ops: queue.AppendPurge(raftgroup.TakeOps(), q, upto, except), Done: func(outcome raftgroup.Outcome) {
		if outcome.Err != nil {
			o.unclaim(q, claimed, term)
		}
		done <- outcome.Clone()
	}}
	propose := func() {
		if o.replica.Loop.Term() != term { // The claim has ended with its term.
			done <- raftgroup.Outcome{Err: raftgroup.ErrNotLeader}
			return
		}
		o.replica.Loop.SubmitInternal(purge)
	}
	if !o.replica.Loop.Call(propose) {
		return 0, raftgroup.ErrStopping
	}
	select {
	case outcome := <-done:
		if outcome.Err != nil || len(outcome.Ops) == 0 {
			return 0, cmp.Or(outcome.Err, raftgroup.ErrNotLeader)
		}
		return outcome.Ops[0].N, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// purgeOnly returns the arguments of an op Purge that removes only the given ascending ranges. For the ids 3 and 7,
// they are 7, and the exceptions 1…2 and 4…6.
func purgeOnly(ranges []entry.Range) (upto entry.MessageID, except []entry.Range) {
	for _, r := range ranges {
		if r.First > upto+1 {
			except = append(except, entry.Range{First: upto + 1, Last: r.First - 1})
		}
		upto = r.Last
	}
	return upto, except
}

// serves reports whether this group answers for a queue, or no group does.
func (o *Operator) serves(q entry.QueueID) bool {
	return !o.replica.IsSealed(q) && !o.replica.IsElsewhere(q)
}

// readQueue is like read, but fails unless this group answers for the queue.
func (o *Operator) readQueue(ctx context.Context, q entry.QueueID, f func() error) error {
	return o.read(ctx, func() error {
		if !o.serves(q) {
			return groupmsg.ErrMoved
		}
		return f()
	})
}

// read runs f as the leader, without waking a quiescent group. f may show the ids of messages, so it waits until all
// applied entries are on disk. Before that, a power failure could give those ids to other messages: see early.go.
func (o *Operator) read(ctx context.Context, f func() error) error {
	c := &operatorCall{Operator: o, onLoop: o.replica.Loop.CallReadOnly, after: o.early.afterDurable, work: f}
	return c.run(ctx)
}

// change runs f as the leader, once the group has confirmed this broker's leadership.
func (o *Operator) change(ctx context.Context, f func() error) error {
	c := &operatorCall{Operator: o, onLoop: o.replica.Loop.Call, after: o.replica.Loop.AfterReadIndex, work: f}
	return c.run(ctx)
}

// MessagesIn returns the messages that this replica has in an entry. A mirror answers too. It returns false if the
// replica has yet to apply the entry.
func (o *Operator) MessagesIn(ctx context.Context, index uint64) (refs []entry.Ref, isApplied bool, err error) {
	references, err := raftgroup.AskReadOnly(ctx, o.replica.Loop, func() *queue.References {
		if o.replica.State.Applied() < index {
			return nil
		}
		return o.replica.State.References()
	})
	if references == nil {
		return nil, false, err
	}
	return references.Of(index), true, err
}

// Holders returns queue.HoldersOf the damage, once the group has confirmed this broker's leadership.
func (o *Operator) Holders(ctx context.Context, d queue.Damage) (holders []queue.Holder, err error) {
	err = o.change(ctx, func() error {
		holders = queue.HoldersOf(o.replica.State, d)
		return nil
	})
	return holders, err
}

// Discard removes an entry's lost messages from all queues, and counts them as damaged.
func (o *Operator) Discard(ctx context.Context, d queue.Damage) error {
	done := make(chan error, 1)
	discard := &raftgroup.Submission{
		Ops:  queue.AppendDiscard(raftgroup.TakeOps(), d),
		Done: func(outcome raftgroup.Outcome) { done <- outcome.Err },
	}
	err := o.change(ctx, func() error {
		o.replica.Loop.SubmitInternal(discard)
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
