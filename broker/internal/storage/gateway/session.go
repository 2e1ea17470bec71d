package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Session is the leader's state for one broker's Client. Each Hello creates a new Session value. If the Server
// has an earlier one with the same ID, the new value takes over its consumers and unacked messages: the session
// "resumes". The methods are called on the group's loop.
//
// A session is "suspended" when a message to or from its Client may have been lost. If it doesn't resume in time, it
// is "dismissed": it ends, and its unacked messages are requeued.
//
// Each Session value, even the first one, begins with a report from its Client: see session_resume.go.
type Session struct {
	server *Server
	origin
	id   entry.SessionID
	term uint64

	state sessionState
	// suspendedUntil is the time at which a suspended session will be dismissed. It is zero if the
	// session is not suspended.
	suspendedUntil time.Time
	// reminded is set once the Client of a suspended session was asked to resume.
	reminded bool
	// closed is set when another session replaces this one, when the session is dismissed, and
	// when this broker no longer leads.
	closed bool

	greeting uint64             // the number of the Client's Hello; repeated in the answer to Resumed
	backlog  []groupmsg.Message // messages received in the states "applying" and "contesting"
	// claims holds the Messages that must wait until the other sessions have resumed: see mustAwaitOthers. The first
	// of them is a claim. All later Messages for the Handler are queued behind it, to keep their order.
	claims []groupmsg.Message
	// refused holds the answers to refused claims. They are sent when the session is ready.
	refused []groupmsg.Reassigned
	results groupmsg.Results // results to send at the end of this round
	data    any              // belongs to the Handler: see SetData
}

// Broker returns the name of the broker that the session belongs to.
func (s *Session) Broker() string { return s.broker }

// ID identifies one run of the Client's broker, from the start of the process to its exit.
func (s *Session) ID() entry.SessionID { return s.id }

// IsLocal reports whether the session's Client is on this broker.
func (s *Session) IsLocal() bool { return s.local != nil }

// Ready reports whether the session has resumed. It may have been suspended since.
func (s *Session) Ready() bool { return s.state == ready }

// Served reports whether the session is still served: it is neither suspended nor
// closed, and this broker leads in the same term.
func (s *Session) Served() bool {
	return !s.isClosedOrSuspended() && s.server.loop.Err() == nil && s.server.loop.Term() == s.term
}

// Data returns the value that the Handler stored with SetData, or nil.
func (s *Session) Data() any        { return s.data }
func (s *Session) SetData(data any) { s.data = data }

// isClosedOrSuspended reports whether the session has stopped exchanging messages.
func (s *Session) isClosedOrSuspended() bool { return s.closed || !s.suspendedUntil.IsZero() }

// expired reports whether the session has been suspended for too long.
func (s *Session) expired() bool {
	return !s.suspendedUntil.IsZero() && !s.server.loop.Now().Before(s.suspendedUntil)
}

// isBusy reports whether the session is resuming or suspended, or has results to send.
func (s *Session) isBusy() bool {
	return s.state != ready || !s.suspendedUntil.IsZero() || len(s.results) > 0
}

// remind asks the Client to resume, once its session has been suspended for remindAfter. A Client also resumes
// unasked, when it learns of the broken lane. But its Hello may reach the loop before the call of
// Server.LaneBroken for the same break. That call then suspends the new session. Without a reminder, the Client
// would wait for its results forever.
func (s *Session) remind() {
	if s.reminded || s.suspendedUntil.IsZero() {
		return
	}
	timeLeft := s.suspendedUntil.Sub(s.server.loop.Now())
	suspendedFor := s.server.suspendTimeout() - timeLeft
	if suspendedFor >= remindAfter {
		s.reminded = true
		// Bypass Session.Send, which sends nothing to a suspended session. One attempt is enough, because package
		// lanes repeats a NotLeader that it could not send.
		s.send(groupmsg.Message{Group: s.server.group, Term: s.term, Body: groupmsg.NotLeader{}})
	}
}

// receive serves a message, or keeps it until the session is ready.
func (s *Session) receive(m groupmsg.Message) {
	switch {
	case !s.isFinishingResume():
		s.serve(m)
	case len(s.backlog) < maxBacklog:
		s.backlog = append(s.backlog, m)
	default:
		// The backlog is full, so the message is dropped. Tell the Client to resume. Without this answer, a Client
		// that has nothing more to send would wait for SuspendTimeout.
		s.Send(groupmsg.NotLeader{})
		s.server.suspend(s)
	}
}

// serve handles a message while the session is in the state "resuming" or "ready".
func (s *Session) serve(m groupmsg.Message) {
	srv := s.server
	switch body := m.Body.(type) {
	case *groupmsg.Submit:
		// The Handler first takes the settled messages from their channels. AwaitRequeued doesn't block: it pauses
		// the consumers of a channel that requeues messages, until the requeue is applied.
		awaitsRequeue := srv.handler.NoteSettled(s, body)
		s.submit(body)
		if awaitsRequeue {
			srv.handler.AwaitRequeued(body)
		}
	case groupmsg.Resumed:
		s.reportEnded(body)
	case groupmsg.Transfer:
		srv.loop.Flush() // Propose the lingering submissions, or their Clients must resend them to the next leader.
		s.Reply(m.Call, groupmsg.NewReply(srv.peers.Transfer(body.To)))
	case groupmsg.HasMember:
		s.AfterReadIndex(func() { s.Reply(m.Call, groupmsg.Membership{IsMember: srv.peers.HasMember(body.ID)}.Reply()) })
	case groupmsg.AskNeeded:
		s.AfterReadIndex(func() { s.Reply(m.Call, groupmsg.Needed{IDs: srv.peers.Needed()}.Reply()) })
	default:
		if s.mustAwaitOthers(m) {
			s.claims = append(s.claims, m)
			return
		}
		srv.handler.Serve(s, m)
	}
}

// Send sends a message to the Client. If the message is lost, the session is suspended, and nothing
// more is sent until the Client has resumed. If sending continued, the Client could, for example,
// give credit for later deliveries, and the leader would count that credit for the lost deliveries.
func (s *Session) Send(b groupmsg.Body) { s.sendAs(0, b) }

// Reply is like Send, for the answer to the call with the given number.
func (s *Session) Reply(call uint64, reply *groupmsg.Reply) { s.sendAs(call, reply) }

func (s *Session) sendAs(call uint64, b groupmsg.Body) {
	if s.isClosedOrSuspended() {
		return
	}
	if groupmsg.LacksBody(b) {
		// The Client's broker reads that body from its own replica, if it has one. It must apply the entry first.
		s.server.peers.TellCommits(s.broker)
	}
	if !s.send(groupmsg.Message{Group: s.server.group, Term: s.term, Call: call, Body: b}) {
		s.server.suspend(s)
	}
}

// Deliver sends deliveries, and attaches the submission results that this round has collected so
// far. These are mostly the results of the acks that made room for the deliveries.
func (s *Session) Deliver(deliveries []queue.Delivery, bodies [][]byte) {
	s.Send(groupmsg.Deliver{Deliveries: deliveries, Bodies: bodies, Results: s.results})
	s.results = s.results[:0]
}

// sendResults sends the results that no delivery has carried in this round.
func (s *Session) sendResults() {
	if len(s.results) > 0 {
		s.Send(s.results)
		s.results = s.results[:0]
	}
}

// submit hands a submission to the loop.
func (s *Session) submit(m *groupmsg.Submit) {
	m.Session = s.id
	m.KeepOps = true // A local Client still needs them, to resubmit them to the next leader.
	m.Done = func(o raftgroup.Outcome) { s.report(m.Seq, o) }
	s.offerShortcuts(m)
	s.server.loop.Submit(&m.Submission)
}

// report passes a submission's outcome to the Client. A local Client gets it at once. A remote Client
// gets it with the round's other results. The zero Outcome means that a weak quorum (an ack quorum
// with fewer replicas than a commit needs) is reached.
func (s *Session) report(seq uint64, o raftgroup.Outcome) {
	switch {
	case o.Err == raftgroup.ErrNotLeader: // The Client sends the submission again to the next leader.
	case s.local != nil:
		s.local.confirm(report{term: s.term, seq: seq, outcome: o})
	default:
		s.results = append(s.results, groupmsg.Result{Seq: seq, Outcome: o.Clone()})
	}
}

// AfterReadIndex runs f once two conditions hold: the group has confirmed that this broker was the
// leader at the time of the call, and all earlier commits and submissions are applied. If the session
// is no longer served by then, f is dropped and the Client retries.
func (s *Session) AfterReadIndex(f func()) { s.server.loop.AfterReadIndex(s.IfServed(f)) }

// IfServed returns a function that calls f only if the session is still served.
func (s *Session) IfServed(f func()) func() {
	return func() {
		if s.Served() {
			f()
		}
	}
}
