package amqp091clients

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// listener consumes its own messages without acks. Such a consumer loses messages only if it fails, so each
// connection has a new durable queue, which owes its messages for as long as the connection lasts.
type listener struct {
	*program
	queues   int
	leftover []string // queues that are not known to be deleted
}

func playListener(p *program) { p.reconnect((&listener{program: p}).session) }

func (l *listener) session(c *connection) {
	ch := c.open()
	ch.selectConfirms()
	l.deleteQueues(ch)
	if c.err != nil {
		return
	}
	l.queues++
	q := &ledger.Queue{Name: fmt.Sprintf("%s.%d", l.Name, l.queues)}
	l.leftover = append(l.leftover, q.Name)
	ch.call(&amqp.QueueDeclare{Queue: q.Name, Durable: true})
	record := ch.newConsumer(q)
	ch.consume(&subscription{
		request: amqp.BasicConsume{Queue: q.Name, ConsumerTag: "listener", NoAck: true},
		got:     func(d *delivery) { record.Got(d.body, d.redelivered).Taken() },
	})
	l.listen(ch, q)
	if c.err != nil {
		l.Ledger.End(q, losses.QueueDeleted)
	}
	l.deleteQueues(ch)
}

func (l *listener) listen(ch *channel, q *ledger.Queue) {
	c := ch.conn
	route := &ledger.Route{Key: q.Name, Queues: []*ledger.Queue{q}}
	order := l.Ledger.Publisher(l.Name)
	for c.err == nil && l.Working() && !l.Misbehaves(15) {
		faults := l.Faults()
		for range 1 + l.IntN(4) {
			m := order.Send(route, l.BodySize())
			ch.publish(message{key: q.Name, body: m.Body()}, func(acked bool) {
				if acked {
					m.Promised()
				} else {
					m.Refused()
					l.checkNack(ch)
				}
			})
		}
		c.await(func() bool { return len(ch.unconfirmed) == 0 && l.Ledger.Owed(q) == 0 })
		if c.err == nil {
			l.Progress()
		}
		c.rest(0, 800*time.Millisecond)
		if c.err == nil && l.Faults() > faults {
			l.Reach(listenedAcrossFault)
		}
	}
}

func (l *listener) deleteQueues(ch *channel) {
	for _, s := range ch.subscriptions {
		ch.cancel(s)
	}
	for len(l.leftover) > 0 && ch.call(&amqp.QueueDelete{Queue: l.leftover[0]}) != nil {
		l.leftover = l.leftover[1:]
	}
}
