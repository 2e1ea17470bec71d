package messaging

import (
	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Each goroutine counts the messages that it handles in a private tally. The goroutine adds the tally
// to the shared counters (moveTo) when it already holds the outbox's lock for other work. The
// reader does so when it submits, and the writer when it takes the next batch. So counting needs no
// lock or atomic operation per message.
// The shared counters are:
//
//	channelCounts.sum       the counts of one channel
//	channelCounts.parts     the same counts, by exchange and by queue
//	totals.counts           the counts of all channels of a connection
//	totals.published        the publishes on those channels
//	connections.mu.ended    the counts of the connections that have ended
//	routing.ExchangeCounts  the counts of each exchange
//	routing.TypeCounts      the counts of some exchange types
//
// The outbox's lock guards the first four. The last two have atomic counters, which all
// connections share. These atomic counters are updated once per batch.

// maxTallied bounds the entries of a tally. A full tally is added to the shared counters early.
const maxTallied = 16

// tally holds one goroutine's counts that are not in the shared counters yet.
type tally struct {
	entries []tallied
	sizes   figures.Published // only Bytes and Sizes are used
}

type tallied struct {
	figures.Counters
	channel  *channelCounts
	exchange *routing.ExchangeCounts // the exchange of the publishes; nil if there were none
	queue    *topology.Queue         // the queue of the deliveries and acks; nil if there were none
	queued   uint64                  // number of destination queues, summed over the publishes
	// These fields are set only if the exchange's type is counted.
	exchangeType routing.CountedType
	ofType       figures.ExchangeTraffic
}

func (t *tally) isEmpty() bool { return len(t.entries) == 0 }

// ofQueue returns the counters for a channel's deliveries and acks of one queue. The pointer is valid until the next call.
// REQUIRES: the outbox's lock is not held, because a full tally takes that lock to empty itself.
func (t *tally) ofQueue(ch *channelCounts, q *topology.Queue) *figures.Counters {
	return &t.entry(ch, nil, q).Counters
}

// ofRoute is like ofQueue, for the channel's publishes on a route.
func (t *tally) ofRoute(ch *channelCounts, r *routing.Route) *figures.Counters {
	return &t.entry(ch, r.Counts, nil).Counters
}

// published counts a publish on route r. size is the body's length in bytes.
func (t *tally) published(ch *channelCounts, r *routing.Route, size uint64) {
	e := t.entry(ch, r.Counts, nil)
	e.Publish++
	e.queued += r.Fanout
	if r.ExchangeType != 0 {
		e.exchangeType = r.ExchangeType
		e.ofType.Published++
		if r.Fanout == 0 {
			e.ofType.Unroutable++
		}
	}
	t.sizes.Bytes += size
	t.sizes.Sizes[sizeClass(size)]++
}

// appended counts the messages that a client of the stream protocol has appended. size is their total in bytes. They
// all count in the size class of their average.
func (t *tally) appended(ch *channelCounts, messages, size uint64) {
	e := t.entry(ch, nil, nil)
	e.Publish, e.queued = e.Publish+messages, e.queued+messages
	t.sizes.Bytes += size
	t.sizes.Sizes[sizeClass(size/max(messages, 1))] += messages
}

// entry returns the last entry if it matches the channel, exchange and queue, or else appends a new one.
func (t *tally) entry(ch *channelCounts, exchange *routing.ExchangeCounts, q *topology.Queue) *tallied {
	if n := len(t.entries); n > 0 {
		last := &t.entries[n-1]
		if last.channel == ch && last.exchange == exchange && last.queue == q {
			return last
		}
		// Exchanges and queues have different counters, so one entry can hold the counts of both.
		if last.channel == ch && mayShare(last.exchange, exchange) && mayShare(last.queue, q) {
			last.exchange, last.queue = cmp.Or(last.exchange, exchange), cmp.Or(last.queue, q)
			return last
		}
		if n >= maxTallied {
			ch.connection.count(t)
		}
	}
	t.entries = append(t.entries, tallied{channel: ch, exchange: exchange, queue: q})
	return &t.entries[len(t.entries)-1]
}

func mayShare[T any](a, b *T) bool { return a == b || a == nil || b == nil }

// moveTo adds the tally to the shared counters and empties the tally. REQUIRES: the outbox's lock is held.
func (t *tally) moveTo(sum *totals) {
	if t.sizes.Sizes != [len(t.sizes.Sizes)]uint64{} {
		sum.published.Add(&t.sizes)
		t.sizes = figures.Published{}
	}
	for i := range t.entries {
		e := &t.entries[i]
		sum.published.Routed += e.queued
		if e.channel.mode.Load() == modeConfirm {
			sum.published.Confirmable += e.Publish
		}
		e.channel.sum.Add(&e.Counters)
		sum.counts.Add(&e.Counters)
		if e.exchange != nil {
			e.countForExchange()
		}
		if e.queue != nil {
			e.channel.parts.AddQueue(e.queue.Name, &e.Counters)
		}
		if e.exchangeType != 0 {
			e.channel.connection.types.Add(e.exchangeType, e.ofType)
		}
	}
	clear(t.entries)
	t.entries = t.entries[:0]
}

// countForExchange is part of moveTo. REQUIRES: the entry has an exchange.
func (e *tallied) countForExchange() {
	e.exchange.In.Add(e.Publish)
	e.exchange.Out.Add(e.queued)
	if e.ReturnUnroutable+e.DropUnroutable > 0 {
		e.exchange.Returned.Add(e.ReturnUnroutable)
		e.exchange.Dropped.Add(e.DropUnroutable)
	}
	e.channel.parts.AddExchange(e.exchange.Name, &e.Counters)
}

// sizeClass returns the index in figures.Published.Sizes for a body of the given size in bytes.
func sizeClass(size uint64) int {
	for i, most := range figures.MessageSizes {
		if size <= uint64(most) {
			return i
		}
	}
	return len(figures.MessageSizes)
}
