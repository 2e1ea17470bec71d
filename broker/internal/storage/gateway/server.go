package gateway

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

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

// ErrOneReplica is returned for a leadership transfer in a group with only one replica.
var ErrOneReplica = errors.New("only one broker has the group: no other broker can lead it")

// Server serves the Clients of all living brokers, while this broker leads the group. Its methods are called on the
// group's loop, except for OnLoop and OnLoopFor.
//
// The Server has at most one Session for each broker. Three things can happen to a session:
//
//	step      cause                                             effect
//	suspend   a message may be lost, or the broker is lost      nothing is sent to it; it keeps its messages
//	resume    MsgHello with the same session id                 a new Session value takes over: see greeted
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

// Peers is a Server's view of the other brokers. The methods are called on the group's loop.
type Peers interface {
	// NeverReached returns the brokers that this broker has not reached since it started.
	NeverReached() []string
	// Heard returns when a broker was last heard from.
	Heard(broker string) time.Time
	// Transfer makes another broker the leader of the group.
	Transfer(to string) error
	// TellCommits sends the commit index to a broker's replica of the group.
	TellCommits(to string)
	// ShareSyncs lets a broker's replica commit entries before this leader does: see replicate.Node.ShareSyncs.
	ShareSyncs(with string)
	// HasMember reports whether a raft id belongs to a member of the group. It returns true for every id until the
	// last change of members is durable. The reason is that a removed broker shuts its replica down when it gets the
	// answer false, and the group may need its vote until then.
	HasMember(id uint64) bool
	// Needed returns the raft ids of the members that must keep running so that the group stays available.
	Needed() []uint64
}

// noPeers is the Peers of a group that only this broker has.
type noPeers struct{}

func (noPeers) NeverReached() []string { return nil }
func (noPeers) Heard(string) time.Time { return time.Time{} }
func (noPeers) Transfer(string) error  { return ErrOneReplica }
func (noPeers) ShareSyncs(string)      {}
func (noPeers) TellCommits(string)     {}
func (noPeers) HasMember(uint64) bool  { return false }
func (noPeers) Needed() []uint64       { return nil }

// earlyMessage is a message that arrived after this broker was elected but before Lead was called.
type earlyMessage struct {
	from string
	send func(*Message) bool
	m    *Message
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

// OnLoopFor is like OnLoop, for a function f that handles m. If m only asks for counts (NewCountNow) or for the
// queues whose counts have changed (MsgChanges), an idle loop stays idle (quiescent), because monitoring sends such
// a request every few seconds.
func (srv *Server) OnLoopFor(m *Message, f func()) bool {
	if m.IsCountNow() || m.Kind == MsgChanges {
		return srv.loop.CallReadOnly(f)
	}
	return srv.loop.Call(f)
}

// Receive handles a message from a broker's Client. The callback sends a reply, and returns false if
// the reply is lost. The callback must not block.
//
// The first row that fits decides. MsgNotLeader makes the Client send a new MsgHello.
//
//	situation                                                  the message
//	this broker is elected, but Lead is not called yet         waits in srv.early, if that has room
//	it is a MsgHello of the term in which this broker leads    opens a session
//	it is any other MsgHello                                   gets MsgNotLeader
//	it is of this leader's term, and no session can serve it   gets MsgNotLeader
//	it is of another term                                      is ignored
//	its session is resuming or ready                           is served
//	its session has reported all, but is not ready yet         waits in the session's backlog, if that has room
func (srv *Server) Receive(from string, send func(*Message) bool, m *Message) {
	l := srv.loop
	// l.Term() is 0 until this broker serves as the leader. Once elected, it first applies the entries of earlier
	// terms.
	if l.Term() == 0 && l.Err() == nil && l.Elected() && len(srv.early) < maxBacklog {
		srv.early = append(srv.early, earlyMessage{from, send, m})
		return
	}
	if m.Kind == MsgHello && l.Term() != 0 && m.Term == l.Term() {
		srv.greeted(from, send, m)
		return
	}
	s := srv.find(from)
	if s == nil || s.isClosedOrSuspended() || m.Term != s.term {
		// No session can serve the message. A MsgHello is answered whatever its term, because its Client waits.
		if m.Kind == MsgHello || m.Term == l.Term() {
			send(NewNotLeader(srv.group, m.Term))
		}
		return
	}
	switch {
	case s.state == resuming || s.state == ready:
		s.serve(m)
	// The state is "applying" or "contesting". Session.finishResume passes the backlog to Receive again.
	case len(s.backlog) < maxBacklog:
		s.backlog = append(s.backlog, m)
	default:
		// The backlog is full, so the message is dropped. Tell the Client to resume. Without this answer, a Client
		// that has nothing more to send would wait for SuspendTimeout.
		s.Send(NewNotLeader(srv.group, s.term))
		srv.suspend(s)
	}
}

// greeted handles MsgHello by opening a session. A Client may already have a session, if a message
// was lost or answered late. In that case the new session resumes the old one.
func (srv *Server) greeted(from string, send func(*Message) bool, m *Message) {
	s := &Session{server: srv, broker: from, id: m.Session, term: srv.loop.Term(), send: send, local: m.local}
	earlier := srv.find(from)
	// Another id means that the broker has restarted, so the earlier session's clients are gone.
	if earlier != nil && earlier.id != m.Session {
		srv.dismiss(earlier)
		earlier = nil
	}
	if earlier != nil {
		srv.close(earlier)
	}
	at, _ := srv.search(from)
	srv.sessions = slices.Insert(srv.sessions, at, s)
	if earlier != nil {
		srv.handler.BeginResume(s, earlier)
	}
	s.Send(NewHelloReply(m.greeting()))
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
		srv.Receive(e.from, e.send, e.m)
	}
}

// Follow ends all sessions. Their Clients resume with the next leader.
func (srv *Server) Follow() {
	for _, s := range srv.sessions {
		s.Send(NewNotLeader(srv.group, s.term))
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
// leader that is itself partitioned can't commit, so it dismisses no session. After the commit, there are three cases:
//
//   - The broker is reachable again, or its session is gone or replaced. Nothing more happens.
//   - The commit took longer than SuspectTimeout. That suggests that this leader's own lanes were broken, and are just
//     being restored. The broker gets a short time (AliveTime) to resume its session.
//   - The commit was quick, so the fault lies with the other broker. Its session is dismissed.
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
	l := srv.loop
	since := l.Now()
	l.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	l.After(func() {
		now := l.Now()
		if l.Err() != nil || l.Term() != s.term {
			return // This broker no longer leads.
		}
		if srv.find(broker) != s || slices.Contains(srv.living(), broker) {
			return // The session has ended or was replaced, or its broker is back.
		}
		if now.Sub(since) > SuspectTimeout {
			s.suspendedUntil = now.Add(AliveTime)
		} else {
			srv.dismiss(s)
		}
	})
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
	expired, undecided := false, false
	for _, s := range srv.sessions {
		if len(s.results) > 0 {
			s.Send(NewResults(s.results...))
			s.results = s.results[:0]
		}
		s.remind()
		expired = expired || s.expired()
		// A contesting session claims messages that others may have received, so it waits for the other sessions.
		undecided = undecided || s.state == contesting
	}
	if undecided && srv.othersResumed() {
		srv.decideClaims()
	}
	if expired {
		srv.dismissExpired()
	}
	srv.runDeferred()
}

// Idle reports whether the Server waits for no session and AfterRound has no pending work.
func (srv *Server) Idle() bool {
	busy := func(s *Session) bool { return s.state != ready || !s.suspendedUntil.IsZero() || len(s.results) > 0 }
	return len(srv.early)+len(srv.recovery.awaited)+len(srv.recovery.deferred) == 0 && !slices.ContainsFunc(srv.sessions, busy)
}

func (srv *Server) dismissExpired() {
	for _, s := range slices.Clone(srv.sessions) {
		if s.expired() {
			srv.loop.Logger().Warn("a gateway has not resumed since its connection broke", "group", srv.loop.Name(), "broker", s.broker)
			srv.dismiss(s)
		}
	}
}
