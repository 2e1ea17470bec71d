package messaging

import (
	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Each goroutine counts the messages that it handles in a private tally. The goroutine adds the tally
// to the shared counters (moveTo) when it already holds the outbox's lock for other work. The
// reader does so when it submits, and the writer when it takes the next batch. So counting needs no
// lock or atomic operation per message.
// The shared counters are:
//
//	channelCounts.sum       the counts of one channel
//	totals.counts           the counts of all channels of a connection
//	totals.published        the publishes on those channels
//	connections.mu.ended    the counts of the connections that have ended
//	routing.ExchangeCounts  the counts of each exchange
//	routing.TypeCounts      the counts of some exchange types
//
// The outbox's lock guards the first three. The last two have atomic counters, which all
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
	queued   uint64                  // number of destination queues, summed over the publishes
	// These fields are set only if the exchange's type is counted.
	exchangeType routing.CountedType
	ofType       figures.ExchangeTraffic
}

func (t *tally) isEmpty() bool { return len(t.entries) == 0 }

// of returns the counters of a channel. The pointer is valid until the next call. REQUIRES: the outbox's lock is not
// held, because a full tally takes that lock to empty itself.
func (t *tally) of(ch *channelCounts) *figures.Counters { return &t.entry(ch, nil).Counters }

// published counts a publish on route r. size is the body's length in bytes.
func (t *tally) published(ch *channelCounts, r *routing.Route, size uint64) {
	e := t.entry(ch, r.Counts)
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
	e := t.entry(ch, nil)
	e.Publish, e.queued = e.Publish+messages, e.queued+messages
	t.sizes.Bytes += size
	t.sizes.Sizes[sizeClass(size/max(messages, 1))] += messages
}

// entry returns the last entry if it matches the channel and exchange, or else appends a new one.
func (t *tally) entry(ch *channelCounts, exchange *routing.ExchangeCounts) *tallied {
	if n := len(t.entries); n > 0 {
		last := &t.entries[n-1]
		// A nil exchange matches any, because such counts include no publish to an exchange.
		if last.channel == ch && (last.exchange == exchange || exchange == nil || last.exchange == nil) {
			last.exchange = cmp.Or(last.exchange, exchange)
			return last
		}
		if n >= maxTallied {
			ch.connection.count(t)
		}
	}
	t.entries = append(t.entries, tallied{channel: ch, exchange: exchange})
	return &t.entries[len(t.entries)-1]
}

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
			e.exchange.In.Add(e.Publish)
			e.exchange.Out.Add(e.queued)
		}
		if e.exchangeType != 0 {
			e.channel.connection.types.Add(e.exchangeType, e.ofType)
		}
	}
	clear(t.entries)
	t.entries = t.entries[:0]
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
