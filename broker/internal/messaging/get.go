package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Get takes one message from a queue. The answer is Sink.AppendDelivery or Sink.AppendEmpty. If the
// request fails later, the protocol must close the channel, which requeues a message that is on its way.
func (ch *Channel) Get(ctx context.Context, name string, noAck bool) error {
	q, err := ch.queueFor(name, topology.Read)
	if err != nil {
		return err
	}
	if q.IsStream() {
		return notForStreams("basic.get", q)
	}
	c := ch.conn
	b := c.submitter.buffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	ch.withoutAcks = ch.withoutAcks || noAck
	s := &consumer{channel: ch, queue: q, channelQueue: ch.getterQueue(q, b), noAck: noAck, get: true}
	ch.run(ctx, func(ctx context.Context) error {
		answered := make(chan gateway.GetReply, 1)
		b.group.Get(q.ID, ch.id, noAck, func(r gateway.GetReply) { answered <- r })
		select {
		case r := <-answered:
			if r.Err == nil {
				c.outbox.answerGet(s, r)
			}
			return orNoSuchQueue(r.Err, q)
		case <-ctx.Done(): // If a message arrives later, it is requeued when the channel closes.
			return ctx.Err()
		}
	})
	return nil
}
