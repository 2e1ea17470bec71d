package gateway

import (
	"slices"
	"time"
)

// A new leader doesn't know which messages the clients hold unacked. If it delivered at once, a second consumer
// could get such a message. So the leader first waits until each broker's session has resumed, that is, has reported
// its consumers and unacked messages. That wait is the recovery. This file decides when it ends.
//
// A session that has sent its whole report may still wait, in one of two states. It is "applying" until its
// resubmissions are applied. It is "contesting" if it claims messages that an earlier leader may have given to
// others, and then waits for all other sessions.
//
// The leader awaits each living broker, and each broker that it has never reached. If a session doesn't resume, these
// limits apply, counted from the call of Server.Lead. "Silent" means not heard from within AliveTime. A broker whose
// route is switching to encryption (Peers.Switching) counts as living, and never as silent.
//
//	the broker                                     is awaited
//	has sent its whole report                      without a limit, unless its session is suspended
//	is reported as lost (Server.BrokerLost)        until that call
//	was never reached                              until the log's sessions have resumed, or a limit below
//	is the suspected previous leader, and silent   for SuspectTimeout
//	is any other silent broker                     for RecoveryTimeout
//	is alive                                       for MaxRecoveryTimeout
//
// For example, the leader A dies, and B is elected. The sessions of B and C resume within 10 ms, and A stays silent. B
// gives A up after 100 ms. It then commits the marks that make A's messages count as redelivered, and begins to
// deliver.

const (
	// RecoveryTimeout is how long a new leader waits for a silent broker's session to resume. After
	// that time, the leader delivers messages even though that session might still hold them unacked.
	RecoveryTimeout = 700 * time.Millisecond
	// SuspectTimeout replaces RecoveryTimeout when the silent broker is the previous leader.
	SuspectTimeout = 100 * time.Millisecond
	// A broker counts as alive, however slow it is, if it was heard from within AliveTime. The leader waits up to
	// MaxRecoveryTimeout for such a broker's session. A dead leader doesn't count as alive, because an election
	// starts only after it was silent for at least AliveTime.
	AliveTime          = 300 * time.Millisecond
	MaxRecoveryTimeout = SuspendTimeout
)

// recovery tracks the sessions that a new leader still waits for.
type recovery struct {
	awaited map[string]bool // names of the brokers whose sessions have not resumed
	// neverReached lists the awaited brokers that this broker had not yet reached when it became the
	// leader.
	neverReached []string
	began        time.Time // when Server.Lead was called
	// suspect is the previous leader, if it fell silent.
	suspect      string
	suspectUntil time.Time
	// deferred holds the functions to run when the recovery is over.
	deferred []func()
}

// Suspect is called when this broker is elected because the previous leader fell silent. The Server waits only
// SuspectTimeout for that broker's session. A live broker resumes at once, and waiting longer for a dead broker
// would stall all consumers. The recovery itself begins later, in Server.Lead, and starts that timeout again.
func (srv *Server) Suspect(broker string) {
	srv.recovery.suspect, srv.recovery.suspectUntil = broker, srv.loop.Now().Add(SuspectTimeout)
}

// beginRecovery lists the brokers to await, and sets the deadlines. Server.Lead calls it.
func (srv *Server) beginRecovery() {
	r := &srv.recovery
	r.awaited = make(map[string]bool)
	// A broker may be reached between the next two calls. In this order it is then in both lists. In the opposite
	// order it would be in neither, and would not be awaited.
	r.neverReached = srv.peers.NeverReached()
	for _, broker := range slices.Concat(r.neverReached, srv.living(), srv.peers.Switching()) {
		r.awaited[broker] = true
	}
	r.began = srv.loop.Now()
	r.suspectUntil = r.began.Add(SuspectTimeout)
}

// stopAwaiting is called when a broker's session has resumed, or the broker is lost.
func (srv *Server) stopAwaiting(broker string) {
	if srv.recovery.awaited[broker] {
		delete(srv.recovery.awaited, broker)
		srv.loop.Wake()
	}
}

// Recovering reports whether deliveries must wait, for one of these reasons:
//   - Another broker may have become leader, and the barrier (an entry whose commit proves that this
//     broker still leads) is not committed yet.
//   - A session has not resumed, or its resubmissions are not applied yet. Without this wait, a
//     message with a pending ack could go to another consumer, or an old requeue could take a
//     message from its new consumer.
//   - The Handler must commit ops first, such as those that mark a missing session's messages as redelivered.
func (srv *Server) Recovering() bool {
	if srv.loop.BarrierPending() {
		return true
	}
	srv.giveUpOverdue()
	return len(srv.recovery.awaited) > 0 || !srv.handler.PrepareDispatch()
}

// giveUpOverdue applies the limits at the top of this file. They have no timers, so a limit takes effect at the first
// call after it has passed.
func (srv *Server) giveUpOverdue() {
	now := srv.loop.Now()
	srv.giveUpNeverReached()
	if len(srv.recovery.awaited) > 0 {
		srv.giveUpSuspect(now)
		srv.giveUpSilent(now)
	}
}

// giveUpSuspect judges the previous leader once, after SuspectTimeout. If that broker has shown a sign of life, it is
// awaited like any other from then on.
func (srv *Server) giveUpSuspect(now time.Time) {
	r := &srv.recovery
	if r.suspect == "" || now.Before(r.suspectUntil) {
		return
	}
	if !srv.alive(r.suspect, now) && !srv.hasReportedAll(r.suspect) {
		delete(r.awaited, r.suspect)
	}
	r.suspect = ""
}

// giveUpSilent stops waiting, after RecoveryTimeout, for each broker that is neither alive nor has reported all.
func (srv *Server) giveUpSilent(now time.Time) {
	r := &srv.recovery
	if now.Before(r.began.Add(RecoveryTimeout)) {
		return
	}
	for broker := range r.awaited {
		if !srv.hasReportedAll(broker) && !srv.alive(broker, now) {
			srv.loop.Logger().Warn("not waiting any longer for a broker to report its unacked messages", "group", srv.loop.Name(), "broker", broker)
			delete(r.awaited, broker)
		}
	}
}

// giveUpNeverReached stops waiting for the brokers that this broker has never reached, once all sessions that the log
// lists have resumed. Such a broker is probably down. But if this broker has just restarted and was elected at once,
// it may not have reached every live broker yet. So while a listed session is missing, that session may belong to
// such a broker, and hold unacked messages.
func (srv *Server) giveUpNeverReached() {
	r := &srv.recovery
	if len(r.neverReached) == 0 || !srv.handler.AllSessionsKnown() {
		return
	}
	for _, broker := range r.neverReached {
		if !srv.hasReportedAll(broker) {
			delete(r.awaited, broker)
		}
	}
	r.neverReached = nil
}

// alive reports whether a broker was heard from so recently that the leader still waits for that broker's session.
// The wait ends MaxRecoveryTimeout after the recovery began, however alive the broker is.
func (srv *Server) alive(broker string, now time.Time) bool {
	if now.Sub(srv.peers.Heard(broker)) > AliveTime && !slices.Contains(srv.peers.Switching(), broker) {
		return false
	}
	return now.Before(srv.recovery.began.Add(MaxRecoveryTimeout))
}

// hasReportedAll reports whether a broker's session has sent all its state but is not ready yet. Its broker doesn't
// cause that delay, so no timeout applies.
func (srv *Server) hasReportedAll(broker string) bool {
	s := srv.find(broker)
	return s != nil && s.isFinishingResume() && !s.isClosedOrSuspended()
}

// AfterRecovery runs f as soon as Recovering is false, which may be immediately.
func (srv *Server) AfterRecovery(f func()) {
	if srv.Recovering() {
		srv.recovery.deferred = append(srv.recovery.deferred, f)
		return
	}
	f()
}

// runDeferred runs the functions of AfterRecovery, if the recovery is over. Server.AfterRound calls it.
func (srv *Server) runDeferred() {
	if len(srv.recovery.deferred) == 0 || srv.Recovering() {
		return
	}
	deferred := srv.recovery.deferred
	srv.recovery.deferred = nil
	for _, f := range deferred {
		f()
	}
}

// othersResumed reports whether all sessions that are still awaited are contesting. Their claims can then be decided.
// It can't wait until no session is awaited, because a contesting session is awaited itself, and two of them would wait
// for each other.
func (srv *Server) othersResumed() bool {
	srv.giveUpOverdue()
	for broker := range srv.recovery.awaited {
		if s := srv.find(broker); s == nil || s.isClosedOrSuspended() || s.state != contesting {
			return false
		}
	}
	return true
}

// decideClaims finishes resuming the sessions whose claims were deferred.
func (srv *Server) decideClaims() {
	for _, s := range slices.Clone(srv.sessions) {
		if s.state == contesting {
			s.finishResume()
		}
	}
}
