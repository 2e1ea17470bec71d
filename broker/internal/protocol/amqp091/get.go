package amqp091

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/group/gateway"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func (ch *channel) basicGet(ctx context.Context, m *amqp.BasicGet) error {
	q, err := ch.queueFor(m.Queue, topology.Read)
	if err != nil {
		return err
	}
	c := ch.conn
	b := c.groupBuffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	ch.withoutAcks = ch.withoutAcks || m.NoAck
	s := &consumer{channel: ch, queue: q, channelQueue: ch.getterQueue(q, b), noAck: m.NoAck, get: true}
	ch.run(ctx, m.ID(), func(ctx context.Context) error {
		answered := make(chan gateway.GetReply, 1)
		b.group.Get(q.ID, ch.id, m.NoAck, func(r gateway.GetReply) { answered <- r })
		select {
		case r := <-answered:
			if r.Err == nil {
				s.answerGet(r)
			}
			return orNoSuchQueue(r.Err, q)
		case <-ctx.Done(): // If a message arrives later, it is requeued when the channel closes.
			return ctx.Err()
		}
	})
	return nil
}

// answerGet puts the answer into the outbox: either get-empty or the message. The writer sends the
// message with get-ok.
func (s *consumer) answerGet(r gateway.GetReply) {
	o := &s.channel.conn.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	var counted figures.Counters
	switch {
	case !r.Found:
		counted.GetEmpty = 1
	case s.noAck:
		counted.GetNoAck = 1
	default:
		counted.Get = 1
	}
	s.channel.counts.Add(&counted)
	s.channel.conn.counts.Add(&counted)
	if !r.Found {
		if s.channel.isOpen() {
			o.putMethod(s.channel.number, &amqp.BasicGetEmpty{})
		}
		return
	}
	s.written = r.Written
	d := r.Delivery
	o.putDelivery(delivery{
		to: s, message: d.Message, ref: d.Ref, deliveries: d.Deliveries, acquired: d.Acquired, redelivered: d.Redelivered,
		remaining: count32(r.Remaining), epoch: r.Epoch,
	})
}
