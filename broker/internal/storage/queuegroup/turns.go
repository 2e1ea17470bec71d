package queuegroup

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file chooses the single active consumers of streams. Each gateway reports its consumers' states when
// it resumes, and the leader decides only after its recovery. The log only numbers the turns. With that epoch,
// a stream ignores the offsets of a consumer that was replaced, and the leader recognizes it when it returns.

// team names the consumers that take turns.
type team struct {
	stream entry.QueueID
	name   string
}

// teams holds the consumers that take turns. The zero value is empty.
type teams struct {
	members map[team][]*consumer // in the order of Turn.Joined; never an empty list
	changed map[team]struct{}    // passTurns must look at these
	// beginning holds the teams whose op BeginTurn is not applied yet. That op ends any earlier turn, even if its
	// own consumer has left meanwhile.
	beginning map[team]bool
}

// report records a consumer's state.
func (t *teams) report(c *consumer, turn gateway.Turn) {
	if t.members == nil {
		t.members = make(map[team][]*consumer)
		t.changed = make(map[team]struct{})
		t.beginning = make(map[team]bool)
	}
	t.remove(c)
	key := team{c.Queue, turn.Name}
	at, _ := slices.BinarySearchFunc(t.members[key], turn.Joined, func(other *consumer, joined uint64) int {
		return cmp.Or(cmp.Compare(other.turn.Joined, joined), cmp.Compare(other.ID, c.ID))
	})
	c.turn, t.members[key], t.changed[key] = &turn, slices.Insert(t.members[key], at, c), struct{}{}
}

func (t *teams) remove(c *consumer) {
	if c.turn == nil {
		return
	}
	key := team{c.Queue, c.turn.Name}
	c.turn, t.changed[key] = nil, struct{}{}
	if t.members[key] = slices.DeleteFunc(t.members[key], func(other *consumer) bool { return other == c }); len(t.members[key]) == 0 {
		delete(t.members, key)
		delete(t.changed, key)
	}
}

func (c *consumer) isActive() bool { return c.turn != nil && c.turn.Active }

// reportTurn handles a gateway's report. c is nil if the consumer is gone.
func (g *Group) reportTurn(c *consumer, turn gateway.Turn) {
	if c == nil {
		return
	}
	key := team{c.Queue, turn.Name}
	hasRival := slices.ContainsFunc(g.consumers.teams.members[key], func(other *consumer) bool { return other != c && other.isActive() })
	if turn.Active && (hasRival || turn.Epoch < g.epochOf(key)) {
		g.cancelReplaced(c)
		return
	}
	g.consumers.teams.report(c, turn)
}

// cancelReplaced ends a consumer whose turn has gone to another one without its knowledge. Its client
// subscribes again. If it were only told to stop, it would wait for its last offset to be stored.
func (g *Group) cancelReplaced(c *consumer) {
	g.detach(c.ID, byClient, func() {})
	c.session.gateway.Send(gateway.NewCancelled(c.ID))
}

// epochOf returns the epoch of a team's latest turn.
func (g *Group) epochOf(key team) uint64 {
	info, _ := g.state.Stream(key.stream, key.name)
	return info.Turn
}

// holdTurns starts no consumer until the lease of a lost broker has ended.
func (g *Group) holdTurns() {
	if g.config.Cluster == nil || !g.config.Cluster.Alone() {
		g.turnsHeldUntil = g.time() + int64(gateway.TurnLease)
	}
}

// holdTurnsOf calls holdTurns if a channel of a lost broker has an active consumer.
func (g *Group) holdTurnsOf(channel queue.ChannelID) {
	if slices.ContainsFunc(g.consumers.byChannel[channel], (*consumer).isActive) {
		g.holdTurns()
	}
}

func (g *Group) turnsAreHeld() bool { return g.time() < g.turnsHeldUntil }

// passTurns tells consumers to start and to stop. REQUIRES: the leader is not recovering.
func (g *Group) passTurns() {
	t := &g.consumers.teams
	for key := range t.changed {
		if g.passTurn(key, t.members[key]) {
			delete(t.changed, key)
		}
	}
}

// passTurn stops the active member unless it is the right one, and starts that one once none is active. It
// returns false if it must run again. Invariant: at most one member is active.
func (g *Group) passTurn(key team, members []*consumer) (done bool) {
	active := slices.IndexFunc(members, (*consumer).isActive)
	right := max(active, 0)
	if partition := members[0].turn.Partition; partition > 0 {
		right = int((partition - 1) % uint64(len(members)))
	}
	switch {
	case active >= 0:
		return active == right || members[active].tellTurn(gateway.Turn{})
	case g.turnsAreHeld() || g.consumers.teams.beginning[key]:
		return false
	}
	next, epoch := members[right], g.epochOf(key)
	if next.granted == 0 || next.granted != epoch {
		g.beginTurn(key, next)
		return false
	}
	if !next.tellTurn(gateway.Turn{Active: true, Epoch: epoch}) {
		return false
	}
	next.turn.Active, next.turn.Epoch, next.granted = true, epoch, 0
	return true
}

// beginTurn commits a new epoch for a consumer.
func (g *Group) beginTurn(key team, c *consumer) {
	beginning := g.consumers.teams.beginning // A later term has another map.
	beginning[key] = true
	g.loop.SubmitInternal(&raftgroup.Submission{
		Ops: queue.AppendBeginTurn(raftgroup.TakeOps(), key.stream, key.name),
		Done: func(o raftgroup.Outcome) {
			delete(beginning, key)
			if o.Err != nil {
				return
			}
			c.granted = g.epochOf(key)
			members := g.consumers.teams.members[key]
			if i := slices.IndexFunc(members, (*consumer).isActive); i >= 0 && members[i].turn.Epoch < c.granted {
				g.cancelReplaced(members[i]) // It has returned while the op was on its way.
			}
		},
	})
}

// tellTurn sends nothing while the gateway resumes: a report that is still on its way would undo the change.
func (c *consumer) tellTurn(turn gateway.Turn) (sent bool) {
	to := c.session.gateway
	if sent = to.Ready() && to.Served(); sent {
		to.Send(gateway.NewTurn(c.ID, turn))
	}
	return sent
}
