package queuegroup

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Counters count since the broker's start, over all groups that it leads.
type Counters struct {
	// Duplicates and TooOld are publishes of producers (x-producer) that were not enqueued.
	Duplicates, TooOld           atomic.Uint64
	QueuesCreated, QueuesDeleted atomic.Uint64
	// Totals cover all queues, whichever broker leads them.
	Totals Totals
}

// countAcked counts what clients ack: not what they reject, nor what they had without acks.
func (g *Group) countAcked(s *raftgroup.Settlement) {
	if !s.Requeued && !s.Unacked {
		g.trafficOf(s.Queue).Acked += entry.Count(s.Ranges)
	}
}

// countDuplicates counts the publishes of producers that were not enqueued.
func (g *Group) countDuplicates(fx *queue.Effects) {
	if g.dispatcher == nil || fx.Duplicates == 0 && len(fx.TooOld) == 0 {
		return
	}
	g.config.Counters.Duplicates.Add(uint64(fx.Duplicates))
	g.config.Counters.TooOld.Add(uint64(len(fx.TooOld)))
	for i := range fx.TooOld {
		p := &fx.TooOld[i]
		g.loop.Logger().Debug("a publish is too old to tell whether it is there", "group", g.loop.Name(), "vhost", p.Vhost,
			"producer", p.Producer, "sequence", p.Sequence, "highest", p.Highest)
	}
}

// resumeCounting adds what other leaders have counted since this broker last led.
func (g *Group) resumeCounting() {
	for q, t := range g.traffic {
		g.config.Counters.Totals.raise(q, t)
	}
}

func (g *Group) trafficOf(q entry.QueueID) *gateway.QueueTraffic {
	t := g.traffic[q]
	if t == nil {
		t = &gateway.QueueTraffic{}
		if _, there := g.state.Queue(q); there {
			g.config.Counters.Totals.raise(q, t)
			g.traffic[q] = t
		}
	}
	return t
}

// Count returns the counts of a queue. A mirror doesn't know what consumers have: all
// messages count as ready there. For the loop's goroutine.
func (g *Group) Count(q entry.QueueID) gateway.QueueCounts {
	info, _ := g.state.Queue(q)
	c := gateway.QueueCounts{Ready: info.Messages, Bytes: info.Bytes, Published: info.Published(), Number: info.Number, Oldest: g.state.Oldest(q)}
	if g.dispatcher == nil {
		return c
	}
	c.Ready, c.Unacked, c.Consumers = g.dispatcher.Ready(q), g.dispatcher.Unacked(q), g.dispatcher.Consumers(q)+g.expelled(q)
	c.QueueTraffic = *g.trafficOf(q)
	return c
}

// countAll returns the counts of queues as a gateway is sent them that reads so many numbers of
// each.
func (g *Group) countAll(queues []uint64, reads uint64) []uint64 {
	var numbers []uint64
	for _, q := range queues {
		c := g.Count(entry.QueueID(q))
		numbers = c.Append(numbers, reads)
	}
	return numbers
}
