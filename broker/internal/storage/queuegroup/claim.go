package queuegroup

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file serves operators' requests for single messages: see package backlog. Any goroutine may
// call the methods in this file. They fail with raftgroup.ErrNotLeader (if another broker leads),
// raftgroup.ErrStopping or context.Cause(ctx).

// Browse returns up to limit messages of a queue, starting behind the given id. It changes nothing.
// The messages are in the order of their ids if byID is set, and otherwise in the order of delivery.
func (g *Group) Browse(ctx context.Context, q entry.QueueID, after entry.MessageID, limit int, byID bool) (list []queue.Browsed, err error) {
	add := func(m queue.Browsed) bool {
		list = append(list, m)
		return len(list) < limit
	}
	err = g.leading(ctx, false, func() {
		if byID {
			g.dispatcher.Browse(q, after+1, add)
		} else {
			g.dispatcher.BrowseInOrder(q, after, add)
		}
	})
	return list, err
}

// serveBrowse answers a MsgBrowse. A broker that has lost the lead doesn't answer: the next leader does.
func (g *Group) serveBrowse(m *gateway.Message, reply func(*gateway.Message)) {
	if g.dispatcher == nil {
		return
	}
	var refs []entry.Ref
	g.dispatcher.Browse(m.Queue, 0, func(one queue.Browsed) bool {
		refs = append(refs, one.Ref)
		return true
	})
	reply(gateway.NewBrowseReply(refs[max(len(refs)-m.BrowseLimit(), 0):])) // A queue may exceed its length limit during a relocation.
}

// Last returns the highest message id that a queue has assigned.
func (g *Group) Last(ctx context.Context, q entry.QueueID) (last entry.MessageID, err error) {
	err = g.leading(ctx, false, func() {
		if info, ok := g.state.Queue(q); ok {
			last = info.Last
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
func (g *Group) Claim(ctx context.Context, q entry.QueueID, ranges []entry.Range) (claimed []entry.Range, term uint64, err error) {
	var refusal error
	err = g.leading(ctx, true, func() {
		if info, _ := g.state.Queue(q); info.Sealed {
			refusal = errSealed // The ids of late publishes are not final: see queue.AppendSeal.
			return
		}
		claimed, term = g.dispatcher.Claim(q, ranges), g.loop.Term()
	})
	return claimed, term, cmp.Or(err, refusal)
}

// Unclaim makes claimed messages ready again. It does nothing if the term has changed, because a
// change of term ends all claims.
func (g *Group) Unclaim(q entry.QueueID, ranges []entry.Range, term uint64) {
	g.loop.Call(func() {
		if g.dispatcher != nil && g.loop.Term() == term {
			g.dispatcher.Unclaim(q, ranges)
		}
	})
}

// leading is a helper that runs f on the loop if this broker is the leader. It first waits until the
// gateways have reported their unacked messages. If confirm is set, it also confirms this broker's
// leadership before it runs f. Otherwise f sees only durable messages, so it may show their ids. If the
// helper returns an error, f has not run.
func (g *Group) leading(ctx context.Context, confirm bool, f func()) error {
	done := make(chan error, 1)
	var term uint64          // the leader's term when the call began; owned by the loop
	var answered atomic.Bool // set by the first answer, or when the caller gives up, so that f can't claim messages later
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
		leads := g.dispatcher != nil && g.loop.Term() == term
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
	call := g.loop.CallReadOnly // This doesn't wake a quiescent group.
	if confirm {
		call = g.loop.Call
	}
	deposed := g.deposed.Next()
	called := call(func() {
		term = g.loop.Term()
		if !stillLeads() {
			return
		}
		g.server.AfterRecovery(func() {
			if confirm {
				g.loop.AfterReadIndex(run)
			} else {
				g.afterDurable(run)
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
		case <-deposed: // A leader that steps down drops its pending callbacks.
			deposed = nil
			answer(cmp.Or(g.loop.EndCause(), raftgroup.ErrNotLeader))
		case <-ctx.Done():
			if answered.CompareAndSwap(false, true) {
				return context.Cause(ctx)
			}
			return <-done
		}
	}
}
