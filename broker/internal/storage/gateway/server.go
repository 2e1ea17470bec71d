package gateway

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxBacklog bounds the messages buffered for a resuming session. It also bounds the messages
	// buffered while a new leader applies the commits of earlier terms.
	maxBacklog = 1 << 14
	// SuspendTimeout is how long a session may stay suspended before its messages are requeued, unless
	// Server.SetGrace gives another time.
	SuspendTimeout = 5 * time.Second
	// remindAfter is how long a session is suspended before the Server asks its Client to resume.
	remindAfter = time.Second
)

// Server serves the Clients of all living brokers, while this broker leads the group. Its methods are called on the
// group's loop, except for OnLoop and OnLoopFor.
//
// The Server has at most one Session for each broker. Three things can happen to a session:
//
//	step      cause                                             effect
//	suspend   a message may be lost, or the broker is lost      nothing is sent to it; it keeps its messages
//	resume    Hello with the same session id                 a new Session value takes over: see greeted
//	dismiss   it stays suspended, or its broker has restarted   it ends, and its unacked messages are requeued
//
// Lead is called when this broker begins to serve as the leader, and Follow when that ends.
type Server struct {
	loop    *raftgroup.Loop
	group   entry.GroupID
	handler Handler
	peers   Peers
	living  func() []string // returns the reachable brokers that have clients
	grace   time.Duration   // how long a suspended session lasts; 0 for the default: see SetGrace

	sessions []*Session // ascending by broker
	recovery recovery
	// early holds the messages that wait until Lead is called.
	early []earlyMessage
}

// origin is the Client that has sent a message.
type origin struct {
	broker string
	send   sender
	local  *Client // nil if the Client is on another broker; a local one gets its results by a direct call
}

// earlyMessage is a message that arrived after this broker was elected but before Lead was called.
type earlyMessage struct {
	from origin
	m    groupmsg.Message
}

// NewServer returns a Server that supports neither consumers nor other brokers. The method Handle
// adds support for consumers, and JoinCluster for other brokers. The callback returns the reachable
// brokers that have clients, including this broker. A new leader waits for the sessions of those
// brokers.
func NewServer(l *raftgroup.Loop, group entry.GroupID, living func() []string) *Server {
	return &Server{loop: l, group: group, handler: NoHandler{}, peers: noPeers{}, living: living}
}

// Handle sets the Handler. Call it before the loop runs.
func (srv *Server) Handle(h Handler) { srv.handler = h }

// JoinCluster sets the Peers. Call it before the loop runs.
func (srv *Server) JoinCluster(p Peers) { srv.peers = p }

// SetGrace makes the Server keep every suspended session, with its unacked messages, for the given time, even if its
// broker is lost. With 0, a session lasts for SuspendTimeout, and ends with the loss of its broker. Call it before
// the loop runs.
func (srv *Server) SetGrace(grace time.Duration) { srv.grace = grace }

func (srv *Server) suspendTimeout() time.Duration { return cmp.Or(srv.grace, SuspendTimeout) }

// OnLoop schedules f on the group's loop. It returns false if the loop has ended. Safe from any
// goroutine.
func (srv *Server) OnLoop(f func()) bool { return srv.loop.Call(f) }

// OnLoopFor is like OnLoop, for a function f that handles m. If m only asks for counts (CountNow) or for the
// queues whose counts have changed (AskChanges), an idle loop stays idle (quiescent), because monitoring sends such
// a request every few seconds.
func (srv *Server) OnLoopFor(m groupmsg.Message, f func()) bool {
	switch m.Body.(type) {
	case groupmsg.CountNow, groupmsg.AskChanges:
		return srv.loop.CallReadOnly(f)
	}
	return srv.loop.Call(f)
}

// Receive handles a message from a broker's Client. The callback sends a reply, and returns false if
// the reply is lost. The callback must not block.
func (srv *Server) Receive(from string, send func(groupmsg.Message) bool, m groupmsg.Message) {
	srv.receive(origin{broker: from, send: send}, m)
}

func (srv *Server) receive(from origin, m groupmsg.Message) {
	// The term is 0 until this broker serves as the leader. Once elected, it first applies the entries of earlier
	// terms.
	term := srv.loop.Term()
	isAboutToLead := term == 0 && srv.loop.Err() == nil && srv.loop.Elected()
	if isAboutToLead && len(srv.early) < maxBacklog {
		srv.early = append(srv.early, earlyMessage{from, m})
		return
	}
	hello, isHello := m.Body.(groupmsg.Hello)
	if isHello && term != 0 && m.Term == term {
		srv.greeted(from, hello)
		return
	}
	if s := srv.find(from.broker); s != nil && !s.isClosedOrSuspended() && m.Term == s.term {
		s.receive(m)
		return
	}
	// No session can serve the message, so make the Client send a new Hello. Messages of other terms are ignored,
	// except for a Hello, whose Client waits.
	if m.Term == term || isHello {
		from.send(groupmsg.Message{Group: srv.group, Term: m.Term, Body: groupmsg.NotLeader{}})
	}
}

// greeted handles Hello by opening a session. A Client may already have a session, if a message
// was lost or answered late. In that case the new session resumes the old one.
func (srv *Server) greeted(from origin, hello groupmsg.Hello) {
	s := &Session{server: srv, origin: from, id: hello.Session, term: srv.loop.Term(), state: resuming}
	switch earlier := srv.find(from.broker); {
	case earlier == nil:
		srv.add(s)
	case earlier.id != s.id: // The broker has restarted, so the earlier session's clients are gone.
		srv.dismiss(earlier)
		srv.add(s)
	default:
		srv.close(earlier)
		srv.add(s)
		srv.handler.BeginResume(s, earlier)
	}
	s.Send(groupmsg.Accepted{Greeting: hello.Greeting})
}

// add adds a session. REQUIRES: its broker has no other.
func (srv *Server) add(s *Session) {
	at, _ := srv.search(s.broker)
	srv.sessions = slices.Insert(srv.sessions, at, s)
}

// find returns the session of a broker, nil if there is none.
func (srv *Server) find(broker string) *Session {
	if at, found := srv.search(broker); found {
		return srv.sessions[at]
	}
	return nil
}

func (srv *Server) search(broker string) (at int, found bool) {
	return slices.BinarySearchFunc(srv.sessions, broker, func(s *Session, broker string) int { return strings.Compare(s.broker, broker) })
}

// Session returns the session with an ID, nil if there is none.
func (srv *Server) Session(id entry.SessionID) *Session {
	for _, s := range srv.sessions {
		if s.id == id {
			return s
		}
	}
	return nil
}

// HasResumed reports whether a broker has a session, and has reported all its consumers.
func (srv *Server) HasResumed(broker string) bool {
	s := srv.find(broker)
	return s != nil && s.Ready()
}

// Lead starts serving Clients in the loop's current term.
func (srv *Server) Lead() {
	srv.beginRecovery()
	early := srv.early
	srv.early = nil
	for _, e := range early {
		srv.receive(e.from, e.m)
	}
}

// Follow ends all sessions. Their Clients resume with the next leader.
func (srv *Server) Follow() {
	for _, s := range srv.sessions {
		s.Send(groupmsg.NotLeader{})
		s.closed = true
	}
	srv.sessions = nil
	srv.recovery.awaited, srv.recovery.deferred = nil, nil
}

// LaneBroken suspends the session of a broker when a lane to or from it broke.
func (srv *Server) LaneBroken(broker string) {
	if s := srv.find(broker); s != nil {
		srv.suspend(s)
	}
}

// suspend starts the time after which AfterRound dismisses a session. A second call does not extend that time.
func (srv *Server) suspend(s *Session) {
	if s.suspendedUntil.IsZero() {
		s.suspendedUntil = srv.loop.Now().Add(srv.suspendTimeout())
		srv.handler.Suspend(s)
	}
}

// BrokerLost suspends the session of an unreachable broker, and then dismisses the session, which requeues its
// messages. If SetGrace has set a time, BrokerLost only suspends the session.
//
// The fault may lie with this leader's own network, so BrokerLost commits an empty entry between the two steps. A
// leader that is itself partitioned can't commit, so it dismisses no session.
func (srv *Server) BrokerLost(broker string) {
	srv.stopAwaiting(broker)
	s := srv.find(broker)
	if s == nil {
		return
	}
	srv.suspend(s)
	if srv.grace > 0 {
		return
	}
	proposedAt := srv.loop.Now()
	srv.loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	srv.loop.After(func() { srv.dismissLost(s, proposedAt) })
}

// dismissLost decides about a lost broker's session, after the empty entry of BrokerLost.
func (srv *Server) dismissLost(s *Session, proposedAt time.Time) {
	now := srv.loop.Now()
	if srv.loop.Err() != nil || srv.loop.Term() != s.term {
		return // This broker no longer leads.
	}
	if srv.find(s.broker) != s || slices.Contains(srv.living(), s.broker) {
		return // The session has ended or was replaced, or its broker is back.
	}
	if now.Sub(proposedAt) > SuspectTimeout {
		// A slow commit suggests that this leader's own lanes were broken, and are just being restored. So the broker
		// gets a short time to resume its session.
		s.suspendedUntil = now.Add(AliveTime)
		return
	}
	srv.dismiss(s)
}

// dismiss closes a session whose Client will not resume it.
func (srv *Server) dismiss(s *Session) {
	srv.close(s)
	srv.handler.Release(s)
}

// close removes a session from the Server. Unlike dismiss, it requeues nothing, so a new Session can take over.
func (srv *Server) close(s *Session) {
	if at, found := srv.search(s.broker); found {
		srv.sessions = slices.Delete(srv.sessions, at, at+1)
	}
	s.closed = true
}

// AfterRound sends the results of the loop's round, dismisses sessions that were
// suspended for too long, and runs the work that waited for sessions to resume.
func (srv *Server) AfterRound() {
	anyExpired, anyContesting := false, false
	for _, s := range srv.sessions {
		s.sendResults()
		s.remind()
		anyExpired = anyExpired || s.expired()
		anyContesting = anyContesting || s.state == contesting
	}
	if anyContesting && srv.othersResumed() {
		srv.decideClaims()
	}
	if anyExpired {
		srv.dismissExpired()
	}
	srv.runDeferred()
}

// Idle reports whether the Server waits for no session and AfterRound has no pending work.
func (srv *Server) Idle() bool {
	waits := len(srv.early) > 0 || len(srv.recovery.awaited) > 0 || len(srv.recovery.deferred) > 0
	return !waits && !slices.ContainsFunc(srv.sessions, (*Session).isBusy)
}

func (srv *Server) dismissExpired() {
	for _, s := range slices.Clone(srv.sessions) {
		if s.expired() {
			srv.loop.Logger().Warn("a gateway has not resumed since its connection broke", "group", srv.loop.Name(), "broker", s.broker)
			srv.dismiss(s)
		}
	}
}
