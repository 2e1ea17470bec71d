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
	strictly := func() {
		from.AfterReadIndex(func() {
			g.afterDeletion(from, q, func() {
				var err error
				if _, there := g.state.Queue(q); !there {
					err = queue.ErrNoQueue
				}
				reply(gateway.NewCountReply(m, g.Count, err))
			})
		})
	}
	// answer adds the given number of publishes, which are not applied yet.
	answer := func(coming uint64) {
		if !g.isThereToStay(q) {
			strictly()
			return
		}
		c := g.Count(q)
		c.Ready, c.Published = c.Ready+coming, c.Published+coming
		reply(gateway.NewCountReply(m, func(entry.QueueID) gateway.QueueCounts { return c }, nil))
	}
	afterCommits := from.IfServed(func() { answer(0) })
	switch {
	case m.Reading() == gateway.Strict || !g.mayUseLease(q):
		strictly()
	case m.Reading() == gateway.Forecast:
		g.renewForecast()
		g.loop.OnceLeading(from.IfServed(func() {
			if coming, known := g.forecast.of(q); known && g.requeues[q] == 0 {
				answer(coming)
			} else {
				g.loop.After(afterCommits)
			}
		}))
	default:
		g.loop.AfterLeasedRead(afterCommits)
	}
}

// afterRead is like Session.AfterReadIndex, but relies on the read lease if the queue allows that.
func (g *Group) afterRead(from *gateway.Session, q entry.QueueID, f func()) {
	if g.mayUseLease(q) {
		g.loop.AfterLeasedRead(from.IfServed(f))
	} else {
		from.AfterReadIndex(f)
	}
}

// mayUseLease reports whether the read lease may cover a queue's counts and its get-empty. It does for
// a classic queue that is not being relocated and does not delete itself. A question restarts the timer
// of x-expires, so an answer from a deposed leader could let the real leader delete a queue in use.
func (g *Group) mayUseLease(id entry.QueueID) (may bool) {
	if info, _ := g.state.Queue(id); info.Settings.UnusedFor != 0 || info.Arriving || !g.isThereToStay(id) {
		return false
	}
	g.config.Metadata.View(func(s *topology.State) {
		q := s.QueueByID(id)
		may = s.FormatLevel() >= topology.ReadLeaseLevel && q != nil && q.Type != "quorum" && !q.IsStream() && !q.AutoDelete &&
			q.Group == g.config.ID && q.Group < entry.Volatile && q.Next == 0 && q.Former == 0
	})
	return may
}

// isThereToStay reports whether a queue exists and has no pending deletion.
func (g *Group) isThereToStay(q entry.QueueID) bool {
	_, there := g.state.Queue(q)
	_, deleting := g.deletions[q]
	return there && !deleting && !g.ttl.isDeleting(q)
}
