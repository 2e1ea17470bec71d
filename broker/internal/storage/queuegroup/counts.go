package queuegroup

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// Counters holds counts since the broker's start, summed over all groups that the broker leads.
type Counters struct {
	// Duplicates and TooOld count the publishes of idempotent producers (x-producer) that were not
	// enqueued.
	Duplicates, TooOld           atomic.Uint64
	QueuesCreated, QueuesDeleted atomic.Uint64
	// These fields are the sums of the queues' figures.Events.
	retried, consumerTimeouts, deadLettered atomic.Uint64
	removed                                 [len(figures.Removed{})]atomic.Uint64
	discarded                               [len(figures.Discarded{})]atomic.Uint64
	// These fields hold the figures.Deaths.
	deaths          [len(figures.Deaths{}.ByClass)][len(figures.Removed{})]atomic.Uint64
	confirmed, kept atomic.Uint64
	// StreamDamage counts how often damage was found in a stream's files, also at a mirror.
	StreamDamage atomic.Uint64
	// Enqueues counts the entries that gave messages to a queue other than a stream, also at a mirror.
	Enqueues atomic.Uint64
	// Unlike the other fields, Totals covers all queues, whichever broker leads them.
	Totals Totals
}

// Events returns the sums of the queues' counts.
func (c *Counters) Events() (e figures.Events, d figures.Deaths) {
	load := func(to []uint64, from []atomic.Uint64) {
		for i := range to {
			to[i] = from[i].Load()
		}
	}
	load(e.Removed[:], c.removed[:])
	load(e.Discarded[:], c.discarded[:])
	for class := range d.ByClass {
		load(d.ByClass[class][:], c.deaths[class][:])
	}
	e.Deduplicated, e.OverDeliveryLimit = e.Removed[figures.Duplicate], e.Removed[figures.OverDeliveryLimit]
	e.Retried, e.ConsumerTimeouts = c.retried.Load(), c.consumerTimeouts.Load()
	e.DeadLettered, d.Confirmed, d.Kept = c.deadLettered.Load(), c.confirmed.Load(), c.kept.Load()
	return e, d
}

// countAcked counts acked messages. Rejected messages and no-ack deliveries don't count.
func (g *Group) countAcked(s *gateway.Settlement) {
	if !s.Requeued && !s.NotByAck {
		g.trafficOf(s.Queue).Acked += entry.Count(s.Ranges)
	}
}

// countDuplicates counts the publishes that were not enqueued because their sequences were duplicates or too old.
func (g *Group) countDuplicates(fx *queue.Effects) {
	if fx.Duplicates == 0 && len(fx.TooOld) == 0 {
		return
	}
	g.config.Counters.Duplicates.Add(uint64(fx.Duplicates))
	g.config.Counters.TooOld.Add(uint64(len(fx.TooOld)))
	for i := range fx.TooOld {
		p := &fx.TooOld[i]
		g.loop.Logger().Debug("a publish is too old to tell whether it is a duplicate", "group", g.loop.Name(), "vhost", p.Vhost,
			"producer", p.Producer, "sequence", p.Sequence, "highest", p.Highest)
	}
}

// inheritedTotals are a queue's totals at the time when this broker began to lead it.
type inheritedTotals struct {
	published uint64
	traffic   gateway.QueueTraffic
}

// startCounting takes over the totals of all queues from former leaders.
func (g *Group) startCounting() {
	g.inherited = make(map[entry.QueueID]inheritedTotals)
	for q := range g.state.UnsortedQueues() {
		g.inheritTotals(q)
	}
}

// countAdopted takes over the totals of queues that came from other groups.
func (g *Group) countAdopted(fx *queue.Effects) {
	for _, q := range fx.Created {
		if info, _ := g.state.Queue(q); info.Number != 0 {
			g.inheritTotals(q)
		}
	}
}

func (g *Group) inheritTotals(q entry.QueueID) {
	if info, _ := g.state.Queue(q); info.Published() > 0 || g.config.Counters.Totals.has(q) {
		t := g.trafficOf(q)
		g.config.Counters.Totals.raise(q, t)
		g.inherited[q] = inheritedTotals{info.Published(), *t}
	}
}

func (g *Group) trafficOf(q entry.QueueID) *gateway.QueueTraffic {
	g.changes.note(q)
	t := g.traffic[q]
	if t == nil {
		t = &gateway.QueueTraffic{}
		if _, there := g.state.Queue(q); there {
			g.traffic[q] = t
		}
	}
	return t
}

// Count returns the counts of a queue. A mirror doesn't know which messages are unacked, so it
// counts all as ready. Call it on the loop's goroutine.
func (g *Group) Count(q entry.QueueID) gateway.QueueCounts {
	info, _ := g.state.Queue(q)
	c := gateway.QueueCounts{Ready: info.Messages, Bytes: info.Bytes, Published: info.Published(), Number: info.Number, Oldest: g.state.Oldest(q)}
	c.Delayed, c.Bytes, c.GetsDeadLetters = info.Delayed, c.Bytes+info.DelayedBytes, info.GetsDeadLetters
	use := g.state.MemoryUse(g.dispatcher, q)
	c.ExtraMemory = uint64(use.Keys + use.Pauses + use.Lines)
	c.DeduplicationKeys = g.state.KnownKeys(q)
	stream, _ := g.state.Stream(q, "")
	c.Ready, c.Bytes = c.Ready+stream.Next-stream.First, c.Bytes+stream.Bytes
	c.FirstOffset, c.Segments = stream.First, stream.Segments
	if g.dispatcher == nil {
		if c.Delayed > 0 { // Only the leader may read the group's clock.
			c.DueIn = time.Duration(max(info.NextDue-g.clock.wall().UnixNano(), 0))
		}
		return c
	}
	if c.Delayed > 0 {
		c.DueIn = time.Duration(max(info.NextDue-g.time(), 0))
	}
	c.Ready, c.Unacked, c.Consumers = g.dispatcher.Ready(q)+stream.Next-stream.First, g.dispatcher.Unacked(q), g.dispatcher.Consumers(q)+g.expelled(q)
	c.HeldKeys, c.WaitsFor = g.dispatcher.HeldKeys(q), g.lacks(q)
	if t := g.traffic[q]; t != nil {
		c.QueueTraffic = *t
	}
	return c
}

// CountSinceLead is like Count, but leaves out the totals of the queue's former leaders.
func (g *Group) CountSinceLead(q entry.QueueID) gateway.QueueCounts {
	c, inherited := g.Count(q), g.inherited[q]
	c.Published -= inherited.published
	former := fieldsOf(&inherited.traffic)
	for i, n := range fieldsOf(&c.QueueTraffic) {
		*n -= *former[i]
	}
	return c
}

// ReadyByPriority returns the result of queue.Dispatcher.ReadyByPriority, or nil on a mirror. Call it
// on the loop's goroutine.
func (g *Group) ReadyByPriority(q entry.QueueID) map[uint8]uint64 {
	if g.dispatcher == nil {
		return nil
	}
	return g.dispatcher.ReadyByPriority(q)
}
