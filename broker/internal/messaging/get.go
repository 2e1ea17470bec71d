package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Get takes one message from a queue. The answer is Sink.AppendDelivery or Sink.AppendEmpty. If the
// request fails later, the protocol must close the channel, which requeues a message that is on its way.
func (ch *Channel) Get(ctx context.Context, name string, noAck bool) error {
	q, err := ch.Declarer.QueueFor(name, users.Read)
	if err != nil {
		return err
	}
	if q.IsStream() {
		return declare.NotForStreams("basic.get", q)
	}
	ch.withoutAcks = ch.withoutAcks || noAck // A close must then wait until written messages are reported.
	ch.run(ctx, func(ctx context.Context) error { return ch.getFrom(ctx, q, noAck) })
	return nil
}

// getFrom asks the queue's group for a message.
func (ch *Channel) getFrom(ctx context.Context, q *topology.Queue, noAck bool) error {
	c := ch.conn
	b := c.submitter.buffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	s := &consumer{channel: ch, queue: q, channelQueue: ch.getterQueue(q, b), noAck: noAck, get: true}
	answered := make(chan gateway.GetReply, 1)
	b.group.Get(q.ID, ch.id, noAck, func(r gateway.GetReply) { answered <- r })
	var reply gateway.GetReply
	select {
	case reply = <-answered:
	case <-ctx.Done(): // If a message arrives later, it is requeued when the channel closes.
		return ctx.Err()
	}
	if reply.Err == nil {
		c.consumers.answerGet(s, reply)
	}
	return declare.OrNoSuchQueue(reply.Err, q)
}

// getNext answers a Get with the queue's next message, because the first one is gone. An empty answer would tell the
// client that the queue has no more.
func (w *writer) getNext(first *consumer) {
	answered := make(chan gateway.GetReply, 1)
	var reply gateway.GetReply
	w.slot.ReleaseDuring(func() {
		first.channelQueue.buffer.group.Get(first.queue.ID, first.channel.id, first.noAck, func(r gateway.GetReply) { answered <- r })
		select {
		case reply = <-answered:
		case <-w.context.Done():
		}
	})
	if reply.Err != nil || !reply.Found {
		w.answerGetEmpty(first)
		return
	}
	next := &consumer{channel: first.channel, queue: first.queue, channelQueue: first.channelQueue, noAck: first.noAck, get: true}
	first.channel.conn.consumers.answerGet(next, reply)
}
