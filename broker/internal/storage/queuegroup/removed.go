package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The leader counts each message that leaves a queue by its reason, and each dead message by its fate.
// The queue of a recent history is no client's queue, so the messages that it drops don't count.

// countRemoved counts the messages that an entry has removed or turned away.
func (g *Group) countRemoved(fx *queue.Effects) {
	for _, r := range fx.Removed {
		if r.Why == figures.OverLengthLimit {
			if record := g.record(r.Queue); record != nil && record.IsHistory() {
				continue
			}
		}
		g.addRemoved(r)
	}
	for _, acked := range fx.DependentAcks { // Other acks are counted when they arrive.
		g.trafficOf(acked.Queue).Acked += entry.Count(acked.Ranges)
	}
	for _, q := range fx.Deduplicated {
		g.addRemoved(queue.Removed{Queue: q, Why: figures.Duplicate, N: 1})
	}
}

func (g *Group) addRemoved(r queue.Removed) {
	t := g.trafficOf(r.Queue)
	t.Removed[r.Why] += r.N
	t.Deduplicated, t.OverDeliveryLimit = t.Removed[figures.Duplicate], t.Removed[figures.OverDeliveryLimit]
	g.config.Counters.removed[r.Why].Add(r.N)
}

// CountFates implements deadletter.Source. Safe from any goroutine.
func (g *Group) CountFates(record *topology.Queue, why queue.Cause, fates figures.Fates) {
	g.loop.Call(func() { g.countFates(record, why, fates) })
}

// countDropped counts n messages that died in a queue without a dead-letter exchange.
func (g *Group) countDropped(record *topology.Queue, why queue.Cause, n uint64) {
	g.countFates(record, why, figures.Fates{Discarded: figures.Discarded{figures.NoDeadLetterExchange: n}})
}

// countFates counts dead messages, and logs the first message that a queue discards for each cause.
// The record is nil if the queue is being deleted.
func (g *Group) countFates(record *topology.Queue, why queue.Cause, fates figures.Fates) {
	if g.dispatcher == nil || record == nil || record.IsHistory() {
		return
	}
	t, counters := g.trafficOf(record.ID), g.config.Counters
	for cause, n := range fates.Discarded {
		if n == 0 {
			continue
		}
		if t.Discarded[cause] == 0 {
			g.warnOfDead("a queue discards messages", record, why, figures.Discard(cause))
		}
		t.Discarded[cause] += n
		counters.discarded[cause].Add(n)
	}
	t.DeadLettered += fates.DeadLettered
	counters.deadLettered.Add(fates.DeadLettered)
	counters.countDeaths(record, why.Removal(), &fates)
}

func (g *Group) warnOfDead(fate string, record *topology.Queue, why queue.Cause, cause figures.Discard) {
	details := []any{"vhost", record.Vhost, "queue", record.Name, "reason", why.Removal().String(), "cause", cause.String()}
	if exchange, key, keyed, ok := queueargs.DeadLetterExchange(record); keyed && ok {
		details = append(details, "exchange", exchange, "routing_key", key)
	} else if ok {
		details = append(details, "exchange", exchange)
	}
	g.loop.Logger().Warn(fate+": "+cause.Explanation(), details...)
}

// countDeaths counts dead messages under the labels that RabbitMQ would give them.
func (c *Counters) countDeaths(q *topology.Queue, why figures.Removal, fates *figures.Fates) {
	disabled, enabled := figures.ClassicDisabled, figures.ClassicAtMostOnce
	withoutExchange := fates.Discarded[figures.NoDeadLetterExchange] + fates.Discarded[figures.NoSuchExchange]
	if q.Type == "quorum" {
		disabled, enabled = figures.QuorumDisabled, figures.QuorumAtMostOnce
		if queueargs.DeadLettersAtLeastOnce(q) {
			enabled = figures.QuorumAtLeastOnce
			withoutExchange -= fates.Discarded[figures.NoSuchExchange] // RabbitMQ would wait for the exchange.
			c.confirmed.Add(fates.DeadLettered)
		}
	}
	c.deaths[disabled][why].Add(withoutExchange)
	c.deaths[enabled][why].Add(fates.DeadLettered + fates.Discarded.Sum() - withoutExchange)
}
