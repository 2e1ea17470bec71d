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
	await, err := ch.askForMessage(q, noAck)
	if err == nil {
		ch.run(ctx, await)
	}
	return err
}

// askForMessage asks the queue's group for a message. The reader calls it, so that the question needn't wait for a new
// goroutine.
func (ch *Channel) askForMessage(q *topology.Queue, noAck bool) (await func(context.Context) error, err error) {
	ch.conn.submitter.flush()
	b := ch.conn.submitter.buffer(q.Group)
	if b == nil {
		return nil, notHere(q)
	}
	s := &consumer{channel: ch, queue: q, channelQueue: ch.getterQueue(q, b), noAck: noAck, get: true}
	answered := make(chan gateway.GetReply, 1)
	b.group.Get(q.ID, ch.id, noAck, func(r gateway.GetReply) { answered <- r })
	return func(ctx context.Context) error { return s.awaitGet(ctx, answered) }, nil
}

// awaitGet passes the group's answer to the client.
func (s *consumer) awaitGet(ctx context.Context, answered <-chan gateway.GetReply) error {
	var reply gateway.GetReply
	select {
	case reply = <-answered:
	case <-ctx.Done(): // If a message arrives later, it is requeued when the channel closes.
		return ctx.Err()
	}
	if reply.Err == nil {
		s.channel.conn.consumers.answerGet(s, reply)
	}
	return declare.OrNoSuchQueue(reply.Err, s.queue)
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
