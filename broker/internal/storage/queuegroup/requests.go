package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// handler is the group's gateway.Handler. Each method comes from the part that does its job.
type handler struct {
	*Group       // Serve, MayRefuse, Release, PrepareDispatch
	*settlements // NoteSettled, AwaitRequeued
	*resumptions // Suspend, BeginResume, FinishResume
	*sessionLog  // AllSessionsKnown, MayBeReassigned
}

// errOldMove refuses a groupmsg.OldMove. Its sender then leaves the move to the group's leader: see package upgrade.
var errOldMove = errors.New("the group's leader finishes this move itself")

// Serve handles a gateway's messages, except submissions. For a submission, gateway.Session calls
// NoteSettled to update the dispatcher, and then passes the submission to the raft loop.
//
// Messages that give a session deliveries call logSession. It lists the session in the log, so that the next leader
// waits for its report.
func (g *Group) Serve(from *gateway.Session, m groupmsg.Message) {
	g.prepareFor(m.Body)
	s := channelsOf(from)
	if g.Moves.turnsAway(m) {
		from.Reply(m.Call, groupmsg.NewReply(groupmsg.ErrMoved))
		return
	}
	switch body := m.Body.(type) {
	case groupmsg.Credit:
		g.attachments.credit(body)
	case groupmsg.Unacked:
		s.recordReported(body.Channel, body.Queue, body.Messages)
		g.sessions.logSession(from)
		g.claims.restoreUnacked(s, noConsumer, body.Channel, body.Queue, body.Messages)
	case groupmsg.Limit:
		s.recordReported(body.Channel, 0, nil) // This only records that the channel is open.
		g.Replica.Dispatcher.SetChannelPrefetch(body.Channel, body.Prefetch)
	case groupmsg.SetTurn:
		g.turns.reportTurn(g.consumers.byID[body.Consumer], body.Turn)
	default:
		g.serveCall(from, s, m)
	}
}

// prepareFor finishes the pending closes of channels, if a message could observe those channels. (Closes are collected,
// because finishing them together is cheaper.) It also notes whether the message's channel belongs to a link, because a
// link's requeues don't count as failed deliveries.
func (g *Group) prepareFor(b groupmsg.Body) {
	switch b.(type) {
	case groupmsg.Close, groupmsg.Credit:
		return
	}
	g.closings.finishClosing()
	if attach, isAttach := b.(groupmsg.Attach); isAttach && attach.Consumer.OfLink {
		g.consumers.ofLinks[attach.Consumer.Channel] = true
	}
	if claim, isClaim := b.(groupmsg.Unacked); isClaim && claim.OfLink {
		g.consumers.ofLinks[claim.Channel] = true
	}
}

// serveCall handles a message that gets a reply.
func (g *Group) serveCall(from *gateway.Session, s *sessionChannels, m groupmsg.Message) {
	reply := func(r *groupmsg.Reply) { from.Reply(m.Call, r) }
	done := func() { reply(groupmsg.NewReply(nil)) }
	switch body := m.Body.(type) {
	case groupmsg.Attach:
		g.attachRequests.serveAttach(s, m.Call, body, reply)
	case groupmsg.Detach:
		g.attachRequests.serveDetach(from, body.Consumer, done)
	case groupmsg.TimeOut:
		g.attachRequests.serveTimeOut(body)
		done()
	case groupmsg.Reclaim:
		g.deliveries.serveReclaim(from, body, done)
	case groupmsg.Get:
		s.open[body.Channel] = struct{}{}
		g.sessions.logSession(from)
		g.server.AfterRecovery(func() { g.gets.get(from, body, m.Witness, reply) })
	case groupmsg.Close:
		g.loop.Flush() // Propose the channel's last acks now, instead of letting them linger.
		delete(s.open, body.Channel)
		g.closings.closeChannel(body.Channel, partingOf(body), done)
	case groupmsg.Purge:
		g.purges.servePurge(from, body, reply)
	case groupmsg.Delete:
		g.server.AfterRecovery(func() { g.Deletions.deleteQueue(from, body, reply) })
	case groupmsg.AwaitDeadLetters:
		// The callback also runs if this broker stops leading, or the loop ends. The dead letters are then unfinished,
		// so IfServed drops the reply, and the gateway asks the next leader. The same holds for DeadLetter.
		g.Deaths.AfterJobs(body.Queue, from.IfServed(done))
	case groupmsg.DeadLetter:
		g.rejections.Reject(from, body, from.IfServed(done))
	default:
		g.serveQuestion(from, m, reply)
	}
}

// serveQuestion handles a call that only reads.
func (g *Group) serveQuestion(from *gateway.Session, m groupmsg.Message, reply func(*groupmsg.Reply)) {
	switch body := m.Body.(type) {
	case groupmsg.Count:
		g.questions.serveCount(from, body, m.Witness, reply)
	case groupmsg.CountNow:
		reply(body.Answer(g.questions.counts.Count))
	case groupmsg.AskChanges:
		reply(g.recorder.Changes.Since(body.Since, g.loop.Term()).Reply())
	case groupmsg.AwaitDemand:
		g.demand.await(from, m.Call, body)
	case groupmsg.Browse:
		g.server.AfterRecovery(func() { from.AfterReadIndex(func() { g.questions.serveBrowse(body, reply) }) })
	case groupmsg.Locate:
		g.server.AfterRecovery(func() { from.AfterReadIndex(func() { g.questions.serveLocate(body, reply) }) })
	case groupmsg.AskTime:
		reply(groupmsg.Time{UnixNano: g.Replica.Time()}.Reply())
	case groupmsg.OldMove:
		reply(groupmsg.NewReply(errOldMove))
	case groupmsg.DescribeStream:
		from.AfterReadIndex(func() { reply(g.streams.describe(body)) })
	case groupmsg.AskNames:
		from.AfterReadIndex(func() { reply(g.streams.listNames(body)) })
	case groupmsg.SearchStream:
		from.AfterReadIndex(func() { reply(g.streams.search(body)) })
	case groupmsg.AskRetention: // The figures are only for display, so they may be stale.
		reply(g.streams.retention(body))
	}
}

// MayRefuse reports whether an op of a submission could fail, for example because its queue is full. Such a submission
// must not be confirmed before its commit, even if its ack quorum is smaller than a majority.
//
// The state answers for the queues' present settings. But the settings from a policy may be proposed and not applied
// yet. They precede the submission in the log, and may bring a length limit, so the result is true meanwhile.
func (g *Group) MayRefuse(ops []byte) bool {
	return g.Policies.unapplied > 0 || g.Replica.State.MayRefuse(ops, g.sequences.known())
}
