package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionState is a session's progress in resuming. A session goes through the states in this order. Suspension does
// not change its state.
type sessionState uint8

const (
	// resuming begins with Hello. The Client reports its consumers and unacked messages, and resubmits its pending
	// submissions. Each message is served at once, unless it is a claim that must wait: see mustAwaitOthers.
	resuming sessionState = iota
	// applying begins with Resumed, which ends the report. It lasts until the resubmissions are applied.
	applying
	// contesting is skipped unless claims wait. It lasts until all other awaited sessions are ready or contesting too.
	contesting
	// ready means that the claims are served, and the Client is told which messages its channels have lost.
	ready
)

// isFinishingResume reports whether the Client's report is complete, but the session is not ready yet.
func (s *Session) isFinishingResume() bool { return s.state == applying || s.state == contesting }

// reportEnded handles Resumed.
func (s *Session) reportEnded(m groupmsg.Resumed) {
	s.state, s.greeting = applying, m.Greeting
	if m.WasPaused {
		// The Client's process was paused, and the Client asks which messages its channels still own.
		// Only the current leader can answer, so commit a submission without ops to prove leadership.
		s.server.loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	}
	s.server.loop.After(s.finishResume)
}

// finishResume makes a session ready once its resubmissions, including acks, are applied. If by then
// the Client has neither settled nor reported a delivery, that delivery never reached the Client.
func (s *Session) finishResume() {
	if !s.Served() {
		return
	}
	srv := s.server
	if len(s.claims) > 0 {
		s.state = contesting
		if !srv.othersResumed() {
			// Deliveries must wait until the claims are served, so await the Client's broker too. It is not yet awaited
			// if it was unreachable at the election.
			srv.recovery.awaited[s.broker] = true
			return // Server.decideClaims calls finishResume again.
		}
		s.serveClaims()
	}
	s.state = ready
	s.answerReport()
	srv.handler.FinishResume(s)
	srv.stopAwaiting(s.broker)
	s.serveBacklog()
}

func (s *Session) serveClaims() {
	for _, m := range s.claims {
		s.server.handler.Serve(s, m)
	}
	s.claims = nil
}

// answerReport sends the refusals of claims, and then Resumed. So when the Client gets Resumed, it knows which
// messages its channels still own.
func (s *Session) answerReport() {
	for _, m := range s.refused {
		s.Send(m)
	}
	s.refused = nil
	s.Send(groupmsg.Resumed{Greeting: s.greeting})
}

func (s *Session) serveBacklog() {
	backlog := s.backlog
	s.backlog = nil
	for _, m := range backlog {
		s.server.receive(s.origin, m)
	}
}

// mustAwaitOthers reports whether m must wait until the other sessions have resumed. A "claim" is a Message in which a
// resuming session reports unacked messages or an old consumer. It waits if an earlier leader may have dismissed this
// session (Handler.MayBeReassigned). For example:
//
//  1. A consumer at broker b1 holds message 5, and b1 is paused.
//  2. The leader dismisses b1's session, and delivers message 5 to a consumer at b2.
//  3. A new leader is elected, and b1 wakes up. Both brokers report message 5.
//
// b1 must not get the message back, even if its report comes first. So its claim waits until b2 has reported the
// message, or has resubmitted an ack for it. The claim is then refused. The Attach of each of b1's old consumers
// waits too, because another consumer may have had exclusive use of its queue since.
func (s *Session) mustAwaitOthers(m groupmsg.Message) bool {
	if s.state == ready {
		return false
	}
	if len(s.claims) > 0 {
		return true // An earlier message waits, and m must not overtake it.
	}
	_, isAttach := m.Body.(groupmsg.Attach)
	reportsOldConsumer := isAttach && m.Call == 0
	isClaim := len(groupmsg.SubjectOf(m.Body).Messages) > 0 || reportsOldConsumer
	return isClaim && s.server.handler.MayBeReassigned(s.id)
}

// RefuseClaim notes that the session claimed messages for a channel, but the channel no longer owns
// them. The Client is told when the session is ready.
func (s *Session) RefuseClaim(channel queue.ChannelID, q entry.QueueID, ranges []entry.Range) {
	s.refused = append(s.refused, groupmsg.Reassigned{Channel: channel, Queue: q, Messages: ranges})
}
