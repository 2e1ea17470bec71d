package ledger

import "time"

// pauseEcho is how long after its pause or cut a broker may not have heard of its successors.
const pauseEcho = 5 * time.Second

// fate is what has happened to a message in one queue.
type fate struct {
	unflagged       int // deliveries without the redelivered flag; in a stream, offsets
	acked, rejected bool
	settled         time.Duration // when a broker promised that the ack is stored; 0 before
}

// Consumer is one subscription to a queue, on one connection.
type Consumer struct {
	l            *Ledger
	name, broker string
	queue        *Queue
	began        time.Duration
	unflagged    []*Message // in the order of their arrival
}

// Delivery is one arrival of a message at a consumer.
type Delivery struct {
	consumer *Consumer
	message  *Message // nil if the body was damaged
}

// Consumer begins a subscription through the named broker. Call it before the request is written.
func (l *Ledger) Consumer(name string, q *Queue, broker string) *Consumer {
	l.config.Tell("%s consumes from %s at %s", name, q.Name, broker)
	c := &Consumer{l: l, name: name, broker: broker, queue: q, began: l.config.Now()}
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
		return Delivery{consumer: c}
	}
	l.config.Tell("%s gets %v from %s, redelivered: %t", c.name, m, c.queue.Name, redelivered)
	f := m.fateIn(c.queue)
	if c.met(l.paused) || c.queue.MayDouble {
		return Delivery{c, m}
	}
	if f.settled > 0 && f.settled < c.began && m.copies == 1 {
		l.broken(m, "%s got %v from %s, although its ack was stored at %v", c.name, m, c.queue.Name, f.settled)
	}
	if redelivered {
		return Delivery{c, m}
	}
	f.unflagged++
	if f.unflagged > m.copies {
		l.broken(m, "%v came from %s %d times without the redelivered flag, last to %s", m, c.queue.Name, f.unflagged, c.name)
	}
	c.unflagged = append(c.unflagged, m)
	return Delivery{c, m}
}

// met reports whether the consumer's broker had one of the faults, which end at the given times.
func (c *Consumer) met(faults map[string]time.Duration) bool {
	until, had := faults[c.broker]
	return had && c.began < until+pauseEcho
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
func (d Delivery) Message() *Message { return d.message }

// Acked records that the consumer is about to write an ack, or has taken the message without acks.
// The message may still come again, because the ack may be lost.
func (d Delivery) Acked() { d.record("acks", func(f *fate) { f.acked = true }) }

// AckStored records that a broker has promised to have stored the ack, by a commit or a receipt. If that broker
// was absent, the message may have followed its queue to another group, which the ack doesn't reach. Or the
// leader may have taken it back, and then makes no dead letter of it.
func (d Delivery) AckStored() {
	d.record("has the promise for its ack of", func(f *fate) {
		c := d.consumer
		isDeadLetter := f.rejected && c.queue.Dead != nil
		mayMiss := (c.queue.mayMove || isDeadLetter) && c.met(c.l.absent)
		if f.settled == 0 && !mayMiss {
			f.settled = c.l.config.Now()
		}
	})
	if d.message != nil {
		d.consumer.l.config.OnPromise()
	}
}

// Requeued records that the consumer gives the message back. It only adds to the history.
func (d Delivery) Requeued() { d.record("requeues", func(*fate) {}) }

// Rejected records that the consumer is about to reject the message without requeue.
func (d Delivery) Rejected() { d.record("rejects", func(f *fate) { f.rejected = true }) }

func (d Delivery) record(verb string, change func(*fate)) {
	if d.message == nil {
		return
	}
	c := d.consumer
	c.l.config.Tell("%s %s %v from %s", c.name, verb, d.message, c.queue.Name)
	defer c.l.lock()()
	change(d.message.fateIn(c.queue))
}
