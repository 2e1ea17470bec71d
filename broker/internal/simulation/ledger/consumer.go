package ledger

import "time"

// fate is what has happened to a message in one queue.
type fate struct {
	arrivals        []*arrival // in their order
	offsets         int        // at which a stream has the message
	acked, rejected bool
}

// Consumer is one subscription to a queue, on one connection. It lasts as long as it can hold messages, so in
// AMQP 0-9-1 until its channel ends.
type Consumer struct {
	l          *Ledger
	name       string
	connection *Connection
	queue      *Queue
	began      time.Duration
	// newest is the latest time at which one of its messages was sent. So the broker still served it then.
	newest   time.Duration
	arrivals []*arrival

	left     time.Duration // when it asked for an orderly close, or forever
	isClosed bool          // the broker has answered that
}

// outcome is a way in which a consumer removes a message from its queue.
type outcome int

const (
	held outcome = iota // none yet
	acked
	rejected
	taken // The broker removes the message when it has written it.
)

// arrival is one delivery. A client may read slowly, so the ledger knows only bounds for the time at which the
// queue made it: after notBefore, and before at.
type arrival struct {
	consumer *Consumer
	message  *Message
	flagged  bool
	at       time.Duration
	newest   time.Duration // the consumer's, with this message
	copies   int           // the message's, at that time

	outcome outcome
	settled time.Duration // when the consumer chose the outcome
	place   int           // of the outcome, among the connection's settlements

	requeued time.Duration // when the consumer gave the message back, or 0
	stored   time.Duration // when a broker promised that the ack or the rejection is stored, or 0
}

func (a *arrival) notBefore() time.Duration { return max(a.consumer.began, a.newest) }

// Delivery is one arrival of a message at a consumer. The zero value, which a damaged body gets, records nothing.
type Delivery struct{ arrival *arrival }

// Consumer begins a subscription on a connection of its own, which only its broker's end can break.
func (l *Ledger) Consumer(name string, q *Queue, broker string) *Consumer {
	return l.Connection(name, broker).Consumer(q)
}

// Consumer begins a subscription. Call it before the request is written.
func (k *Connection) Consumer(q *Queue) *Consumer { return k.consumerSince(q, k.l.config.Now()) }

// SessionConsumer is like Consumer, for a subscription that may have begun with the connection, as in MQTT.
func (k *Connection) SessionConsumer(q *Queue) *Consumer { return k.consumerSince(q, k.opened) }

func (k *Connection) consumerSince(q *Queue, began time.Duration) *Consumer {
	l := k.l
	l.config.Tell("%s consumes from %s at %s", k.client, q.Name, k.broker)
	c := &Consumer{l: l, name: k.client, connection: k, queue: q, began: began, left: forever}
	defer l.lock()()
	k.consumers = append(k.consumers, c)
	l.consumers = append(l.consumers, c)
	return c
}

// Leaves records that the client is about to ask for an orderly close. That gives back the messages which it holds.
func (c *Consumer) Leaves() {
	defer c.l.lock()()
	if c.left == forever {
		c.left = c.l.config.Now()
		c.l.config.Tell("%s leaves %s in order", c.name, c.queue.Name)
	}
}

// Closed records the broker's answer to Leaves. It promises that the consumer's acks are stored.
func (c *Consumer) Closed() {
	if c.close() {
		c.l.config.OnPromise()
	}
}

func (c *Consumer) close() (promises bool) {
	defer c.l.lock()()
	if c.isClosed {
		return false
	}
	c.isClosed = true
	c.l.config.Tell("%s has left %s in order", c.name, c.queue.Name)
	for _, a := range c.arrivals {
		if a.outcome == acked && a.stored == 0 {
			a.stored = c.l.config.Now()
			promises = true
		}
	}
	return promises
}

// earliestBreak returns the earliest time at which the consumer can have ended with its connection, or forever.
func (c *Consumer) earliestBreak() time.Duration {
	if c.isClosed {
		return forever
	}
	return c.connection.earliestEnd(max(c.began, c.newest))
}

// Got records a delivery. Call it in the order in which the deliveries arrive.
func (c *Consumer) Got(body []byte, redelivered bool) Delivery {
	l := c.l
	defer l.lock()()
	m := l.identify(c.name, c.queue, body)
	if m == nil {
		return Delivery{}
	}
	l.config.Tell("%s gets %v from %s at %s, redelivered: %t", c.name, m, c.queue.Name, c.connection.broker, redelivered)
	l.shares.Deliveries++
	c.newest = max(c.newest, m.sent)
	a := &arrival{consumer: c, message: m, flagged: redelivered, at: l.config.Now(), newest: c.newest, copies: m.copies}
	f := m.fateIn(c.queue)
	f.arrivals = append(f.arrivals, a)
	c.arrivals = append(c.arrivals, a)
	return Delivery{a}
}

func (m *Message) fateIn(q *Queue) *fate {
	if m.fates == nil {
		m.fates = map[*Queue]*fate{}
	}
	if m.fates[q] == nil {
		m.fates[q] = new(fate)
	}
	return m.fates[q]
}

// Message returns the delivered message, or nil if its body was damaged.
func (d Delivery) Message() *Message {
	if d.arrival == nil {
		return nil
	}
	return d.arrival.message
}

// Acked records that the consumer is about to write an ack.
func (d Delivery) Acked() { d.settle("acks", acked) }

// Taken records that the consumer has the message, and owes no ack.
func (d Delivery) Taken() { d.settle("takes", taken) }

// Rejected records that the consumer is about to reject the message without requeue.
func (d Delivery) Rejected() { d.settle("rejects", rejected) }

func (d Delivery) settle(verb string, o outcome) {
	d.record(verb, func(f *fate, now time.Duration) {
		f.acked = f.acked || o != rejected
		f.rejected = f.rejected || o == rejected
		a := d.arrival
		k := a.consumer.connection
		k.settlements++
		a.outcome = o
		a.settled = now
		a.place = k.settlements
	})
}

// AckRefused records an error that says that the ack or the rejection may not count. So the consumer may still hold the message.
func (d Delivery) AckRefused() {
	d.record("has a refusal for its ack of", func(*fate, time.Duration) { d.arrival.outcome = held })
}

// AckStored records that a broker has promised to have stored the ack or the rejection, by a commit or a receipt.
func (d Delivery) AckStored() {
	d.record("has the promise for its ack of", func(_ *fate, now time.Duration) { d.arrival.stored = now })
	if d.arrival != nil {
		d.arrival.consumer.l.config.OnPromise()
	}
}

// Requeued records that the consumer is about to give the message back.
func (d Delivery) Requeued() {
	d.record("requeues", func(_ *fate, now time.Duration) { d.arrival.requeued = now })
}

func (d Delivery) record(verb string, change func(f *fate, now time.Duration)) {
	if d.arrival == nil {
		return
	}
	c, m := d.arrival.consumer, d.arrival.message
	c.l.config.Tell("%s %s %v from %s", c.name, verb, m, c.queue.Name)
	defer c.l.lock()()
	change(m.fateIn(c.queue), c.l.config.Now())
}
