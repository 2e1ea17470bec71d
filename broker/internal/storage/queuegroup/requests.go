package queuegroup

import (
	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// handler is the group's gateway.Handler. Each method comes from the part that does its job.
type handler struct {
	*Group       // Serve, MayRefuse, Release, PrepareDispatch
	*settlements // NoteSettled, AwaitRequeued
	*resumptions // Suspend, BeginResume, FinishResume
	*sessionLog  // AllSessionsKnown, MayBeReassigned
}

// Serve handles a gateway's requests, except MsgSubmit. For a submission, gateway.Session calls
// NoteSettled to update the dispatcher, and then passes the submission to the raft loop.
//
// Two steps precede the request itself. First, Serve finishes the pending closes of channels, if the request could
// observe those channels. (Closes are collected, because finishing them together is cheaper.) Second, it notes
// whether the channel belongs to a link, because a link's requeues don't count as failed deliveries.
//
// Requests that give a session messages call logSession. It lists the session in the log, so that the next leader
// waits for its report.
func (g *Group) Serve(from *gateway.Session, m *gateway.Message) {
	if m.Kind != gateway.MsgClose && m.Kind != gateway.MsgCredit {
		g.closings.finishClosing()
	}
	if m.Consumer.OfLink { // A MsgUnacked names its channel in m.Channel, and a MsgAttach in m.Consumer.Channel.
		g.consumers.ofLinks[cmp.Or(m.Channel, m.Consumer.Channel)] = true
	}
	s := channelsOf(from)
	reply := func(r *gateway.Message) { from.Reply(m, r) }
	done := func() { reply(gateway.NewReply(nil)) }
	if g.Moves.turnsAway(m) {
		reply(gateway.NewReply(gateway.ErrMoved))
		return
	}
	switch m.Kind {
	case gateway.MsgAttach:
		g.attachRequests.serveAttach(s, m, reply)
	case gateway.MsgUnacked:
		s.recordReported(m.Channel, m.Queue, m.Ranges)
		g.sessions.logSession(from)
		g.claims.restoreUnacked(s, noConsumer, m.Channel, m.Queue, m.Ranges)
	case gateway.MsgCredit:
		g.attachments.credit(m)
	case gateway.MsgLimit:
		s.recordReported(m.Channel, 0, nil) // This only records that the channel is open.
		g.Replica.Dispatcher.SetChannelPrefetch(m.Channel, m.Prefetch())
	case gateway.MsgTurn:
		g.turns.reportTurn(g.consumers.byID[m.Consumer.ID], m.Turn())
	case gateway.MsgDetach:
		g.attachRequests.serveDetach(from, m, done)
	case gateway.MsgGet:
		s.open[m.Channel] = struct{}{}
		g.sessions.logSession(from)
		g.server.AfterRecovery(func() { g.gets.get(from, m, reply) })
	case gateway.MsgClose:
		g.loop.Flush() // Propose the channel's last acks now, instead of letting them linger.
		delete(s.open, m.Channel)
		g.closings.closeChannel(m.Channel, partingOf(m), done)
	case gateway.MsgCount:
		g.questions.serveCount(from, m, reply)
	case gateway.MsgChanges:
		reply(gateway.NewChangesReply(g.recorder.Changes.Since(m.Cursor(), g.loop.Term())))
	case gateway.MsgPurge:
		g.purges.servePurge(from, m, reply)
	case gateway.MsgDelete:
		g.server.AfterRecovery(func() { g.Deletions.deleteQueue(from, m, reply) })
	case gateway.MsgAwaitDeadLetters:
		// The callback also runs if this broker stops leading, or the loop ends. The dead letters are then unfinished,
		// so IfServed drops the reply, and the gateway asks the next leader. The same holds for MsgDeadLetter.
		g.Deaths.AfterJobs(m.Queue, from.IfServed(done))
	case gateway.MsgDemand:
		g.demand.await(from, m)
	case gateway.MsgBrowse:
		g.server.AfterRecovery(func() { from.AfterReadIndex(func() { g.questions.serveBrowse(m, reply) }) })
	case gateway.MsgTime, gateway.MsgExpiries:
		reply(gateway.NewTimeReply(m, g.Replica.Time()))
	case gateway.MsgReclaim:
		g.deliveries.serveReclaim(from, m)
	case gateway.MsgStream:
		g.streams.serveQuestion(from, m, reply)
	case gateway.MsgDeadLetter:
		g.rejections.Reject(from, m, from.IfServed(done))
	}
}

// MayRefuse reports whether an op of a submission could fail, for example because its queue is full. Such a submission
// must not be confirmed before its commit, even if its ack quorum is smaller than a majority.
//
// The state answers for the queues' present settings. But the settings from a policy may be proposed and not applied
// yet. They precede the submission in the log, and may bring a length limit, so the result is true meanwhile.
func (g *Group) MayRefuse(m *gateway.Message) bool {
	return g.Policies.unapplied > 0 || g.Replica.State.MayRefuse(m.SubmittedOps())
}
