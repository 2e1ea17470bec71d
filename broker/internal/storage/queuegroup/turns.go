package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// This file chooses the single active consumers of streams. The consumers of a stream that share a name form a team,
// and only one of them reads at a time: it has the turn.
//
// The danger is a consumer that keeps reading at a partitioned broker, after another one has replaced it. So:
//
//  1. Each gateway reports its consumers' states when it resumes. A new leader decides only after its recovery.
//  2. If the active consumer's broker is lost, the leader starts no other consumer for the duration
//     gateway.TurnLease. By then, that broker has noticed the partition, and has stopped delivering.
//  3. The log gives each turn a number, its epoch. The stream ignores offsets that are stored with an older epoch.
//  4. If the replaced consumer's broker reconnects, the leader recognizes its old epoch, and cancels it.

// turns owns the choice of each team's active consumer.
type turns struct {
	replica   *replica.Replica
	consumers *consumers
	cluster   Cluster // nil for an in-memory group
	detach    func(id queue.ConsumerID, how parting, done func())

	heldUntil int64 // no consumer starts before this time on the group's clock
}

// reportTurn handles a gateway's report of a consumer's state. The gateway sends one when the consumer joins its team,
// when it has stopped reading, and when the session resumes. c is nil if the consumer is gone.
func (ts *turns) reportTurn(c *consumer, turn groupmsg.Turn) {
	if c == nil {
		return
	}
	key := team{c.Queue, turn.Name}
	hasRival := slices.ContainsFunc(ts.consumers.teams.members[key], func(other *consumer) bool { return other != c && other.isActive() })
	// The consumer believes that it is active. It was replaced if another member is active, or a later turn has
	// begun.
	if turn.Active && (hasRival || turn.Epoch < ts.epochOf(key)) {
		ts.cancelReplaced(c)
		return
	}
	ts.consumers.teams.report(c, turn)
}

// cancelReplaced ends a consumer whose turn has gone to another one without its knowledge. Its client then
// subscribes again. Merely telling the consumer to stop would not do. A stopping consumer waits until its last
// offset is stored, and the stream ignores offsets with an old epoch.
func (ts *turns) cancelReplaced(c *consumer) {
	ts.detach(c.ID, byClient, func() {})
	c.session.gateway.Send(groupmsg.Cancelled{Consumer: c.ID})
}

// epochOf returns the epoch of a team's latest turn.
func (ts *turns) epochOf(key team) uint64 {
	info, _ := ts.replica.State.Streams().Info(key.stream, key.name)
	return info.Turn
}

// hold keeps the leader from starting any consumer for gateway.TurnLease, because a consumer at a lost broker may
// still be reading. A standalone broker needs no such wait.
func (ts *turns) hold() {
	if ts.cluster == nil || !ts.cluster.Alone() {
		ts.heldUntil = ts.replica.Time() + int64(gateway.TurnLease)
	}
}

// holdFor calls hold if a channel of a lost broker has an active consumer.
func (ts *turns) holdFor(channel queue.ChannelID) {
	if slices.ContainsFunc(ts.consumers.byChannel[channel], (*consumer).isActive) {
		ts.hold()
	}
}

func (ts *turns) areHeld() bool { return ts.replica.Time() < ts.heldUntil }

// nextPass returns when passTurns must run, on the group's clock. The flag is true if a team waits for passTurns. The
// time is the end of the last hold. It may be in the past, which asks for a round at once. Without that deadline, the
// group could become quiescent, and would start no turn.
func (ts *turns) nextPass() (at int64, any bool) {
	return ts.heldUntil, len(ts.consumers.teams.changed) > 0
}

// passTurns tells consumers to start and to stop. REQUIRES: the leader is not recovering.
func (ts *turns) passTurns() {
	t := &ts.consumers.teams
	for key := range t.changed {
		if ts.passTurn(key, t.members[key]) {
			delete(t.changed, key)
		}
	}
}

// passTurn takes one step towards making a team's chosen member active. It returns false if it must run again in the
// next round. Invariant: at most one member is active.
//
// For example, A reads partition 2 of a super stream, and B joins the team, which makes B the chosen member:
//
//  1. passTurn tells A to stop, and returns true. The team needs no pass until A's gateway answers.
//  2. A's gateway reports that A has stopped. That report marks the team as changed again.
//  3. passTurn proposes BeginTurn. Once that op is applied, B's field "granted" holds the new epoch.
//  4. passTurn tells B to start with that epoch, and marks B as active.
func (ts *turns) passTurn(key team, members []*consumer) (done bool) {
	active, chosen := activeAmong(members), chosenAmong(members)
	switch {
	case active == chosen:
		return true
	case active != nil:
		return active.tellTurn(groupmsg.Turn{Active: false})
	case ts.areHeld() || ts.consumers.teams.beginning[key]:
		return false
	}
	epoch := ts.epochOf(key)
	hasLatestEpoch := chosen.granted != 0 && chosen.granted == epoch
	if !hasLatestEpoch {
		ts.beginTurn(key, chosen)
		return false
	}
	if !chosen.tellTurn(groupmsg.Turn{Active: true, Epoch: epoch}) {
		return false
	}
	chosen.turn.Active, chosen.turn.Epoch = true, epoch
	chosen.granted = 0
	return true
}

// beginTurn commits a new epoch for a consumer.
func (ts *turns) beginTurn(key team, c *consumer) {
	// Done may run in a later raft term, which has a new map. Keep this term's map, so that Done can't change that one.
	beginning := ts.consumers.teams.beginning
	beginning[key] = true
	ts.replica.Loop.SubmitInternal(&raftgroup.Submission{
		Ops: queue.AppendBeginTurn(raftgroup.TakeOps(), key.stream, key.name),
		Done: func(o raftgroup.Outcome) {
			delete(beginning, key)
			if o.Err == nil {
				ts.grantTurn(key, c)
			}
		},
	})
}

// grantTurn gives a consumer the epoch that beginTurn has committed for it.
func (ts *turns) grantTurn(key team, c *consumer) {
	c.granted = ts.epochOf(key)
	if active := activeAmong(ts.consumers.teams.members[key]); active != nil && active.turn.Epoch < c.granted {
		ts.cancelReplaced(active) // An earlier active consumer has reconnected while the op was pending.
	}
}

// tellTurn tells a consumer to start or to stop. It sends nothing while the gateway resumes, because
// a report that is still on its way would undo the change.
func (c *consumer) tellTurn(turn groupmsg.Turn) (sent bool) {
	to := c.session.gateway
	if !to.Ready() || !to.Served() {
		return false
	}
	to.Send(groupmsg.SetTurn{Consumer: c.ID, Turn: turn})
	return true
}
