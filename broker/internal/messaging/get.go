package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/queue"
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

// getFrom asks the queue's group for a message. If the queue has been relocated meanwhile, its old group finds no
// message. So after an empty answer, getFrom looks the queue up again, and asks the new group if there is one.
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
	if !reply.Found {
		now, err := c.service.locate(ctx, q)
		if err != nil {
			return err
		}
		if now.Next != 0 { // A relocation to the group Next has begun, but has not switched groups yet.
			return ch.getAfterHold(ctx, q, noAck)
		}
		if now.Group != q.Group {
			return ch.getFrom(ctx, now, noAck)
		}
	}
	if reply.Err == nil {
		c.consumers.answerGet(s, reply)
	}
	return declare.OrNoSuchQueue(reply.Err, q)
}

// getAfterHold asks again after a relocation's hold, which lasts until the relocation has switched the queue's group or
// has been cancelled. During the hold the queue may be sealed, and look empty although it has messages.
func (ch *Channel) getAfterHold(ctx context.Context, q *topology.Queue, noAck bool) error {
	var now *topology.Queue
	err := ch.conn.service.metadata.Await(ctx, func(s *topology.State) bool {
		now = s.QueueByID(q.ID)
		return now == nil || now.Next == 0
	})
	switch {
	case err != nil:
		return err
	case now == nil:
		return declare.OrNoSuchQueue(queue.ErrNoQueue, q)
	}
	return ch.getFrom(ctx, now, noAck)
}
