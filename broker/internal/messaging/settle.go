package messaging

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Outcome says how a client settles a delivery.
type Outcome uint8

const (
	// Acked deletes the message.
	Acked Outcome = iota
	// Requeued and Nacked put the message back into its queue, as basic.reject and basic.nack do with the flag
	// "requeue". Both normally count as a failed delivery, and so raise the message's delivery count. They differ only
	// in a queue with delayed retry, where Nacked doesn't count.
	Requeued
	Nacked
	// Rejected means that the message is dead-lettered. If the queue has no dead-letter exchange, the
	// message is deleted, as after an ack.
	Rejected
	// Released puts the message back as if it had not been delivered, except that it is marked as redelivered.
	Released
	// SetAside is like Released, but the message pauses before its next delivery. It needs topology.SetAsideLevel.
	SetAside
	// AckedByReceipt ends a delivery whose message a transaction has removed: see Receipt. It is not counted again.
	AckedByReceipt
	// Returned is a client's own release. It is Nacked in a queue with delayed retry, and Released in any other. So it
	// never counts as a failed delivery, but the message may pause.
	Returned
)

// Settle settles the delivery with the given tag. If multiple is set, it also settles all earlier
// deliveries, and the tag 0 stands for all. The connection's next Flush submits the settlements. In a
// transaction they wait for Commit instead.
func (ch *Channel) Settle(tag uint64, multiple bool, to Outcome) error {
	one := func(tag uint64, d unackedDelivery) {
		if ch.transactions.open != nil {
			ch.transactions.open.settled = append(ch.transactions.open.settled, txSettlement{tag, d, to})
			ch.transactions.uncommitted.settlements.Add(1)
		} else {
			d.channelQueue.settle(d.message, to)
		}
	}
	known := false
	if multiple {
		known = ch.unacked.takeUpTo(tag, one)
	} else if d, ok := ch.unacked.take(tag); ok {
		known = true
		one(tag, d)
	}
	// A tag is unknown too if the consumer timeout has taken its delivery back. That is not the client's error.
	if !known && !ch.unacked.mayHaveExpired(tag) {
		return amqp.PreconditionFailed("unknown delivery tag %d", tag)
	}
	ch.prefetch.free()
	return nil
}

// RequeueAll requeues all unacked deliveries at once, even in a transaction.
func (ch *Channel) RequeueAll() {
	ch.unacked.takeUpTo(0, func(_ uint64, d unackedDelivery) { d.channelQueue.settle(d.message, Nacked) })
	ch.prefetch.free()
	ch.conn.submitter.flush()
}

// A consumer may give up on a message that must not be lost, such as one that it can't decode. A rejection would drop
// the message if its dead letter reaches no queue. A requeue would bring it back at once, and use up its delivery limit.
// So the broker rejects the message only if its dead letter has a route, and otherwise sets it aside.

// GiveUp is a consumer's request to give up on a delivery.
type GiveUp struct {
	Tag    uint64
	Reason entry.Annotations // for the dead letter, or for the message that pauses for the time Pause
	// Pause, if positive, gives up only for that long. The message then counts as failed, and is not dead-lettered.
	Pause time.Duration
	// RoutingKey and Headers are the message's own. The channel doesn't keep them, and the log may be on another broker.
	// A client gains nothing by false values, because it may reject the message anyway.
	RoutingKey string
	Headers    amqp.Table
}

// Fate says what has become of a delivery that its consumer has given up on. Clients know these values.
type Fate uint32

const (
	StillUnacked Fate = iota // The broker can do neither, so the client must still settle the delivery.
	DeadLettered
	Paused
)

// GivenUp is the answer to a GiveUp.
type GivenUp struct {
	Fate Fate
	// These fields are set only if the message pauses in a queue that is ordered by key. The queue then holds the key's
	// later messages back, but the channel may have some already. They are among the next Followers deliveries.
	GroupHeader string
	Followers   uint32
}

// GiveUp dead-letters a delivery or makes it pause, and calls answer, perhaps on another goroutine. It waits for the
// queue's group only if it must count followers.
func (ch *Channel) GiveUp(ctx context.Context, g GiveUp, answer func(GivenUp)) error {
	d, known := ch.unacked.peek(g.Tag)
	from, level := d.channelQueue, ch.conn.service.metadata.FormatLevel()
	switch {
	case !known || from == nil || from.stream != nil || ch.transactions.open != nil:
		answer(GivenUp{Fate: StillUnacked})
	case g.Pause > 0 && level < topology.ChosenPauseLevel:
		answer(GivenUp{Fate: StillUnacked})
	case g.Pause > 0:
		_ = ch.RequeueAfter(g.Tag, Requeued, g.Pause, g.Reason) // The tag is known.
		ch.answerPaused(ctx, g.Tag, from, answer)
	case from.hasDeadLetterRoute(&g):
		ch.SettleAnnotated(g.Tag, Rejected, g.Reason)
		answer(GivenUp{Fate: DeadLettered})
	case level < topology.SetAsideLevel:
		answer(GivenUp{Fate: StillUnacked})
	default:
		_ = ch.Settle(g.Tag, false, SetAside) // The tag is known.
		ch.answerPaused(ctx, g.Tag, from, answer)
	}
	return nil
}

// answerPaused answers for a delivery that has just been settled with a pause.
func (ch *Channel) answerPaused(ctx context.Context, tag uint64, from *channelQueue, answer func(GivenUp)) {
	header := from.queue.GroupHeader()
	if header == "" {
		answer(GivenUp{Fate: Paused})
		return
	}
	ch.run(ctx, func(ctx context.Context) error {
		if err := ch.awaitDispatched(ctx, from.buffer.group); err != nil {
			return err
		}
		answer(GivenUp{Fate: Paused, GroupHeader: header, Followers: uint32(ch.unacked.lastTag() - tag)})
		return nil
	})
}

// awaitDispatched waits until each delivery has its tag that the group sent before it got the submissions so far.
func (ch *Channel) awaitDispatched(ctx context.Context, group Group) error {
	answered := make(chan struct{})
	group.Submit(&gateway.Submission{Ops: raftgroup.TakeOps(), NoTimeout: true, Done: func(raftgroup.Outcome) { close(answered) }})
	select {
	case <-answered:
	case <-ctx.Done():
		return ctx.Err()
	}
	ch.conn.outbox.AwaitQueued() // It fails only if the connection has ended.
	return nil
}

// hasDeadLetterRoute reports whether a message's dead letter would reach a queue, by this broker's topology. It knows
// neither the keys in BCC nor the headers that a death adds. If only those give a route, the message stays in its queue.
func (s *channelQueue) hasDeadLetterRoute(g *GiveUp) bool {
	exchange, key, keyed, has := queueargs.DeadLetterExchange(s.queue)
	if !has {
		return false
	}
	var more []string
	if !keyed {
		key = g.RoutingKey
		more, _ = queueargs.MoreKeys(g.Headers, queueargs.CC) // A malformed header gives no keys.
	}
	headers := func() amqp.Table { return g.Headers }
	var targets []*topology.Queue
	s.channel.conn.service.metadata.View(func(state *topology.State) {
		// A missing exchange gives no targets.
		targets, _ = state.Route(s.queue.Vhost, []byte(exchange), []byte(key), headers, nil, more...)
	})
	return len(targets) > 0
}
