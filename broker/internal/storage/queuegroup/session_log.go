package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionLog owns the list of gateway sessions in the group's log. A leader records a session there ("logs" it)
// before it delivers to that session. Package queue calls a logged session a recipient. So the next leader knows
// which gateways must report their unacked messages. The messages of a session that is gone are delivered again,
// marked as redelivered.
type sessionLog struct {
	replica *replica.Replica
	deaths  *deaths.Tracker
	server  *gateway.Server

	term *termSessions // nil while another broker leads
}

// termSessions is the state of a sessionLog in one term.
type termSessions struct {
	earlier []entry.SessionID        // sessions that earlier leaders logged
	logged  map[entry.SessionID]bool // sessions in the log, or with a pending op to add them
	// A session is trusted if an earlier leader logged it, or if it has finished reporting to this leader. Any other
	// session may have been dropped by a leader, and may report messages that other clients have received since. So the
	// leader examines its report last.
	trusted map[entry.SessionID]bool
	// pending counts ops that have to be committed before anything is delivered.
	pending int
	// recovered is set once the leader has handled the messages of the sessions that did not resume.
	// A session has resumed when it has finished reporting to this leader.
	recovered bool
	// newcomers holds the callbacks of afterReports, oldest first. They serve the requests of new consumers that
	// came before the leader had recovered.
	newcomers []func()
}

// lead reads the sessions that earlier leaders logged.
func (l *sessionLog) lead() {
	earlier := l.replica.State.Recipients()
	l.term = &termSessions{earlier: earlier, logged: make(map[entry.SessionID]bool), trusted: make(map[entry.SessionID]bool)}
	for _, s := range earlier {
		l.term.logged[s], l.term.trusted[s] = true, true
	}
}

func (l *sessionLog) follow() { l.term = nil }

// trust is called when a session has finished reporting to this leader.
func (l *sessionLog) trust(from *gateway.Session) { l.term.trusted[from.ID()] = true }

func (l *sessionLog) isRecovered() bool { return l.term.recovered }

func (l *sessionLog) setRecovered() { l.term.recovered = true }

// hasPendingOps reports whether deliveries must wait for an op of proposeBeforeDispatch.
func (l *sessionLog) hasPendingOps() bool { return l.term.pending > 0 }

// logSession logs a session whose clients want messages. Nothing is delivered until that op is
// committed.
//
// logSession ignores a session that is not trusted yet; FinishResume calls it again for that session. If such a
// session were logged at once and this leader failed, the next leader would trust the session. That leader would
// then give the session messages that other clients have received since.
func (l *sessionLog) logSession(from *gateway.Session) {
	if l.term.trusted[from.ID()] && !l.term.logged[from.ID()] {
		l.term.logged[from.ID()] = true
		l.proposeBeforeDispatch(queue.AppendAddRecipient(raftgroup.TakeOps(), from.ID()))
	}
}

// unlogSession removes a session from the log. It appends the op for the removal to the group's own ops. The ops
// that requeue the session's messages will be appended there too. All of these ops come after the
// session's submissions, so the session's acks still take effect.
func (l *sessionLog) unlogSession(from *gateway.Session) {
	delete(l.term.trusted, from.ID())
	if !l.term.logged[from.ID()] {
		return
	}
	delete(l.term.logged, from.ID())
	for _, q := range l.deaths.Busy() {
		// The queue has rejected messages that are not dead-lettered yet, perhaps from this session. If their deaths
		// don't reach the log, a later leader delivers them again. That leader marks messages as redelivered only if it
		// misses a logged session, and this session is leaving the log. So mark them now.
		if l.deaths.HasRejections(q) {
			l.replica.OwnOps = queue.AppendMarkRedelivered(l.replica.OwnOps, q)
		}
	}
	l.replica.OwnOps = queue.AppendRemoveRecipient(l.replica.OwnOps, from.ID())
}

// afterReports runs f once the leader has stopped waiting for the gateways' reports, and before its first
// delivery. Unlike gateway.Server.AfterRecovery, it waits for no commit.
func (l *sessionLog) afterReports(f func()) {
	if !l.term.recovered {
		l.term.newcomers = append(l.term.newcomers, f)
		return
	}
	f()
}

// hasNewcomers reports whether a callback of afterReports waits.
func (l *sessionLog) hasNewcomers() bool { return len(l.term.newcomers) > 0 }

// serveNewcomers runs the callbacks of afterReports.
func (l *sessionLog) serveNewcomers() {
	waiting := l.term.newcomers
	l.term.newcomers = nil
	for _, serve := range waiting {
		serve()
	}
}

// trustsReportOf reports whether a session certainly still owns the unacked messages that it reports. That is so if
// the session is trusted, and this leader is still waiting for reports.
func (l *sessionLog) trustsReportOf(from *gateway.Session) bool {
	return !l.term.recovered && !l.MayBeReassigned(from.ID())
}

// redeliverMissing returns nil if all earlier sessions have resumed. Otherwise it returns ops that mark as
// redelivered any message that the missing sessions may have held. The ops also remove from the log the sessions
// that have not even begun to resume.
func (l *sessionLog) redeliverMissing() (ops []byte) {
	for _, s := range l.term.earlier {
		from := l.server.Session(s)
		if from != nil && from.Ready() {
			continue
		}
		if ops == nil {
			// The queue id 0 stands for all queues.
			ops = queue.AppendMarkRedelivered(raftgroup.TakeOps(), 0)
		}
		// A session that has begun to resume, but has not finished, stays in the log.
		if from == nil {
			delete(l.term.logged, s)
			delete(l.term.trusted, s)
			ops = queue.AppendRemoveRecipient(ops, s)
		}
	}
	return ops
}

// AllSessionsKnown reports whether all sessions that earlier leaders logged have resumed.
func (l *sessionLog) AllSessionsKnown() bool {
	return !slices.ContainsFunc(l.term.earlier, func(s entry.SessionID) bool {
		from := l.server.Session(s)
		return from == nil || !from.Ready()
	})
}

// MayBeReassigned reports whether the messages that a session claims may have gone to other clients. That is assumed
// for each session that is not trusted (see termSessions.trusted). The log doesn't tell a session that a leader has
// dropped from one that is new, so the result is true for both until they have finished reporting.
func (l *sessionLog) MayBeReassigned(s entry.SessionID) bool { return !l.term.trusted[s] }

// proposeBeforeDispatch proposes ops that have to be committed before anything is delivered. The commit is enough:
// deliveries don't wait for the ack quorum, which may be more than a majority while a replica is being replaced.
func (l *sessionLog) proposeBeforeDispatch(ops []byte) {
	term := l.term // The callback must not change a later term.
	term.pending++
	l.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){func() { term.pending-- }}})
}
