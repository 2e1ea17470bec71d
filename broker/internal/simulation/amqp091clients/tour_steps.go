package amqp091clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// inbox collects the deliveries of a scene's consumer.
type inbox struct {
	subscription
	deliveries []*delivery
	ended      bool
}

// movePause is the longest pause between two moves of a scene's queue.
const movePause = 200 * time.Millisecond

// queue declares a durable queue, which is deleted after the scene. It moves during the scene, if the run's queues do.
func (t *tour) queue(arguments amqp.Table) string {
	name := t.name()
	t.call(&amqp.QueueDeclare{Queue: name, Durable: true, Arguments: arguments})
	t.removals = append(t.removals, &amqp.QueueDelete{Queue: name})
	if t.MovesQueues && t.goesWell() {
		vhost := t.login.vhost
		t.sockets.Go(func() { t.KeepMoving(vhost, name, movePause, func() bool { return !t.isOver.Load() }) })
	}
	return name
}

// exclusiveQueue declares a queue in memory, with a name that the broker chooses.
func (t *tour) exclusiveQueue(arguments amqp.Table) string {
	return ask[amqp.QueueDeclareOk](t, &amqp.QueueDeclare{Exclusive: true, Arguments: arguments}).Queue
}

// exchange declares a durable exchange, which is deleted after the scene.
func (t *tour) exchange(kind string, arguments amqp.Table) string {
	name := t.name()
	t.call(&amqp.ExchangeDeclare{Exchange: name, Type: kind, Durable: true, Arguments: arguments})
	t.removals = append(t.removals, &amqp.ExchangeDelete{Exchange: name})
	return name
}

// boundQueue declares a durable queue, and binds it.
func (t *tour) boundQueue(exchange, key string) string {
	q := t.queue(nil)
	t.call(&amqp.QueueBind{Queue: q, Exchange: exchange, RoutingKey: key})
	return q
}

// note returns a message with a short body. A header is a name, followed by its value.
func note(exchange, key, body string, headers ...any) message {
	m := message{exchange: exchange, key: key, body: []byte(body)}
	if len(headers) > 0 {
		m.properties.Headers = amqp.Table{}
	}
	for pair := range slices.Chunk(headers, 2) {
		m.properties.Headers[pair[0].(string)] = pair[1]
	}
	return m
}

// offer publishes messages, and counts their acks.
func (t *tour) offer(messages ...message) (acks int) {
	for _, m := range messages {
		t.publish(m, func(acked bool) {
			if acked {
				acks++
			}
		})
	}
	t.conn.await(func() bool { return len(t.unconfirmed) == 0 })
	return acks
}

// post publishes messages, which must be confirmed.
func (t *tour) post(messages ...message) {
	t.wantOrFault(t.offer(messages...) == len(messages), "a confirm")
}

// put posts straight to a queue.
func (t *tour) put(queue string, bodies ...string) {
	var messages []message
	for _, body := range bodies {
		messages = append(messages, note("", queue, body))
	}
	t.post(messages...)
}

// refusesPublish checks that a publish fails with the given code.
func (t *tour) refusesPublish(code uint16, m message) {
	t.offer(m)
	t.reopenAfter(code)
}

// fetch waits for a queue's next message, and leaves it unacked. After an error it returns an empty delivery.
func (t *tour) fetch(queue, body string) (d *delivery) {
	t.eventually(fmt.Sprintf("%q in %s", body, queue), func() bool {
		d = t.get(queue, false)
		return d != nil
	})
	return t.check(d, body)
}

func (t *tour) check(d *delivery, body string) *delivery {
	if d == nil {
		t.conn.fail(errClosed) // Another connection has failed.
		return &delivery{command: &command{}}
	}
	t.want(string(d.body) == body, "the message %.40q, not %.40q", body, d.body)
	return d
}

// holds empties a queue, which must have exactly these messages.
func (t *tour) holds(queue string, bodies ...string) {
	for _, body := range bodies {
		t.finish(t.fetch(queue, body), acked)
	}
	if d := t.get(queue, false); d != nil {
		t.want(false, "no further message in %s, but got %.40q", queue, d.body)
	}
}

func (t *tour) finish(d *delivery, to outcome) { t.settle(d, false, to, func(*delivery) {}) }

// count returns the number of a queue's ready messages.
func (t *tour) count(queue string) int {
	return int(ask[amqp.QueueDeclareOk](t, &amqp.QueueDeclare{Queue: queue, Passive: true}).MessageCount)
}

// listen starts a consumer.
func (t *tour) listen(request amqp.BasicConsume, prefetch int) *inbox {
	request.ConsumerTag = t.name()
	in := &inbox{subscription: subscription{request: request, prefetch: prefetch}}
	in.got = func(d *delivery) { in.deliveries = append(in.deliveries, d) }
	in.cancelled = func() { in.ended = true }
	t.call(&amqp.BasicQos{PrefetchCount: uint16(prefetch)})
	t.consume(&in.subscription)
	return in
}

// hears waits for a consumer's next message.
func (t *tour) hears(in *inbox, body string) *delivery {
	t.eventually(fmt.Sprintf("the delivery of %.40q", body), func() bool { return len(in.deliveries) > 0 || in.ended })
	if len(in.deliveries) == 0 {
		t.wantOrFault(false, "a delivery, not basic.cancel")
		return t.check(nil, body)
	}
	d := in.deliveries[0]
	in.deliveries = in.deliveries[1:]
	return t.check(d, body)
}

// awaitGone waits until a queue no longer exists.
func (t *tour) awaitGone(queue string) {
	t.eventually("the end of "+queue, func() bool { return t.call(&amqp.QueueDeclare{Queue: queue, Passive: true}) == nil })
	t.reopenAfter(amqp.CodeNotFound)
}

// transact gives the tour a new channel, in the mode for transactions.
func (t *tour) transact() {
	t.channel = t.conn.open()
	t.call(&amqp.TxSelect{})
}
