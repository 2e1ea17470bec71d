package amqp091clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// consumer takes messages from the shared queues, and settles them late and in any order.
type consumer struct {
	*program
	served bool // in the phase Calm
}

func playConsumer(p *program) { p.reconnect((&consumer{program: p}).session) }

func (k *consumer) session(c *connection) {
	for c.err == nil && k.Working() && !k.Misbehaves(4) {
		ch := c.open()
		if k.Misbehaves(5) {
			k.poll(ch)
		} else {
			k.consume(ch)
		}
		if k.Misbehaves(5) {
			break
		}
		ch.close()
	}
}

// subscribe starts a consumer that tells the ledger of its deliveries. A prefetch of 0 sets no limit.
func (p *program) subscribe(ch *channel, q *ledger.Queue, prefetch int) *subscription {
	ch.call(&amqp.BasicQos{PrefetchCount: uint16(prefetch)})
	record := ch.newConsumer(q)
	s := &subscription{
		request:  amqp.BasicConsume{Queue: q.Name, ConsumerTag: fmt.Sprintf("%s-%d", q.Name, len(ch.subscriptions))},
		prefetch: prefetch,
		got:      func(d *delivery) { d.record = record.Got(d.body, d.redelivered) },
	}
	ch.consume(s)
	return s
}

func (k *consumer) consume(ch *channel) {
	c := ch.conn
	if k.Chance(4) {
		ch.sharedPrefetch = 2 + k.IntN(10)
		ch.call(&amqp.BasicQos{PrefetchCount: uint16(ch.sharedPrefetch), Global: true})
	}
	for again := true; again && c.err == nil; again = k.Working() && k.Chance(2) {
		calm := k.Phase() == stage.Calm
		var queues []*ledger.Queue
		var subscriptions []*subscription
		for range 1 + k.IntN(3) {
			q := stage.Pick(k.Actor, k.Queues)
			queues = append(queues, q)
			subscriptions = append(subscriptions, k.subscribe(ch, q, stage.Pick(k.Actor, []int{0, 1, 3, 10, 50})))
		}
		quiet := !slices.ContainsFunc(queues, k.isBusy)
		if calm && quiet && c.err == nil {
			k.Progress()
		}
		k.work(ch, quiet)
		if k.Misbehaves(3) {
			return // The channel closes with consumers and unacked messages.
		}
		for _, s := range subscriptions {
			ch.cancel(s)
		}
		k.release(ch)
	}
}

// isBusy reports whether each consumer of a queue gets messages while the publishers work.
func (k *consumer) isBusy(q *ledger.Queue) bool {
	return !q.SingleActive && !slices.ContainsFunc(k.Queues, func(source *ledger.Queue) bool { return source.Dead == q })
}

// work settles deliveries for a while. In the phase Calm it keeps a busy queue's subscription until that delivers.
func (k *consumer) work(ch *channel, quiet bool) {
	until := time.Now().Add(k.Between(100*time.Millisecond, 4*time.Second))
	for ch.conn.err == nil && k.Working() && (time.Now().Before(until) || (k.Phase() == stage.Calm && !quiet && !k.served)) {
		calm := k.Phase() == stage.Calm
		before := ch.delivered
		ch.conn.rest(time.Millisecond, 150*time.Millisecond)
		if k.Misbehaves(40) {
			ch.conn.rest(time.Second, 6*time.Second)
		}
		if calm && ch.delivered > before {
			k.served = true
			k.Progress()
		}
		k.settleSome(ch)
	}
}

func (k *consumer) settleSome(ch *channel) {
	for len(ch.unsettled) > 0 && ch.conn.err == nil && !k.Misbehaves(5) {
		to := k.chooseOutcome()
		ch.settle(stage.Pick(k.Actor, ch.unsettled), k.Chance(3), to, func(d *delivery) {
			if to == acked && d.faults < k.Faults() {
				k.Reach(ackedAcrossFault)
			}
			to.tell(d)
		})
	}
}

func (p *program) chooseOutcome() outcome {
	switch {
	case p.Misbehaves(8):
		return requeued
	case p.Misbehaves(12):
		return rejected
	default:
		return acked
	}
}

// release settles all deliveries. REQUIRES: the channel has no consumer. Otherwise the client can't tell whether
// basic.recover covers the deliveries that are on their way.
func (k *consumer) release(ch *channel) {
	if len(ch.unsettled) == 0 || k.Chance(2) {
		ch.ackAll()
		return
	}
	for _, d := range ch.unsettled {
		requeued.tell(d)
	}
	ch.unsettled = nil
	if ch.call(&amqp.BasicRecover{Requeue: true}) != nil {
		k.Reach(recovered)
	}
}

// poll takes messages with basic.get.
func (k *consumer) poll(ch *channel) {
	q := stage.Pick(k.Actor, k.Queues)
	record := ch.newConsumer(q)
	for range 1 + k.IntN(12) {
		d := ch.get(q.Name, false)
		if d == nil {
			ch.conn.rest(0, 100*time.Millisecond)
			continue
		}
		k.Reach(gotMessage)
		d.record = record.Got(d.body, d.redelivered)
		if k.Chance(2) {
			k.settleSome(ch)
		}
	}
	k.release(ch)
}
