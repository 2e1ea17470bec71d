package backlog

import (
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// publisher is the user name under which queue groups deduplicate moved messages. The name does
	// not depend on which user moves the messages.
	publisher = queue.MoveUser
	// sequences is the number of message ids that share one producer name. It is less
	// than a group's deduplication window.
	sequences = queue.ProducerWindow / 2
)

// letter is a message together with its target queue.
type letter struct {
	id            entry.MessageID // the message's id in its source queue
	to            *topology.Queue
	exchange, key []byte
	properties    []byte
	body          []byte
	delay         queue.Delay
	rule          queue.LimitRule
}

// letterTo addresses a message to the given target queue. If that queue is nil, the target is the
// queue from which the message was last dead-lettered. letterTo returns nil if the message can't be
// moved to the target.
func (s *Store) letterTo(from, to *topology.Queue, c entry.Content) *letter {
	l := &letter{to: to, exchange: c.Exchange, key: c.RoutingKey, body: c.Body}
	var p amqp.Properties
	if amqp.RawProperties(c.Properties).Flags()&amqp.FlagHeaders != 0 {
		if err := p.Parse(c.Properties); err != nil {
			return nil
		}
	}
	if death := lastDeath(p.Headers); to == nil && death != nil {
		name, _ := death["queue"].(string)
		s.Metadata.View(func(state *topology.State) { l.to = state.Queue(from.Vhost, name) })
		l.exchange, l.key = publishedTo(death, c)
	}
	if l.to == nil || l.to.ID == from.ID || l.to.Exclusive {
		return nil
	}
	if max(len(l.exchange), len(l.key)) > math.MaxUint8 { // A client wrote this x-death header; its names are too long for a delivery.
		return nil
	}
	if mayBeEarly(p.Headers) {
		l.delay = queueargs.RemainingDelay(c.Properties, s.refusedAt(from.Vhost, p.Headers), s.Clock.Date())
	}
	if p.Headers != nil {
		queueargs.MarkDeaths(p.Headers) // A move counts as a new publish, so dead-lettering the message again is not a cycle.
		c.Properties = p.Append(nil)
	}
	l.properties = c.Field()
	return l
}

// mayBeEarly reports whether a full queue may have dead-lettered a message before it was due. Any other
// ready message has had its delay, or an operator has released it.
func mayBeEarly(headers amqp.Table) bool {
	events, _ := headers["x-death"].([]any)
	return slices.ContainsFunc(events, func(event any) bool {
		death, _ := event.(amqp.Table)
		return death["reason"] == "maxlen"
	})
}

// refusedAt returns when a dead letter was published, if a full queue refused that publish. Otherwise
// it returns zero. Only such a message can die before it is due.
func (s *Store) refusedAt(vhost string, headers amqp.Table) time.Time {
	death := lastDeath(headers)
	name, _ := death["queue"].(string)
	at, known := death["time"].(time.Time)
	if events, _ := headers["x-death"].([]any); !known || len(events) > 1 || death["reason"] != "maxlen" {
		return time.Time{}
	}
	if q := s.Metadata.Queue(vhost, name); q == nil || !diesAgain(q) {
		return time.Time{} // The message was dropped from the head, so it was due.
	}
	return at.Add(time.Second) // The header has whole seconds, and a message must not be early.
}

// diesAgain reports whether a full queue dead-letters the messages that it refuses.
func diesAgain(q *topology.Queue) bool {
	_, _, _, deadLetters := queueargs.DeadLetterExchange(q)
	return deadLetters && queueargs.Settings(q).Overflow == queue.RejectPublishDLX
}

// lastDeath returns the newest entry of x-death, or nil if there is none.
func lastDeath(headers amqp.Table) amqp.Table {
	events, _ := headers["x-death"].([]any)
	if len(events) == 0 {
		return nil
	}
	death, _ := events[0].(amqp.Table)
	return death
}

// publishedTo returns the exchange and routing key that a message had before it was dead-lettered.
func publishedTo(death amqp.Table, c entry.Content) (exchange, key []byte) {
	exchange, key = c.Exchange, c.RoutingKey
	if name, ok := death["exchange"].(string); ok {
		exchange = []byte(name)
	}
	if keys, _ := death["routing-keys"].([]any); len(keys) > 0 {
		if first, ok := keys[0].(string); ok {
			key = []byte(first)
		}
	}
	return exchange, key
}

// append appends the op that enqueues the message. The producer name includes a group, because a
// queue that was relocated below topology.HoldEpochLevel may reuse a message id in another group.
//
// The target drops a repeated id as a duplicate. But a recreated queue may, very rarely, give an old id to a new
// message. So the op carries a checksum of the body, as a link's publish does. The checksum leaves the properties
// out, because a move rewrites them.
func (l *letter) append(ops []byte, from *topology.Queue) []byte {
	producer := fmt.Appendf(nil, "%x/%x/%x", uint64(from.ID), from.PlaceBeforeEpochs().Group, uint64(l.id)/sequences)
	ops = queue.AppendChecked(ops, max(crc32.ChecksumIEEE(l.body), 1)) // 0 would mean "no checksum".
	ops = queue.AppendProducerSequence(ops, from.Vhost, publisher, producer, uint64(l.id)%sequences+1)
	ops = queue.AppendLimitRule(ops, l.rule)
	ops = queueargs.AppendPublish(queue.AppendDelay(ops, l.delay), []entry.QueueID{l.to.ID}, l.exchange, l.key, l.properties, len(l.body))
	return append(ops, l.body...)
}
