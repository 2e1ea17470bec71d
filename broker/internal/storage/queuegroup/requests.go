package queuegroup

import (
	"errors"

	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Serve handles a gateway's requests, except MsgSubmit. For a submission, gateway.Session calls
// NoteSettled to update the dispatcher, and then passes the submission to the raft loop.
func (g *Group) Serve(from *gateway.Session, m *gateway.Message) {
	if m.Kind != gateway.MsgClose && m.Kind != gateway.MsgCredit {
		g.finishClosing()
	}
	if m.Consumer.OfLink { // MsgAttach or MsgUnacked
		g.consumers.ofLinks[cmp.Or(m.Channel, m.Consumer.Channel)] = true
	}
	s := g.channelsOf(from)
	reply := func(r *gateway.Message) { from.Reply(m, r) }
	done := func() { reply(gateway.NewReply(nil)) }
	switch m.Kind {
	case gateway.MsgAttach:
		g.serveAttach(s, m, reply)
	case gateway.MsgUnacked:
		s.recordReported(m.Channel, m.Queue, m.Ranges)
		g.logSession(from)
		g.restoreUnacked(s, 0, m.Channel, m.Queue, m.Ranges)
	case gateway.MsgCredit:
		g.credit(m)
	case gateway.MsgLimit:
		s.recordReported(m.Channel, 0, nil)
		g.dispatcher.SetChannelPrefetch(m.Channel, m.Prefetch())
	case gateway.MsgTurn:
		g.reportTurn(g.consumers.byID[m.Consumer.ID], m.Turn())
	case gateway.MsgDetach:
		g.serveDetach(from, m, done)
	case gateway.MsgGet:
		s.open[m.Channel] = struct{}{}
		g.logSession(from)
		g.server.AfterRecovery(func() { g.get(from, m, reply) })
	case gateway.MsgClose:
		g.loop.Flush()
		delete(s.open, m.Channel)
		g.closeChannel(m.Channel, parting(m.IsSentAway()), done)
	case gateway.MsgCount:
		g.serveCount(from, m, reply)
	case gateway.MsgChanges:
		reply(gateway.NewChangesReply(g.changes.since(m.Cursor(), g.loop.Term())))
	case gateway.MsgPurge:
		g.servePurge(from, m, reply)
	case gateway.MsgDelete:
		g.server.AfterRecovery(func() { g.deleteQueue(from, m, reply) })
	case gateway.MsgAwaitDeadLetters:
		// A wait for dead letters also ends when the loop does. The dead letters are then unfinished, so
		// the gateway gets no reply and asks the next leader. The same holds for MsgDeadLetter.
		g.afterDeadLettering(m.Queue, from.IfServed(done))
	case gateway.MsgDemand:
		g.demandCalls = append(g.demandCalls, demandCall{from, m, g.loop.Now()})
	case gateway.MsgAdopt:
		from.AfterReadIndex(func() { g.serveAdopt(m, reply) })
	case gateway.MsgBrowse:
		g.server.AfterRecovery(func() { from.AfterReadIndex(func() { g.serveBrowse(m, reply) }) })
	case gateway.MsgExpiries:
		reply(gateway.NewExpiriesReply(g.expiries(m.Queue, m.Ranges)))
	case gateway.MsgDelayed:
		number, first := m.Delayed()
		reply(gateway.NewDelayedReply(g.time(), g.state.DepartedDelayed(m.Queue, number, first, gateway.MaxDelayed)))
	case gateway.MsgReclaim:
		g.serveReclaim(from, m)
	case gateway.MsgStream:
		if offsets, asks := m.RetentionQuestion(); asks {
			reply(g.retentionReply(m.Queue, offsets))
		} else {
			from.AfterReadIndex(func() { g.serveStream(m, reply) })
		}
	case gateway.MsgDeadLetter:
		g.reject(from, m, from.IfServed(done))
	}
}

// servePurge keeps unacked messages. A new leader knows them only after its recovery, in which the gateways report them.
func (g *Group) servePurge(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	g.server.AfterRecovery(func() { g.loop.After(func() { g.afterDue(func() { g.purge(from, m.Queue, reply) }) }) })
}

// serveDetach stops the deliveries to one consumer, or to all clients' consumers of a queue.
func (g *Group) serveDetach(from *gateway.Session, m *gateway.Message, done func()) {
	g.loop.Flush()
	switch follows, allClients := m.Detach(); {
	case allClients:
		g.expel(m.Consumer.Queue)
		done()
	case m.IsTimeOut():
		g.dispatcher.Pause(m.Consumer.ID)
		if _, there := g.state.Queue(m.Consumer.Queue); there {
			g.trafficOf(m.Consumer.Queue).ConsumerTimeouts++
			g.config.Counters.consumerTimeouts.Add(1)
		}
		done()
	case g.consumers.byID[m.Consumer.ID] == nil && len(g.sessions.newcomers) > 0: // It must not overtake its own attach.
		g.afterReports(from.IfServed(func() { g.serveDetach(from, m, done) }))
	default:
		if c := g.consumers.byID[m.Consumer.ID]; c != nil && follows {
			g.departing[c.Queue] = struct{}{}
		}
		g.detach(m.Consumer.ID, parting(follows), done)
	}
}

// serveAttach attaches a consumer, or replies with the reason for a refusal. A new consumer waits
// until the leader knows the earlier ones, because one of them may have exclusive use of the queue. It also
// waits while a deletion of its queue is pending. A consumer that is reattaching doesn't wait; it is
// cancelled if the queue is deleted.
func (g *Group) serveAttach(s *sessionChannels, m *gateway.Message, reply func(*gateway.Message)) {
	s.recordReported(m.Consumer.Channel, m.Consumer.Queue, m.Ranges)
	g.logSession(s.gateway)
	if m.Consumer.Exclusive && m.Consumer.Precedence == 0 && m.Call != 0 && g.isArriving(m.Consumer.Queue) {
		// The queue is being relocated to this group. Another consumer may have had exclusive use of the
		// queue before the relocation, and that consumer may be about to attach here.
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
	from := s.gateway // s.gateway may change later: see BeginResume.
	g.afterReports(func() {
		g.afterDeletion(from, m.Consumer.Queue, func() {
			if s.isOpen(m.Consumer.Channel) {
				g.tryAttach(s, m, reply)
			}
		})
	})
}

func (g *Group) tryAttach(s *sessionChannels, m *gateway.Message, reply func(*gateway.Message)) {
	from := s.gateway // s.gateway may change later: see BeginResume.
	err := g.attachOrFollow(s, m)
	switch {
	case err == nil:
		reply(g.attachReply(m.Consumer.ID, nil))
	case m.Call != 0:
		// Another broker may be the leader by now, so the refusal may be based on stale state. Confirm
		// that this broker still leads, then retry.
		again := func() {
			if s.isOpen(m.Consumer.Channel) {
				err := g.attachOrFollow(s, m)
				reply(g.attachReply(m.Consumer.ID, err))
			}
		}
		from.AfterReadIndex(func() { g.afterDeletion(from, m.Consumer.Queue, again) })
	default:
		// The consumer is reattaching after a change of leader. If its queue is deleted, cancel the
		// consumer now. If the deletion is only proposed, confirm leadership first: another leader
		// may keep the queue.
		if errors.Is(err, queue.ErrExclusiveUse) && !m.Consumer.NoAck && g.trustsReportOf(from) {
			// The earlier leader has cancelled it at its client's request, and has admitted a successor.
			g.restoreUnacked(s, 0, m.Consumer.Channel, m.Consumer.Queue, m.Ranges)
		}
		cancelled := func() { s.gateway.Send(gateway.NewCancelled(m.Consumer.ID)) }
		if g.ttl.isDeleting(m.Consumer.Queue) {
			from.AfterReadIndex(cancelled)
		} else {
			cancelled()
		}
	}
}

// get takes one message for a channel (basic.get).
func (g *Group) get(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	q, channel, noAck := m.Queue, m.Channel, m.NoAck()
	// The request may have waited. If the channel has closed or its gateway is resuming, no client
	// would receive the message.
	isWaiting := func() bool {
		return g.channelsOf(from).isOpen(channel) && from.Served() && g.dispatcher != nil
	}
	var take func(leadershipConfirmed bool)
	take = func(leadershipConfirmed bool) {
		if !isWaiting() {
			return
		}
		if g.server.Recovering() { // Nothing may be delivered yet.
			g.server.AfterRecovery(func() { take(leadershipConfirmed) })
			return
		}
		g.ttl.used(q)
		if (g.requeues[q] > 0 || g.ttl.isDeleting(q)) && !leadershipConfirmed {
			from.AfterReadIndex(func() { take(true) }) // Wait for pending requeues, because their messages come first.
			return
		}
		g.removeDeadNow() // A queue above its length limit must drop its oldest messages rather than deliver them.
		d, remaining, found := g.dispatcher.Get(q, channel, false)
		switch {
		case found:
			traffic := g.trafficOf(q)
			if noAck {
				traffic.GotNoAck++
			} else {
				traffic.Got++
			}
			one := []queue.Delivery{d}
			reply(gateway.NewGetReply(one, g.inlineBodies(from, one), remaining))
		case remaining > 0 && !g.isArriving(q):
			// The next message is above the delivery high-water mark: commit a higher mark, then
			// retry.
			if g.ownOps = g.dispatcher.AppendReserves(g.ownOps); len(g.ownOps) > 0 {
				g.proposeOwn()
			}
			g.loop.After(func() { take(leadershipConfirmed) })
		case g.getAwaitsArrival(q):
			g.onArrival[q] = append(g.onArrival[q], func() { take(leadershipConfirmed) })
		case leadershipConfirmed:
			g.trafficOf(q).GotNothing++
			reply(gateway.NewReply(gateway.ErrNoMessage))
		default:
			// The queue looks empty, but an earlier publish may not be applied yet, or another broker
			// may be the leader by now.
			g.afterRead(from, q, func() { take(true) })
		}
	}
	take(false)
}

// purge removes the ready and delayed messages of a queue. It does nothing if, after the request arrived, the
// gateway's link broke and the gateway resumed its session. In that case the gateway repeats the
// request if its client is still waiting.
func (g *Group) purge(from *gateway.Session, q entry.QueueID, reply func(*gateway.Message)) {
	if g.dispatcher == nil || !from.Served() {
		return
	}
	upto, except := g.dispatcher.PurgeArguments(q)
	g.loop.SubmitInternal(&raftgroup.Submission{
		Ops: queue.AppendPurge(raftgroup.TakeOps(), q, upto, except),
		Done: func(o raftgroup.Outcome) {
			switch {
			case o.Err == raftgroup.ErrNotLeader: // The gateway asks the next leader.
			case o.Err == nil && len(o.Ops) > 0:
				reply(gateway.NewRemovedReply(o.Ops[0].N))
			default:
				reply(gateway.NewReply(o.Err))
			}
		},
	})
}
