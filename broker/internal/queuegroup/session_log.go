package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionLog is which gateway sessions the group's log names. A leader logs a session before
// it gives that any messages. So the next leader knows whose reports to wait for. The messages
// of a session that is gone are delivered again, marked as redelivered.
type sessionLog struct {
	earlier []entry.SessionID        // that earlier leaders logged
	logged  map[entry.SessionID]bool // now, or with an op that is on its way
	// trusted sessions have what they say they have: those of earlier, and those that have
	// reported everything to this leader. Messages of others may have been reassigned since.
	trusted map[entry.SessionID]bool
	// pending counts ops that have to be committed before anything is delivered.
	pending int
	// recovered says that the messages of sessions that are gone were looked for.
	recovered bool
}

func newSessionLog(earlier []entry.SessionID) *sessionLog {
	l := &sessionLog{earlier: earlier, logged: make(map[entry.SessionID]bool), trusted: make(map[entry.SessionID]bool)}
	for _, s := range earlier {
		l.logged[s], l.trusted[s] = true, true
	}
	return l
}

// logSession logs a session whose clients want messages. Nothing is delivered before that is
// committed.
//
// A session that is not trusted yet is logged when it has resumed. If it were logged before,
// and this leader were lost, the next one would trust it, and take from others what they have
// been given since.
func (g *Group) logSession(from *gateway.Session) {
	l := g.sessions
	if l.trusted[from.ID()] && !l.logged[from.ID()] {
		l.logged[from.ID()] = true
		g.proposeBeforeDispatch(queue.AppendAddRecipient(raftgroup.TakeOps(), from.ID()))
	}
}

// unlogSession removes a session from the log with the group's next own ops, which also requeue
// its messages. They come after all that the session submitted: its acks count.
func (g *Group) unlogSession(from *gateway.Session) {
	l := g.sessions
	delete(l.trusted, from.ID())
	if !l.logged[from.ID()] {
		return
	}
	delete(l.logged, from.ID())
	for _, q := range g.deadLettering.busy() {
		if slices.ContainsFunc(g.deadLettering.jobsOf(q), func(j *deadLetterJob) bool { return j.channel != 0 }) { // This session may have rejected them.
			g.ownOps = queue.AppendMarkRedelivered(g.ownOps, q)
		}
	}
	g.ownOps = queue.AppendRemoveRecipient(g.ownOps, from.ID())
}

// PrepareDispatch is asked, once no gateway is waited for any more, whether messages may be
// delivered. It is false until the log says of all messages that a session may have had which
// is gone that they are redelivered.
func (g *Group) PrepareDispatch() bool {
	l := g.sessions
	if !l.recovered {
		l.recovered = true
		g.dispatcher.Recovered()
		if ops := g.redeliverMissing(); len(ops) > 0 {
			g.proposeBeforeDispatch(ops)
		}
	}
	return l.pending == 0
}

// redeliverMissing returns ops that mark as redelivered what the sessions may have had that
// have not resumed, nil if all have. Those without a gateway leave the log.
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

// MayBeReassigned reports whether others may have been given messages that a session says it
// has: an earlier leader gave it up, and it has not reported everything to this one yet.
func (g *Group) MayBeReassigned(s entry.SessionID) bool { return !g.sessions.trusted[s] }

// proposeBeforeDispatch proposes ops that have to be committed before anything is delivered.
// It does not wait for the ack quorum: while a copy is being replaced, that may be more than
// a majority.
func (g *Group) proposeBeforeDispatch(ops []byte) {
	l := g.sessions
	l.pending++
	g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){func() { l.pending-- }}})
}
