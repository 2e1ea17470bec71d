// Package counting counts what happens to the messages of queues: deliveries, acks, removals and deaths.
//
// The log holds no deliveries, so only a group's leader counts, in its memory. Each group has a Recorder for that.
// All Recorders of a broker add to its Counters. Totals carries a queue's counts over a change of leader.
package counting

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Counters holds counts since the broker's start, summed over all groups that the broker leads.
type Counters struct {
	// Duplicates and TooOld count the publishes of idempotent producers (x-producer) that were not enqueued: their
	// sequence numbers were repeated, or were too old for the group to tell.
	Duplicates, TooOld           atomic.Uint64
	QueuesCreated, QueuesDeleted atomic.Uint64
	// These fields are the sums of the queues' figures.Events.
	retried, consumerTimeouts, deadLettered atomic.Uint64
	removed                                 [len(figures.Removed{})]atomic.Uint64
	discarded                               [len(figures.Discarded{})]atomic.Uint64
	// These fields hold the figures.Deaths. The array "deaths" counts dead messages by class (see countDeaths) and
	// by reason. "confirmed" counts the dead letters of queues with the strategy at-least-once that reached a
	// queue, and "kept" the attempts after which a dead message stayed in its own queue.
	deaths          [len(figures.Deaths{}.ByClass)][len(figures.Removed{})]atomic.Uint64
	confirmed, kept atomic.Uint64
	// StreamDamage counts how often damage was found in a stream's files, also at a mirror.
	StreamDamage atomic.Uint64
	// Enqueues counts the log entries that gave messages to a queue other than a stream, also at a mirror.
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

// countDeaths counts dead messages under the labels that RabbitMQ would give them. Such a label, or class, combines the
// queue's type with its dead-letter strategy. The strategy is "disabled" for a message whose queue names no dead-letter
// exchange, or names one that doesn't exist. The argument "fates" says how many messages were dead-lettered, and how
// many were discarded for each cause.
func (c *Counters) countDeaths(q *topology.Queue, why figures.Removal, fates *figures.Fates) {
	disabled, enabled := figures.ClassicDisabled, figures.ClassicAtMostOnce
	withoutExchange := fates.Discarded[figures.NoDeadLetterExchange] + fates.Discarded[figures.NoSuchExchange]
	if q.Type == "quorum" {
		disabled, enabled = figures.QuorumDisabled, figures.QuorumAtMostOnce
		if queueargs.DeadLettersAtLeastOnce(q) {
			enabled = figures.QuorumAtLeastOnce
			// With at-least-once, RabbitMQ would keep a message until the missing exchange is declared. So such
			// messages don't count as "disabled".
			withoutExchange -= fates.Discarded[figures.NoSuchExchange]
			c.confirmed.Add(fates.DeadLettered)
		}
	}
	c.deaths[disabled][why].Add(withoutExchange)
	c.deaths[enabled][why].Add(fates.DeadLettered + fates.Discarded.Sum() - withoutExchange)
}
