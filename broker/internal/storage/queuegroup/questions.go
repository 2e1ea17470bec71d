package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// serveCount replies with the counts of queues. A monitoring request gets them at once. A client's
// queue.declare gets them after leadership is confirmed. A queue.declare also counts as a use of the
// queue, and fails if the queue is gone.
func (g *Group) serveCount(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	if m.IsCountNow() {
		reply(gateway.NewCountReply(m, g.Count, nil))
		return
	}
	q := m.Queue
	g.ttl.used(q)
	strictly := func(count func(entry.QueueID) gateway.QueueCounts) {
		from.AfterReadIndex(func() {
			g.afterDeletion(from, q, func() {
				var err error
				if _, there := g.state.Queue(q); !there {
					err = queue.ErrNoQueue
				}
				reply(gateway.NewCountReply(m, count, err))
			})
		})
	}
	// answer adds the given number of publishes, which are not applied yet.
	answer := func(coming uint64) {
		if !g.isThereToStay(q) {
			strictly(g.countAlive)
			return
		}
		c := g.countAlive(q)
		c.Ready, c.Published = c.Ready+coming, c.Published+coming
		reply(gateway.NewCountReply(m, func(entry.QueueID) gateway.QueueCounts { return c }, nil))
	}
	afterCommits := from.IfServed(func() { answer(0) })
	forecast := from.IfServed(func() {
		if coming, known := g.forecast.of(q); known && g.requeues[q] == 0 {
			answer(coming)
		} else {
			g.loop.After(afterCommits)
		}
	})
	allowed := g.shortcutsFor(q)
	switch {
	case m.Reading() == gateway.Forecast && allowed.forecast:
		g.renewForecast()
		if allowed.lease && g.loop.HoldsReadLease() {
			forecast()
			g.loop.RenewReadLease()
		} else {
			g.loop.OnceLeading(forecast)
		}
	case m.Reading() == gateway.Leased && allowed.lease:
		g.loop.AfterLeasedRead(afterCommits)
	case m.Reading() == gateway.OfClients:
		g.server.AfterRecovery(func() { strictly(g.countWithClients) }) // A new leader must first learn of the consumers.
	default:
		strictly(g.countAlive)
	}
}

// countAlive is like Count, but first applies the queue's length limit and TTL. They otherwise apply at the end
// of the round, so a declaration right after a publish would count more messages than the limit allows.
func (g *Group) countAlive(q entry.QueueID) gateway.QueueCounts {
	info, _ := g.state.Queue(q)
	if s := &info.Settings; s.LimitsLength || s.LimitsBytes || s.Expires {
		g.removeDeadNow()
	}
	return g.Count(q)
}

// afterRead is like Session.AfterReadIndex, but relies on the read lease if the queue allows that.
func (g *Group) afterRead(from *gateway.Session, q entry.QueueID, f func()) {
	if g.shortcutsFor(q).lease {
		g.loop.AfterLeasedRead(from.IfServed(f))
	} else {
		from.AfterReadIndex(f)
	}
}

// shortcuts says which waits a question about a queue may skip.
type shortcuts struct {
	forecast bool // the commit of earlier publishes, for a redeclaration
	lease    bool // the ReadIndex round, for counts and get-empty
}

// shortcutsFor allows the forecast for a durable queue that is not being relocated. The read lease also needs a
// classic queue without x-expires. A question restarts that timer, so an answer from a deposed leader could let
// the real leader delete a queue in use.
func (g *Group) shortcutsFor(id entry.QueueID) (allowed shortcuts) {
	info, _ := g.state.Queue(id)
	if info.Arriving || !g.isThereToStay(id) {
		return shortcuts{}
	}
	expires := info.Settings.UnusedFor != 0
	g.config.Metadata.View(func(s *topology.State) {
		q := s.QueueByID(id)
		allowed.forecast = q != nil && !q.IsStream() && !q.AutoDelete &&
			q.Group == g.config.ID && q.Group < entry.Volatile && q.Next == 0 && q.Former == 0
		allowed.lease = allowed.forecast && q.Type != "quorum" && !expires
	})
	return allowed
}

// isThereToStay reports whether a queue exists and has no pending deletion.
func (g *Group) isThereToStay(q entry.QueueID) bool {
	_, there := g.state.Queue(q)
	_, deleting := g.deletions[q]
	return there && !deleting && !g.ttl.isDeleting(q)
}
