package peer

import (
	"context"
	"net"
	"slices"
	"sync"
)

// nullFrameMax is the default maximum frame size of both RabbitMQ and MirrorMQ.
const nullFrameMax = 131072

// Null serves AMQP 0-9-1 on the listener until ctx ends. It does the minimum work: it parses a
// publish, routes the message, and sends the confirm. Each queue hands the message to one consumer
// that has credit. Null stores and mirrors nothing, and drops messages for queues without consumers.
// So a run against it measures only the machine, the network stack and the client; no broker is
// faster.
//
// It supports queues and fanout exchanges, which it never deletes, and one channel per connection.
// It accepts any user. A connection that publishes to its own consumer may deadlock.
func Null(ctx context.Context, listener net.Listener) error {
	b := &nullBroker{queues: map[string]*nullQueue{}, exchanges: map[string][]*nullQueue{}}
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	closed := context.AfterFunc(ctx, func() { _ = listener.Close() })
	defer closed()
	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		serving.Go(func() { newNullConn(b, conn).serve(ctx) })
	}
}

type nullBroker struct {
	mu        sync.Mutex
	queues    map[string]*nullQueue
	exchanges map[string][]*nullQueue // the queues bound to each fanout exchange
}

// queue returns the named queue, creating it if needed.
func (b *nullBroker) queue(name string) *nullQueue {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[name]
	if q == nil {
		q = &nullQueue{}
		q.changed.L = &q.mu
		b.queues[name] = q
	}
	return q
}

func (b *nullBroker) bind(exchange string, q *nullQueue) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.exchanges[exchange] = append(b.exchanges[exchange], q)
}

// route returns the queues that a publish goes to.
func (b *nullBroker) route(exchange, key string) []*nullQueue {
	if exchange == "" {
		return []*nullQueue{b.queue(key)}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.exchanges[exchange]
}

// nullQueue is a queue without storage: just a list of consumers.
type nullQueue struct {
	mu        sync.Mutex
	changed   sync.Cond // signals that a consumer was added, was removed, or got credit
	consumers []*nullConsumer
	next      int
}

// nullConsumer is a consumer of a nullQueue. The queue's mutex guards the consumer's counters.
type nullConsumer struct {
	queue           *nullQueue
	conn            *nullConn
	channel         uint16
	tag             string
	prefetch        uint64 // 0 means no limit
	handed, settled uint64
}

func (c *nullConsumer) hasCredit() bool { return c.prefetch == 0 || c.handed-c.settled < c.prefetch }

func (q *nullQueue) attach(c *nullConsumer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.consumers = append(q.consumers, c)
	q.changed.Broadcast()
}

func (q *nullQueue) detach(c *nullConsumer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.consumers = slices.DeleteFunc(q.consumers, func(other *nullConsumer) bool { return other == c })
	q.changed.Broadcast()
}

// settle returns credit to the consumer. Consumers ack in order, so a count of their acks is enough.
func (q *nullQueue) settle(c *nullConsumer, tag uint64, multiple bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	hadNone := !c.hasCredit()
	if multiple {
		c.settled = max(c.settled, tag)
	} else {
		c.settled++
	}
	if hadNone {
		q.changed.Broadcast()
	}
}

// hand delivers a message to the next consumer with credit, and waits if none has credit. If the
// queue has no consumers, the message is dropped.
func (q *nullQueue) hand(exchange, key, properties, body []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.consumers) > 0 {
		for range q.consumers {
			q.next++
			c := q.consumers[q.next%len(q.consumers)]
			if c.hasCredit() {
				c.handed++
				c.conn.deliver(c, exchange, key, properties, body)
				return
			}
		}
		q.changed.Wait()
	}
}
