package amqp091clients

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// These rules are in docs/messaging/streams.md.
var streamScenes = []scene{
	{"a stream's refusals", func(t *tour) {
		s := t.stream()
		t.refuses(amqp.CodePreconditionFailed, &amqp.BasicConsume{Queue: s})
		t.call(&amqp.BasicQos{PrefetchCount: 1})
		t.refuses(amqp.CodePreconditionFailed, &amqp.BasicConsume{Queue: s, Arguments: amqp.Table{"x-stream-offset": "soon"}})
		t.call(&amqp.BasicQos{PrefetchCount: 1})
		t.refuses(amqp.CodeNotImplemented, &amqp.BasicConsume{Queue: s, NoAck: true})
		t.refuses(amqp.CodeNotImplemented, &amqp.BasicGet{Queue: s})
		t.refuses(amqp.CodeNotImplemented, &amqp.QueuePurge{Queue: s})
	}},
	{"a filter, and a stream's end", func(t *tour) {
		const value = "x-stream-filter-value"
		s := t.stream()
		t.post(note("", s, "1", value, "a"), note("", s, "2", value, "b"), note("", s, "3"))
		arguments := amqp.Table{"x-stream-offset": "first", "x-stream-filter": "b", "x-stream-match-unfiltered": true}
		in := t.listen(amqp.BasicConsume{Queue: s, Arguments: arguments}, 1)
		t.finish(t.hears(in, "2"), requeued) // A nack only makes room.
		t.hears(in, "3")
		t.call(&amqp.QueueDelete{Queue: s})
		t.eventually("basic.cancel", func() bool { return in.ended })
	}},
	{"a reader begins with the next message", func(t *tour) {
		s := t.stream()
		t.put(s, "old")
		other := t.enter(t.login)
		in := other.listen(amqp.BasicConsume{Queue: s, Arguments: amqp.Table{"x-stream-marks": true}}, 5)
		t.put(s, "new")
		position, _ := amqp.Integer(other.hears(in, "").properties.Headers["x-stream-position"])
		offset, _ := amqp.Integer(other.hears(in, "new").properties.Headers["x-stream-offset"])
		t.want(position == 1 && offset == 1, "a mark and a message at offset 1, not at %d and %d", position, offset)
	}},
}

func (t *tour) stream() string { return t.queue(amqp.Table{"x-queue-type": "stream"}) }
