package amqp091clients

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// reader reads the shared streams. It mostly goes on after its last offset.
type reader struct {
	*program
	next map[*ledger.Queue]uint64
}

func playReader(p *program) {
	p.reconnect((&reader{program: p, next: map[*ledger.Queue]uint64{}}).session)
}

func (r *reader) session(c *connection) {
	ch := c.open()
	for again := true; again && c.err == nil; again = r.Working() && r.Chance(2) {
		s := r.subscribe(ch, stage.Pick(r.Actor, r.Streams))
		for c.err == nil && r.Working() && !r.Misbehaves(15) {
			c.rest(time.Millisecond, 300*time.Millisecond)
			ch.ackAll()
		}
		if r.Chance(3) {
			break
		}
		ch.cancel(s)
		ch.ackAll()
	}
}

func (r *reader) subscribe(ch *channel, stream *ledger.Queue) *subscription {
	record := r.Ledger.Reader(r.Name, stream)
	marks := r.Chance(3)
	arguments := amqp.Table{"x-stream-offset": r.chooseStart(stream, record)}
	if marks {
		arguments["x-stream-marks"] = true
	}
	s := &subscription{
		request:  amqp.BasicConsume{Queue: stream.Name, ConsumerTag: "reader", Arguments: arguments},
		prefetch: stage.Pick(r.Actor, []int{5, 30, 200}),
	}
	s.got = func(d *delivery) {
		offset, isMessage := amqp.Integer(d.properties.Headers["x-stream-offset"])
		if !isMessage {
			if !marks || len(d.body) > 0 || d.properties.Headers["x-stream-position"] == nil {
				ch.conn.failf("a delivery from %s has no offset: %v", stream.Name, d.properties.Headers)
			}
			return
		}
		if start, fixed := arguments["x-stream-offset"].(int64); fixed && offset < start {
			ch.conn.failf("%s has delivered offset %d to a reader that began at %d", stream.Name, offset, start)
		}
		record.Got(uint64(offset), d.body)
		r.next[stream] = uint64(offset) + 1
		r.Progress()
	}
	ch.call(&amqp.BasicQos{PrefetchCount: uint16(s.prefetch)})
	ch.consume(s)
	return s
}

func (r *reader) chooseStart(stream *ledger.Queue, record *ledger.Reader) any {
	next, known := r.next[stream]
	switch {
	case known && !r.Chance(3):
		r.Reach(readerWentOn)
		record.From(next)
		return int64(next)
	case r.Chance(3):
		record.From(0)
		return "first"
	default:
		return stage.Pick(r.Actor, []any{"next", "last", "2s", time.Unix(1, 0)})
	}
}
