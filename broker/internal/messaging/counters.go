package messaging

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/breakdown"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// totals holds the shared counters of one connection. The outbox's lock guards it.
type totals struct {
	counts    figures.Counters
	published figures.Published
}

// counters owns the shared counters of one connection and its channels. Safe from any goroutine.
type counters struct {
	outbox *outbox.Monitor
	types  *routing.TypeCounts // of the whole broker
	sum    totals              // guarded by the outbox's lock
}

// channelCounts holds the shared counters of one channel.
type channelCounts struct {
	sum        figures.Counters // guarded by the outbox's lock
	parts      breakdown.Counts // likewise
	mode       *atomic.Uint32   // the channel's mode, because publishes with confirms are counted apart
	connection *counters
}

// confirmed counts confirms for their exchange, which may be nil. REQUIRES: the outbox's lock is held.
func (c *channelCounts) confirmed(exchange *routing.ExchangeCounts, n uint64) {
	if exchange != nil {
		exchange.Confirmed.Add(n)
		c.parts.AddExchange(exchange.Name, &figures.Counters{Confirm: n})
	}
}

// count moves a goroutine's tally to the shared counters.
func (c *counters) count(t *tally) {
	if t.isEmpty() {
		return
	}
	c.outbox.Lock()
	defer c.outbox.Unlock()
	t.moveTo(&c.sum)
}

// totals returns the connection's counters.
func (c *counters) totals() totals {
	c.outbox.Lock()
	defer c.outbox.Unlock()
	return c.sum
}

// figuresOf returns a channel's counters, the number of its consumers, and how many of its publishes have a confirm or a nack.
func (c *counters) figuresOf(ch *Channel) (counts figures.Counters, consumers int, answered uint64) {
	c.outbox.Lock()
	defer c.outbox.Unlock()
	counts = ch.counts.sum
	counts.Confirm = ch.Publisher.confirms.stored
	return counts, len(ch.out.tags), ch.Publisher.confirms.total
}

// breakdownOf returns a channel's counters with their parts. Both are of one moment, so no part exceeds the whole.
func (c *counters) breakdownOf(ch *Channel) (figures.Counters, figures.Breakdown) {
	c.outbox.Lock()
	defer c.outbox.Unlock()
	counts := ch.counts.sum
	counts.Confirm = ch.Publisher.confirms.stored
	return counts, ch.counts.parts.Read()
}
