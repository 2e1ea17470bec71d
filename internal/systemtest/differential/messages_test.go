package differential

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

type message struct {
	amqp.BasicPublish
	properties amqp.Properties
	body       []byte
}

func (s *script) publish() {
	if s.inAlarm {
		return
	}
	s.send(s.drawMessage())
	s.each(func(c *client) { c.record(publisher) })
}

func (s *script) drawMessage() message {
	s.sequence++
	m := message{body: fmt.Appendf(nil, "m%-9d", s.sequence)}
	if s.oneIn(10) {
		m.body = bytes.Repeat(m.body, frameMax/4)
	}
	m.Mandatory = s.oneIn(2)
	m.RoutingKey = pick(s, "a", "b", "c", "a", "b", "c", pauseQueue, "nowhere")
	if s.oneIn(2) {
		m.Exchange, m.RoutingKey = pick(s, exchanges...), pick(s, routingKeys...)
	}
	m.properties = pick(s,
		amqp.Properties{},
		amqp.Properties{DeliveryMode: 2},
		amqp.Properties{DeliveryMode: 2, Priority: 2, Expiration: "3600000"},
		amqp.Properties{DeliveryMode: 1, Priority: 4, ContentType: "text/plain", ContentEncoding: "identity", Type: "job"},
		amqp.Properties{MessageID: "id", CorrelationID: "call", ReplyTo: "back", UserID: "guest", AppID: "app", Timestamp: time.Unix(1e9, 0)},
	)
	if slices.ContainsFunc(workQueues, func(name string) bool { return s.queues[name].isQuorum() }) {
		m.properties.Priority = 0
	}
	m.properties.Headers = pick(s,
		nil,
		nil,
		amqp.Table{"colour": "red"},
		amqp.Table{"colour": "red", "size": int32(1), "nested": amqp.Table{"list": []any{int8(1), "two", nil}}, "bytes": []byte{0, 1}},
		amqp.Table{"x-own": 1.5, "CC": []any{pick(s, "b", "blue")}},
		amqp.Table{"BCC": []any{pick(s, "c", "red")}},
	)
	return m
}

// mayDeliver reports whether a queue may get one more reader of unacked messages. A quorum queue
// would requeue two messages in another order than RabbitMQ's.
func (s *script) mayDeliver(q *queue) bool {
	return q.Queue != pauseQueue && !(q.isQuorum() && (s.isConsumed(q) || s.hasUnacked(q)))
}

// consume starts a consumer. A queue gets a second one only if it has a single active consumer, because
// AMQP doesn't say how two share the messages.
func (s *script) consume() {
	channel, w := s.anyWorker()
	q := s.anyQueue()
	if w.consumes != nil || len(w.unacked) > 0 || !s.mayDeliver(q) || (s.isConsumed(q) && !q.hasSingleActiveConsumer()) {
		return
	}
	prefetch := pick[uint16](s, 0, 1, 3)
	if q.isQuorum() {
		prefetch = 1
	}
	s.sequence++
	*w = worker{consumes: q, tag: fmt.Sprint("consumer-", s.sequence), noAck: s.oneIn(6)}
	s.call(channel, &amqp.BasicQos{PrefetchCount: prefetch})
	s.call(channel, &amqp.BasicConsume{Queue: q.Queue, ConsumerTag: w.tag, NoAck: w.noAck, Exclusive: !q.isQuorum() && s.oneIn(8)})
}

// get asks for one message. A worker holds messages of only one queue, because two queues requeue and
// dead-letter in any order.
func (s *script) get() {
	channel, w := s.anyWorker()
	q := s.anyQueue()
	if w.consumes != nil || !s.mayDeliver(q) || (len(w.unacked) > 0 && w.unacked[0].from != q) {
		return
	}
	if q.isQuorum() && q.hasSingleActiveConsumer() {
		return
	}
	w.got = pick(s, q, q, nil)
	s.call(channel, &amqp.BasicGet{Queue: q.Queue, NoAck: w.got == nil})
}

// takeUnacked removes one unacked message of any worker, and with multiple also the earlier ones.
// It returns the channel 0 if that worker has none.
func (s *script) takeUnacked(multiple bool) (channel uint16, tag uint64) {
	channel, w := s.anyWorker()
	if len(w.unacked) == 0 {
		return 0, 0
	}
	last := s.IntN(len(w.unacked))
	first := last
	if multiple {
		first = 0
	}
	tag = w.unacked[last].tag
	w.unacked = slices.Delete(w.unacked, first, last+1)
	return channel, tag
}

func (s *script) ack() {
	multiple := s.oneIn(3)
	if channel, tag := s.takeUnacked(multiple); channel != 0 {
		s.tell(channel, &amqp.BasicAck{DeliveryTag: tag, Multiple: multiple})
	}
}

func (s *script) reject() {
	multiple, requeue := s.oneIn(4), s.oneIn(2)
	channel, tag := s.takeUnacked(multiple)
	switch {
	case channel == 0:
	case multiple || s.oneIn(2):
		s.tell(channel, &amqp.BasicNack{DeliveryTag: tag, Multiple: multiple, Requeue: requeue})
	default:
		s.tell(channel, &amqp.BasicReject{DeliveryTag: tag, Requeue: requeue})
	}
}

func (s *script) cancel() {
	if channel, w := s.anyWorker(); w.consumes != nil {
		s.call(channel, &amqp.BasicCancel{ConsumerTag: w.tag})
	}
}

func (s *script) closeWorker() {
	channel, _ := s.anyWorker()
	s.call(channel, &amqp.ChannelClose{ReplyCode: amqp.CodeReplySuccess})
}

func (s *script) recoverUnacked() {
	channel, w := s.anyWorker()
	w.unacked = nil
	s.call(channel, &amqp.BasicRecover{Requeue: true})
}

// visit plays a consumer that stops while messages are on their way to it. It is a matter of chance which
// of them it gets. So a second consumer then takes all messages and returns them, which flags them on both
// brokers. Later steps show whether the messages have changed in any other way.
func (s *script) visit() {
	q := s.anyQueue()
	before := s.theirs.count(q.Queue)
	if before == nil || q.isQuorum() || q.AutoDelete || q.Queue == pauseQueue || s.isConsumed(q) {
		return
	}
	s.t.Log("a consumer of", q.Queue, "stops at once")
	s.each(func(c *client) {
		c.open(visitor)
		consume := amqp.AppendMethod(nil, visitor, &amqp.BasicConsume{Queue: q.Queue, ConsumerTag: "hasty", NoWait: true})
		c.write(amqp.AppendMethod(consume, visitor, &amqp.BasicCancel{ConsumerTag: "hasty"}))
		c.await(visitor)
		c.leave()

		c.open(visitor)
		c.ask(visitor, &amqp.BasicConsume{Queue: q.Queue, ConsumerTag: "patient"})
		for len(c.seen) < int(before.MessageCount) {
			c.seen = append(c.seen, c.read())
		}
		c.leave()
	})
}

// leave closes the visitor's channel, and forgets its deliveries.
func (c *client) leave() {
	c.ask(visitor, &amqp.ChannelClose{ReplyCode: amqp.CodeReplySuccess})
	c.seen = slices.DeleteFunc(c.seen, func(r received) bool { return r.channel == visitor })
}
