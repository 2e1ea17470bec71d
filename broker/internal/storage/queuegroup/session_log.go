package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionLog tracks the gateway sessions that are recorded in the group's log. A leader records a
// session there ("logs" it) before it delivers to that session. So the next leader knows which
// gateways must report their unacked messages. The messages of a session that is gone are delivered
// again, marked as redelivered.
type sessionLog struct {
	earlier []entry.SessionID        // sessions that earlier leaders logged
	logged  map[entry.SessionID]bool // sessions in the log, or with a pending op to add them
	// The leader believes the reports of trusted sessions only. A session is trusted if an earlier
	// leader logged it, or if it has finished reporting to this leader. The messages of any other
	// session may have been given to other clients.
	trusted map[entry.SessionID]bool
	// pending counts ops that have to be committed before anything is delivered.
	pending int
	// recovered is set once the leader has handled the messages of the sessions that did not resume.
	// A session has resumed when it has finished reporting to this leader.
	recovered bool
	// newcomers serve the requests of new consumers that came before the leader had recovered, in their order.
	newcomers []func()
}

func newSessionLog(earlier []entry.SessionID) *sessionLog {
	l := &sessionLog{earlier: earlier, logged: make(map[entry.SessionID]bool), trusted: make(map[entry.SessionID]bool)}
	for _, s := range earlier {
		l.logged[s], l.trusted[s] = true, true
	}
	return l
}

// logSession logs a session whose clients want messages. Nothing is delivered until that op is
// committed.
//
// An untrusted session is logged only after it has resumed. If it were logged earlier and this leader
// failed, the next leader would trust the session. That leader would then give the session messages
// that other clients have received since.
func (g *Group) logSession(from *gateway.Session) {
	l := g.sessions
	if l.trusted[from.ID()] && !l.logged[from.ID()] {
		l.logged[from.ID()] = true
		g.proposeBeforeDispatch(queue.AppendAddRecipient(raftgroup.TakeOps(), from.ID()))
	}
}

// unlogSession removes a session from the log. It appends the op for the removal to g.ownOps. The ops
// that requeue the session's messages will be appended there too. All of these ops come after the
// session's submissions, so the session's acks still take effect.
func (g *Group) unlogSession(from *gateway.Session) {
	l := g.sessions
	delete(l.trusted, from.ID())
	if !l.logged[from.ID()] {
		return
	}
	delete(l.logged, from.ID())
	for _, q := range g.deadLettering.busy() {
		if slices.ContainsFunc(g.deadLettering.jobsOf(q), func(j *deadLetterJob) bool { return j.channel != 0 }) { // This session may have rejected the messages.
			g.ownOps = queue.AppendMarkRedelivered(g.ownOps, q)
		}
	}
	g.ownOps = queue.AppendRemoveRecipient(g.ownOps, from.ID())
}

// PrepareDispatch reports whether messages may be delivered. It is called once the leader has
// stopped waiting for gateways. It returns false until every message that a missing session may
// have held is marked as redelivered in the log.
func (g *Group) PrepareDispatch() bool {
	l := g.sessions
	if !l.recovered {
		l.recovered = true
		g.dispatcher.Recovered()
		if g.missesBroker() { // The log doesn't say what its clients consume.
			g.expectReturn(func(entry.QueueID) bool { return true })
			for q := range g.state.UnsortedQueues() {
				g.absence.miss(q)
			}
		}
		if ops := g.redeliverMissing(); len(ops) > 0 {
			g.holdTurns()
			g.proposeBeforeDispatch(ops)
		}
		waiting := l.newcomers
		l.newcomers = nil
		for _, serve := range waiting {
			serve()
		}
	}
	return l.pending == 0
}

// afterReports runs f once the leader has stopped waiting for the gateways' reports, and before its first
// delivery. Unlike gateway.Server.AfterRecovery, it waits for no commit.
func (g *Group) afterReports(f func()) {
	if l := g.sessions; !l.recovered {
		l.newcomers = append(l.newcomers, f)
		return
	}
	f()
}

// trustsReportOf reports whether no leader has given up the unacked messages that a session reports.
func (g *Group) trustsReportOf(from *gateway.Session) bool {
	return !g.sessions.recovered && !g.MayBeReassigned(from.ID())
}

// redeliverMissing returns nil if all earlier sessions have resumed. Otherwise it returns ops that
// mark as redelivered any message that the missing sessions may have held. The ops also remove
// sessions without a gateway from the log.
func (g *Group) redeliverMissing() (ops []byte) {
	for _, s := range g.sessions.earlier {
		from := g.server.Session(s)
		if from != nil && from.Ready() {
			continue
		}
		if ops == nil {
			ops = queue.AppendMarkRedelivered(raftgroup.TakeOps(), 0)
		}
		if from == nil {
			delete(g.sessions.logged, s)
			ops = queue.AppendRemoveRecipient(ops, s)
		}
	}
	return ops
}

// AllSessionsKnown reports whether all sessions that earlier leaders logged have resumed.
func (g *Group) AllSessionsKnown() bool {
	return !slices.ContainsFunc(g.sessions.earlier, func(s entry.SessionID) bool {
		from := g.server.Session(s)
		return from == nil || !from.Ready()
	})
}

// MayBeReassigned reports whether the messages that a session claims may have gone to other
// clients. That is the case if an earlier leader dropped the session, and the session has not
// finished reporting to this leader.
func (g *Group) MayBeReassigned(s entry.SessionID) bool { return !g.sessions.trusted[s] }

// proposeBeforeDispatch proposes ops that have to be committed before anything is delivered.
// It does not wait for the ack quorum, which may be more than a majority while a replica is being
// replaced.
func (g *Group) proposeBeforeDispatch(ops []byte) {
	l := g.sessions
	l.pending++
	g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){func() { l.pending-- }}})
}
