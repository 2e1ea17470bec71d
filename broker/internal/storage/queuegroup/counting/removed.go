package counting

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The leader counts each message that leaves a queue by its reason, such as an ack or an expiry. It also counts each
// dead message by its fate: the message was dead-lettered, or it was discarded for a cause such as a missing route.
//
// A recent-history exchange stores its messages in a hidden queue. The messages that such a queue drops don't count.
// Neither do those that leave an exchange's delay queue when they are due, unless no queue takes them.

// countRemoved counts the messages that an entry has removed or turned away.
func (rec *Recorder) countRemoved(fx *queue.Effects) {
	for _, r := range fx.Removed {
		if !rec.isRoutine(r) {
			rec.addRemoved(r)
		}
	}
	for _, q := range fx.Deduplicated {
		rec.addRemoved(queue.Removed{Queue: q, Why: figures.Duplicate, N: 1})
	}
	// A dependent ack takes effect only if the earlier ops of its submission succeed, so it is counted once it is
	// applied. Other acks are counted when they arrive.
	for _, acked := range fx.DependentAcks {
		rec.TrafficOf(acked.Queue).Acked += entry.Count(acked.Ranges)
	}
}

// isRoutine reports whether messages have left an exchange's hidden queue in the way for which that queue exists.
func (rec *Recorder) isRoutine(r queue.Removed) bool {
	if r.Why != figures.OverLengthLimit && r.Why != figures.Expired {
		return false
	}
	record := rec.replica.Record(r.Queue)
	return record != nil && (record.IsDelayQueue() || (record.IsHistory() && r.Why == figures.OverLengthLimit))
}

func (rec *Recorder) addRemoved(r queue.Removed) {
	t := rec.TrafficOf(r.Queue)
	t.Removed[r.Why] += r.N
	// Two of the reasons also have fields of their own, which must stay equal to their counts.
	t.Deduplicated, t.OverDeliveryLimit = t.Removed[figures.Duplicate], t.Removed[figures.OverDeliveryLimit]
	rec.counters.removed[r.Why].Add(r.N)
}

// CountDropped counts n messages that died in a queue without a dead-letter exchange.
func (rec *Recorder) CountDropped(record *topology.Queue, why queue.Cause, n uint64) {
	rec.CountFates(record, why, figures.Fates{Discarded: figures.Discarded{figures.NoDeadLetterExchange: n}})
}

// CountFates counts dead messages, and logs the first message that a queue discards for each cause. The argument
// "why" is the reason for their deaths. The record is the queue's entry in the topology, and is nil if the queue is
// being deleted.
func (rec *Recorder) CountFates(record *topology.Queue, why queue.Cause, fates figures.Fates) {
	// Without a dispatcher, this broker no longer leads, so it doesn't count.
	if rec.replica.Dispatcher == nil || record == nil || record.IsHistory() {
		return
	}
	t, counters := rec.TrafficOf(record.ID), rec.counters
	for cause, n := range fates.Discarded {
		if n == 0 {
			continue
		}
		if t.Discarded[cause] == 0 {
			rec.WarnOfDead("a queue discards messages", record, why, figures.Discard(cause))
		}
		t.Discarded[cause] += n
		counters.discarded[cause].Add(n)
	}
	if record.IsDelayQueue() {
		return
	}
	t.DeadLettered += fates.DeadLettered
	counters.deadLettered.Add(fates.DeadLettered)
	counters.countDeaths(record, why.Removal(), &fates)
}

// CountKept counts n dead messages that stay in their queue for another attempt at dead-lettering. Safe from any
// goroutine.
func (rec *Recorder) CountKept(n uint64) { rec.counters.kept.Add(n) }

// WarnOfDead logs why a queue's dead messages reach no target. The log line begins with the argument "fate".
func (rec *Recorder) WarnOfDead(fate string, record *topology.Queue, why queue.Cause, cause figures.Discard) {
	if record.IsDelayQueue() {
		exchange, _, _, _ := queueargs.DeadLetterExchange(record)
		rec.replica.Loop.Logger().Warn("no queue takes the due messages of a delayed exchange",
			"vhost", record.Vhost, "exchange", exchange, "cause", cause.String())
		return
	}
	details := []any{"vhost", record.Vhost, "queue", record.Name, "reason", why.Removal().String(), "cause", cause.String()}
	if exchange, key, keyed, ok := queueargs.DeadLetterExchange(record); ok {
		details = append(details, "exchange", exchange)
		if keyed {
			details = append(details, "routing_key", key)
		}
	}
	rec.replica.Loop.Logger().Warn(fate+": "+cause.Explanation(), details...)
}
