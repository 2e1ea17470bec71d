package ledger

import "time"

// fate is what has happened to a message in one queue.
type fate struct {
	arrivals        []*arrival // in their order
	offsets         int        // at which a stream has the message
	acked, rejected bool
}

// Consumer is one subscription to a queue, on one connection.
type Consumer struct {
	l            *Ledger
	name, broker string
	queue        *Queue
	began        time.Duration
	// newest is the latest time at which one of its messages was sent. So the broker still served it then.
	newest   time.Duration
	arrivals []*arrival
}

// arrival is one delivery. A client may read slowly, so the ledger knows only bounds for the time at which the
// queue made it: after notBefore, and before at.
type arrival struct {
	consumer *Consumer
	message  *Message
	flagged  bool
	at       time.Duration
	newest   time.Duration // the consumer's, with this message
	copies   int           // the message's, at that time

	requeued time.Duration // when the consumer gave the message back, or 0
	stored   time.Duration // when a broker promised that the ack or the rejection is stored, or 0
}

func (a *arrival) notBefore() time.Duration { return max(a.consumer.began, a.newest) }

// Delivery is one arrival of a message at a consumer. The zero value, which a damaged body gets, records nothing.
type Delivery struct{ arrival *arrival }

// Consumer begins a subscription through the named broker. Call it before the request is written.
func (l *Ledger) Consumer(name string, q *Queue, broker string) *Consumer {
	return l.ConsumerSince(name, q, broker, l.config.Now())
}

// ConsumerSince is like Consumer, for a subscription whose request was written at an earlier time.
func (l *Ledger) ConsumerSince(name string, q *Queue, broker string, began time.Duration) *Consumer {
	l.config.Tell("%s consumes from %s at %s", name, q.Name, broker)
	c := &Consumer{l: l, name: name, broker: broker, queue: q, began: began}
	defer l.lock()()
	l.consumers = append(l.consumers, c)
	return c
}

// Got records a delivery. Call it in the order in which the deliveries arrive.
func (c *Consumer) Got(body []byte, redelivered bool) Delivery {
	l := c.l
	defer l.lock()()
	m := l.identify(c.name, c.queue, body)
	if m == nil {
		return Delivery{}
	}
	l.config.Tell("%s gets %v from %s at %s, redelivered: %t", c.name, m, c.queue.Name, c.broker, redelivered)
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

// Acked records that the consumer is about to write an ack, or has taken the message without acks.
// The message may still come again, because the ack may be lost.
func (d Delivery) Acked() { d.record("acks", func(f *fate, _ time.Duration) { f.acked = true }) }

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

// Rejected records that the consumer is about to reject the message without requeue.
func (d Delivery) Rejected() {
	d.record("rejects", func(f *fate, _ time.Duration) { f.rejected = true })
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
