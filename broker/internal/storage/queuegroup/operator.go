package queuegroup

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Operator owns the requests with which an operator lists a queue's messages, or reserves some of them, for example
// to move them. Package backlog makes those requests. Any goroutine may call its methods. They fail with
// raftgroup.ErrNotLeader (if another broker leads), raftgroup.ErrStopping or context.Cause(ctx).
type Operator struct {
	replica     *replica.Replica
	early       *earlyEntries
	relocations *relocations
	server      *gateway.Server

	deposed base.Signal // this broker has lost the lead, or the loop has ended
}

// Browse returns up to limit messages of a queue, starting after the given id. It changes nothing. The messages are
// in the order of their ids if byID is set, and otherwise in the order of delivery.
func (o *Operator) Browse(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int, byID bool) (list []queue.Browsed, err error) {
	add := func(m queue.Browsed) bool {
		list = append(list, m)
		return len(list) < limit
	}
	err = o.runAsLeader(ctx, false, func() {
		if byID {
			o.replica.Dispatcher.Browse(q, after+1, add)
		} else {
			o.replica.Dispatcher.BrowseInOrder(q, after, add)
		}
	})
	return list, err
}

// BrowseDelayed is like Browse, for the messages that are delayed or wait for a retry. It converts their due times
// from the group's clock to the wall clock. The result "last" is an upper bound for the ids of all such messages;
// later publishes get higher ids.
func (o *Operator) BrowseDelayed(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int) (
	list []queue.Browsed, last entry.MessageID, err error,
) {
	var refusal error
	err = o.runAsLeader(ctx, false, func() {
		if o.relocations.carriesDelayed(q) {
			refusal = ErrInTransit
			return
		}
		// ahead is how far the group's clock is ahead of the wall clock. It is negative if that clock is behind.
		ahead := o.replica.Time() - o.replica.WallTime().UnixNano()
		maxDue := math.MaxInt64 + min(ahead, 0) // A later due time would overflow when "ahead" is subtracted.
		last = o.replica.State.LastDelayed(q)
		o.replica.State.BrowseDelayed(q, after+1, func(m queue.Browsed) bool {
			m.Due = min(m.Due, maxDue) - ahead
			list = append(list, m)
			return len(list) < limit
		})
	})
	return list, last, cmp.Or(err, refusal)
}

// Last returns the highest message id that a queue has assigned.
func (o *Operator) Last(ctx context.Context, q entry.QueueID) (last entry.MessageID, err error) {
	err = o.runAsLeader(ctx, false, func() {
		if info, ok := o.replica.State.Queue(q); ok {
			last = info.Last
			// The queue numbers the messages of each priority separately. Lower holds its other priorities.
			for _, l := range info.Lower {
				last = max(last, l.Last)
			}
		}
	})
	return last, err
}

// Claim confirms leadership, and then reserves and returns the ready messages within the given
// ranges. These messages are not delivered until Unclaim is called with the returned term. The
// caller may settle them instead of calling Unclaim.
func (o *Operator) Claim(ctx context.Context, q entry.QueueID, ranges []entry.Range) (claimed []entry.Range, term uint64, err error) {
	var refusal error
	err = o.runAsLeader(ctx, true, func() {
		if o.relocations.isSealed(q) {
			// The queue is being relocated. A message that was published after the seal gets another id in the new
			// group, so the caller could not rely on the claimed ids.
			refusal = errSealed
			return
		}
		claimed, term = o.replica.Dispatcher.Claim(q, ranges), o.replica.Loop.Term()
	})
	return claimed, term, cmp.Or(err, refusal)
}

// Unclaim makes claimed messages ready again. It does nothing if the term has changed, because a
// change of term ends all claims.
func (o *Operator) Unclaim(q entry.QueueID, ranges []entry.Range, term uint64) {
	o.replica.Loop.Call(func() {
		if o.replica.Dispatcher != nil && o.replica.Loop.Term() == term {
			o.replica.Dispatcher.Unclaim(q, ranges)
		}
	})
}

// runAsLeader runs f on the loop if this broker is the leader. If it returns an error, f has not run.
//
// On the loop, a chain of callbacks takes these steps:
//
//  1. It notes the term, and checks that this broker leads.
//  2. It waits until the gateways have reported their unacked messages (AfterRecovery).
//  3. If confirm is set, as for Claim, it confirms this broker's leadership. Otherwise it waits until all applied
//     entries are on disk, because f may show the ids of messages. Before that, a power failure could give those ids to
//     other messages: see early.go.
//  4. It checks that this broker still leads in that term, and runs f.
//
// A leader that steps down drops its pending callbacks, so the chain may never end. The calling goroutine therefore
// watches o.deposed and ctx too. These three race to set "answered", and the first decides the result:
//
//	the chain    nil after f has run, or ErrNotLeader if a check fails
//	o.deposed    the reason why the loop has ended, or else ErrNotLeader
//	ctx          context.Cause(ctx)
//
// So f never runs after the caller has given up, when it could claim messages that nobody would release.
func (o *Operator) runAsLeader(ctx context.Context, confirm bool, f func()) error {
	done := make(chan error, 1)
	var term uint64          // the leader's term when the call began; owned by the loop
	var answered atomic.Bool // the result is decided
	// answer ends the call, once. Without an error, it runs f first.
	answer := func(err error) {
		if !answered.CompareAndSwap(false, true) {
			return
		}
		if err == nil {
			f()
		}
		done <- err
	}
	stillLeads := func() bool {
		leads := o.replica.Dispatcher != nil && o.replica.Loop.Term() == term
		if !leads {
			answer(raftgroup.ErrNotLeader)
		}
		return leads
	}
	run := func() {
		if stillLeads() {
			answer(nil)
		}
	}
	call := o.replica.Loop.CallReadOnly // This doesn't wake a quiescent group.
	if confirm {
		call = o.replica.Loop.Call
	}
	deposed := o.deposed.Next()
	called := call(func() {
		term = o.replica.Loop.Term()
		if !stillLeads() {
			return
		}
		o.server.AfterRecovery(func() {
			if confirm {
				o.replica.Loop.AfterReadIndex(run)
			} else {
				o.early.afterDurable(run)
			}
		})
	})
	if !called {
		return raftgroup.ErrStopping
	}
	for {
		select {
		case err := <-done:
			return err
		case <-deposed:
			// A nil channel disables this case. The next pass reads the first answer, which may be an earlier one.
			deposed = nil
			answer(cmp.Or(o.replica.Loop.EndCause(), raftgroup.ErrNotLeader))
		case <-ctx.Done():
			if answered.CompareAndSwap(false, true) {
				return context.Cause(ctx)
			}
			// An answer came first, so f may be running. Wait for its end.
			return <-done
		}
	}
}
