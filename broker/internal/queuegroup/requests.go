package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Serve handles a gateway's requests, except MsgSubmit: gateway.Session passes submissions to
// the raft loop, and calls NoteSettled before, which updates the dispatcher.
func (g *Group) Serve(from *gateway.Session, m *gateway.Message) {
	if m.Kind != gateway.MsgClose && m.Kind != gateway.MsgCredit {
		g.finishClosing()
	}
	s := g.channelsOf(from)
	reply := func(r gateway.Message) {
		r.Kind, r.Call = gateway.MsgReply, m.Call
		from.Send(&r)
	}
	done := func() { reply(gateway.Message{}) }
	switch m.Kind {
	case gateway.MsgAttach:
		g.serveAttach(s, m, reply)
	case gateway.MsgUnacked:
		s.recordReported(m.Channel, m.Queue, m.Ranges)
		g.logSession(from)
		g.restoreUnacked(s, 0, m.Channel, m.Queue, m.Ranges)
	case gateway.MsgCredit:
		g.credit(m.Consumer.ID, int(m.N), m.Ranges)
	case gateway.MsgLimit:
		s.recordReported(m.Channel, 0, nil)
		g.dispatcher.SetChannelPrefetch(m.Channel, uint32(m.N))
	case gateway.MsgDetach:
		g.loop.Flush()
		if m.N == gateway.DetachOthers {
			g.expel(m.Consumer.Queue)
			done()
			return
		}
		if c := g.consumers.byID[m.Consumer.ID]; c != nil && m.N == gateway.DetachLeaves {
			g.left[c.Queue] = struct{}{}
		}
		g.detach(m.Consumer.ID, done)
	case gateway.MsgGet:
		s.open[m.Channel] = struct{}{}
		g.logSession(from)
		g.server.AfterRecovery(func() { g.get(from, m, reply) })
	case gateway.MsgClose:
		g.loop.Flush()
		delete(s.open, m.Channel)
		g.closeChannel(m.Channel, done)
	case gateway.MsgCount:
		g.serveCount(from, m, reply)
	case gateway.MsgPurge:
		// A purge leaves what consumers have, which is only known after the recovery.
		g.server.AfterRecovery(func() { g.loop.After(func() { g.purge(from, m.Queue, reply) }) })
	case gateway.MsgDelete:
		g.server.AfterRecovery(func() { g.deleteQueue(from, m, reply) })
	case gateway.MsgAwaitDeadLetters:
		g.afterDeadLettering(m.Queue, done)
	case gateway.MsgAdopt:
		from.AfterReadIndex(func() { g.serveAdopt(m, reply) })
	case gateway.MsgExpiries:
		reply(gateway.Message{Numbers: g.expiries(m.Queue, m.Ranges)})
	case gateway.MsgDeadLetter:
		g.reject(m.Channel, m.Queue, m.Ranges, done)
	}
}

// serveAttach attaches a consumer, or tells its gateway why it can't be. A new consumer waits
// while its queue may be deleted. One that was attached before doesn't: if the queue goes, it
// is cancelled.
func (g *Group) serveAttach(s *sessionChannels, m *gateway.Message, reply func(gateway.Message)) {
	s.recordReported(m.Consumer.Channel, m.Consumer.Queue, m.Ranges)
	g.logSession(s.gateway)
	if m.Consumer.Exclusive && m.Consumer.Precedence == 0 && m.Call != 0 && g.isArriving(m.Consumer.Queue) {
		// The queue may have been another one's before it moved, who is about to attach here.
		g.onArrival[m.Consumer.Queue] = append(g.onArrival[m.Consumer.Queue], func() {
			if s.isOpen(m.Consumer.Channel) {
				g.tryAttach(s, m, reply)
			}
		})
		return
	}
	if m.Call == 0 || g.consumers.byID[m.Consumer.ID] != nil {
		g.tryAttach(s, m, reply)
		return
	}
	g.afterDeletion(s.gateway, m.Consumer.Queue, func() {
		if s.isOpen(m.Consumer.Channel) {
			g.tryAttach(s, m, reply)
		}
	})
}

func (g *Group) tryAttach(s *sessionChannels, m *gateway.Message, reply func(gateway.Message)) {
	from := s.gateway // Later it may be another: see BeginResume.
	err := g.attachOrFollow(s, m)
	switch {
	case err == nil:
		reply(gateway.Message{Consumer: g.precedence(m.Consumer.ID)})
	case m.Call != 0:
		// Another broker may lead by now, and this one's state be out of date: confirm
		// leadership, then try again.
		again := func() {
			if s.isOpen(m.Consumer.Channel) {
				err := g.attachOrFollow(s, m)
				reply(gateway.Message{Code: attachCode(err), Consumer: g.precedence(m.Consumer.ID)})
			}
		}
		from.AfterReadIndex(func() { g.afterDeletion(from, m.Consumer.Queue, again) })
	default:
		// The consumer attaches again after a change of leader. If its queue is deleted, cancel
		// it now. If the deletion is only proposed, confirm leadership first: another leader
		// may keep the queue.
		cancelled := func() { s.receiver.Cancelled(m.Consumer.ID) }
		if g.ttl.isDeleting(m.Consumer.Queue) {
			from.AfterReadIndex(cancelled)
		} else {
			cancelled()
		}
	}
}

func attachCode(err error) uint64 {
	switch {
	case err == nil:
		return gateway.ReplyOK
	case errors.Is(err, queue.ErrExclusiveUse):
		return gateway.ReplyExclusiveUse
	case errors.Is(err, queue.ErrNoQueue):
		return gateway.ReplyNoQueue
	}
	return gateway.ReplyFailed
}

// serveCount answers with the counts of queues: as they are known now (gateway.CountNow), for
// monitoring, or as they are once leadership is confirmed, for a client's declare.
// A declare uses the queue and fails if it is gone.
func (g *Group) serveCount(from *gateway.Session, m *gateway.Message, reply func(gateway.Message)) {
	if m.N == gateway.CountNow {
		reply(gateway.Message{Code: gateway.ReplyOK, Numbers: g.countAll(m.Numbers, m.M)})
		return
	}
	for _, q := range m.Numbers {
		g.ttl.used(entry.QueueID(q))
	}
	count := func() {
		code := gateway.ReplyOK
		for _, q := range m.Numbers {
			if _, there := g.state.Queue(entry.QueueID(q)); !there {
				code = gateway.ReplyNoQueue
			}
		}
		reply(gateway.Message{Code: code, Numbers: g.countAll(m.Numbers, m.M)})
	}
	from.AfterReadIndex(func() { g.afterDeletion(from, m.Queue, count) })
}

// get takes one message for a channel (basic.get).
func (g *Group) get(from *gateway.Session, m *gateway.Message, reply func(gateway.Message)) {
	q, channel, noAck := m.Queue, m.Channel, m.N == 1
	// The request may have waited. If the channel is closed by now, or its gateway resumes,
	// nobody would have the message.
	isWaiting := func() bool {
		return g.channelsOf(from).isOpen(channel) && from.Served() && g.dispatcher != nil
	}
	var take func(leadershipConfirmed bool)
	take = func(leadershipConfirmed bool) {
		if !isWaiting() {
			return
		}
		if g.server.Recovering() { // Nobody may be given anything yet.
			g.server.AfterRecovery(func() { take(leadershipConfirmed) })
			return
		}
		g.ttl.used(q)
		if (g.requeues[q] > 0 || g.ttl.isDeleting(q)) && !leadershipConfirmed {
			from.AfterReadIndex(func() { take(true) }) // What was requeued before comes first.
			return
		}
		g.dispatcher.AdvanceClock(g.time())
		// Consumers that wait for messages are first. What they get is sent at once: a gateway that
		// resumes in this round would not know of it, nor anybody else get it.
		g.dispatch()
		g.sendDeliveries()
		g.removeDead() // A queue that is too long drops its head before it gives it out.
		d, remaining, found := g.dispatcher.Get(q, channel, false)
		switch {
		case found:
			if traffic := g.trafficOf(q); noAck {
				traffic.GotNoAck++
			} else {
				traffic.Got++
			}
			r := gateway.Message{Deliveries: []queue.Delivery{d}, N: remaining}
			g.inlineBodies(from, &r)
			reply(r)
		case remaining > 0 && !g.isArriving(q):
			// The next message is above the delivery high-water mark: commit a higher mark, then
			// retry.
			if g.ownOps = g.dispatcher.AppendReserves(g.ownOps); len(g.ownOps) > 0 {
				g.proposeOwn()
			}
			g.loop.After(func() { take(leadershipConfirmed) })
		case g.isArriving(q): // There are others that have yet to come.
			g.onArrival[q] = append(g.onArrival[q], func() { take(leadershipConfirmed) })
		case leadershipConfirmed:
			reply(gateway.Message{Code: gateway.ReplyEmpty})
		default:
			// A message that was published before may not be applied yet, or another broker
			// may lead.
			from.AfterReadIndex(func() { take(true) })
		}
	}
	take(false)
}

// purge removes the ready messages of a queue. It doesn't if the gateway has resumed since: it
// asks again, if its client still waits.
func (g *Group) purge(from *gateway.Session, q entry.QueueID, reply func(gateway.Message)) {
	if g.dispatcher == nil || !from.Served() {
		return
	}
	upto, except := g.dispatcher.PurgeArguments(q)
	g.loop.SubmitInternal(&raftgroup.Submission{
		Ops: queue.AppendPurge(raftgroup.TakeOps(), q, upto, except),
		Done: func(o raftgroup.Outcome) {
			r := gateway.Message{}
			if len(o.Ops) > 0 {
				r.N = o.Ops[0].N
			}
			if o.Err != nil {
				r = gateway.Message{Code: gateway.ReplyFailed, Text: o.Err.Error()}
			}
			if o.Err != raftgroup.ErrNotLeader {
				reply(r)
			}
		},
	})
}
