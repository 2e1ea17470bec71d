package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// JetStream is the Driver for NATS servers. It uses nats.go in the usual way, with asynchronous
// publishes and pull consumers. It ignores ack quorums, and queue types but "stream".
//
// A queue becomes a stream with work queue retention and one shared durable consumer, so an acked
// message is removed. An exchange becomes a stream with one durable consumer per queue. That stream
// keeps a message until all its consumers have acked it. The queue type "stream" keeps all messages, and
// each of its readers has an ordered consumer, which needs no acks.
type JetStream struct {
	// Replicas is the number of replicas of each stream and consumer: 1 or 3.
	Replicas int
	// ResendAfter is how long a publish or a delivery waits for its ack before it is sent again, which
	// may double the message. Zero means 2 s for a publish and 10 s for a delivery.
	ResendAfter time.Duration
}

const (
	// jetStreamTimeout is the timeout of each call. It also bounds the wait for a new cluster to
	// accept streams.
	jetStreamTimeout = 20 * time.Second
	// jetStreamAnswerWait is how long a request waits for its answer before it is sent again. A cluster
	// doesn't answer for a stream or a consumer that has no leader yet.
	jetStreamAnswerWait = 5 * time.Second
	// jetStreamAckWait is how long a publish waits for its ack before it is sent
	// again. By default nats.go waits forever.
	jetStreamAckWait = 2 * time.Second
	// jetStreamRedeliver is how long a message may stay unacked before it is redelivered, which happens
	// mainly after a leader dies. It must be shorter than the time for which a run waits for missing
	// messages. JetStream's default is 30 s.
	jetStreamRedeliver = 10 * time.Second
	// jetStreamPending is nats.go's limit on unconfirmed messages. It is set too high to be reached,
	// because the load generator enforces its own limit, the confirm window.
	jetStreamPending = 1 << 17
)

// natsConn is a connection that reports its failure.
type natsConn struct {
	conn    *nats.Conn
	js      jetstream.JetStream
	ackWait time.Duration
	failed  chan error // capacity 1
	closing atomic.Bool
	closed  chan struct{}
}

func (j JetStream) dial(url string) (*natsConn, error) {
	c := &natsConn{ackWait: cmp.Or(j.ResendAfter, jetStreamAckWait), failed: make(chan error, 1), closed: make(chan struct{})}
	var err error
	c.conn, err = nats.Connect(url, nats.NoReconnect(), nats.ClosedHandler(func(conn *nats.Conn) {
		if !c.closing.Load() {
			c.failed <- fmt.Errorf("driver: connection lost: %w", errors.Join(conn.LastError(), nats.ErrConnectionClosed))
		}
		close(c.closed)
	}))
	if err != nil {
		return nil, fmt.Errorf("driver: connect: %w", err)
	}
	c.js, err = jetstream.New(c.conn,
		jetstream.WithPublishAsyncMaxPending(jetStreamPending), jetstream.WithPublishAsyncTimeout(c.ackWait),
		jetstream.WithDefaultTimeout(jetStreamTimeout))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: jetstream: %w", err), c.Close())
	}
	return c, nil
}

// Failed implements Publisher and Consumer.
func (c *natsConn) Failed() <-chan error { return c.failed }

// Close sends what is buffered and closes the connection.
func (c *natsConn) Close() error {
	if c.closing.Swap(true) {
		return nil
	}
	// If the server is gone, the flush fails. The method Failed has already reported that loss.
	_ = c.conn.FlushTimeout(time.Second)
	c.conn.Close()
	<-c.closed
	return nil
}

type jetStreamAdmin struct {
	*natsConn
	replicas  int
	redeliver time.Duration
}

// OpenAdmin implements Driver.
func (j JetStream) OpenAdmin(url string) (Admin, error) {
	c, err := j.dial(url)
	if err != nil {
		return nil, err
	}
	return &jetStreamAdmin{natsConn: c, replicas: max(j.Replicas, 1), redeliver: cmp.Or(j.ResendAfter, jetStreamRedeliver)}, nil
}

// streams maps the topology to streams: it returns the durable consumers by stream name.
func (t Topology) streams() map[string][]string {
	if t.Exchange != "" {
		return map[string][]string{t.Exchange: t.Queues}
	}
	streams := make(map[string][]string, len(t.Queues))
	for _, queue := range t.Queues {
		streams[queue] = []string{queue}
	}
	return streams
}

// Declare creates the streams and their consumers. It retries, because a cluster that has just
// started may refuse at first.
func (a *jetStreamAdmin) Declare(t Topology) error {
	ctx, cancel := context.WithTimeout(context.Background(), jetStreamTimeout+time.Duration(len(t.Queues))*time.Second)
	defer cancel()
	for stream, consumers := range t.streams() {
		config := jetstream.StreamConfig{
			Name: stream, Subjects: []string{stream}, Replicas: a.replicas,
			Storage: jetstream.FileStorage, Retention: jetstream.WorkQueuePolicy,
		}
		if t.Exchange != "" {
			config.Retention = jetstream.InterestPolicy
		}
		if t.QueueType == "stream" {
			config.Retention, consumers = jetstream.LimitsPolicy, nil
		}
		err := retried(ctx, jetStreamAnswerWait, func(ctx context.Context) error {
			_, err := a.js.CreateOrUpdateStream(ctx, config)
			return err
		})
		if err != nil {
			return fmt.Errorf("driver: declare stream %s: %w", stream, err)
		}
		for _, name := range consumers {
			err := retried(ctx, jetStreamAnswerWait, func(ctx context.Context) error {
				_, err := a.js.CreateOrUpdateConsumer(ctx, stream, jetstream.ConsumerConfig{
					Durable: name, AckPolicy: jetstream.AckExplicitPolicy, AckWait: a.redeliver, MaxAckPending: max(t.MaxUnacked, 1),
				})
				return err
			})
			if err != nil {
				return fmt.Errorf("driver: declare consumer %s: %w", name, err)
			}
		}
	}
	return nil
}

// retried runs the callback until it succeeds or ctx ends, and returns the last error. Each attempt's
// context ends after the given time.
func retried(ctx context.Context, each time.Duration, do func(context.Context) error) error {
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	for {
		attempt, cancel := context.WithTimeout(ctx, each)
		err := do(attempt)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return err
		}
	}
}

// Delete removes the streams, and their consumers with them.
func (a *jetStreamAdmin) Delete(t Topology) error {
	ctx, cancel := context.WithTimeout(context.Background(), jetStreamTimeout+time.Duration(len(t.Queues))*time.Second)
	defer cancel()
	for stream := range t.streams() {
		if err := a.js.DeleteStream(ctx, stream); err != nil {
			return fmt.Errorf("driver: delete stream %s: %w", stream, err)
		}
	}
	return nil
}

type jetStreamPublisher struct {
	*natsConn
	subject string
	// pending holds the unconfirmed publishes, in order.
	pending  chan jetstream.PubAckFuture
	confirms sync.WaitGroup
	stop     chan struct{}
	once     sync.Once
}

// OpenPublisher implements Driver.
func (j JetStream) OpenPublisher(url string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	c, err := j.dial(url)
	if err != nil {
		return nil, err
	}
	if err := c.awaitStream(to.stream()); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	p := &jetStreamPublisher{
		natsConn: c, subject: to.stream(),
		pending: make(chan jetstream.PubAckFuture, jetStreamPending), stop: make(chan struct{}),
	}
	p.confirms.Go(func() {
		for tag := uint64(1); ; tag++ {
			ack, ok := p.outcome()
			if !ok {
				return
			}
			confirmed(tag, false, ack)
		}
	})
	return p, nil
}

// notExpected is JetStream's error code for a publish whose expected stream does not match.
const notExpected = 10060

// awaitStream waits until publishes on this connection reach the stream. The wait is needed because
// the other servers learn of a new stream later than the server that created it. awaitStream probes
// with a message whose header deliberately names a different stream, so the server refuses the
// message and never stores it.
func (c *natsConn) awaitStream(stream string) error {
	ctx, cancel := context.WithTimeout(context.Background(), jetStreamTimeout)
	defer cancel()
	err := retried(ctx, jetStreamAnswerWait, func(ctx context.Context) error {
		_, err := c.js.Publish(ctx, stream, nil, jetstream.WithExpectStream(stream+"-other"))
		if refused, is := errors.AsType[*jetstream.APIError](err); is && refused.ErrorCode == notExpected {
			return nil
		}
		if err == nil {
			return errors.New("the stream accepted a probe message that it should have refused")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("driver: stream %s: %w", stream, err)
	}
	return nil
}

// stream returns the name of a route's stream, which is also the stream's only subject.
func (r Route) stream() string { return cmp.Or(r.Exchange, r.Queue) }

// outcome waits for the result of the oldest publish. ok is false after Close.
func (p *jetStreamPublisher) outcome() (ack, ok bool) {
	select {
	case future := <-p.pending:
		select {
		case <-future.Ok():
			return true, true
		case <-future.Err():
			return p.republish(future.Msg()), true
		case <-p.stop:
		}
	case <-p.stop:
	}
	return false, false
}

// republish resends an unacked message, as a NATS client must when a leader dies. The message may
// then arrive twice or out of order. republish reports whether the message was acked.
func (p *jetStreamPublisher) republish(m *nats.Msg) bool {
	ctx, cancel := context.WithTimeout(context.Background(), jetStreamTimeout)
	defer cancel()
	return retried(ctx, p.ackWait, func(ctx context.Context) error {
		_, err := p.js.Publish(ctx, m.Subject, m.Data)
		return err
	}) == nil
}

// Publish sends a copy of the body, because nats.go may send a message a second time.
func (p *jetStreamPublisher) Publish(_ bool, body []byte) error {
	future, err := p.js.PublishMsgAsync(&nats.Msg{Subject: p.subject, Data: slices.Clone(body)})
	if err != nil {
		return err
	}
	p.pending <- future
	return nil
}

// Flush does nothing: nats.go has a goroutine that flushes.
func (p *jetStreamPublisher) Flush() error { return nil }

// Close closes the connection and stops reporting confirms.
func (p *jetStreamPublisher) Close() error {
	p.once.Do(func() { close(p.stop) })
	p.confirms.Wait()
	p.js.CleanupPublisher()
	return p.natsConn.Close()
}

type jetStreamConsumer struct {
	*natsConn
	consuming jetstream.ConsumeContext
	// mu.held lists the unacked messages, oldest first. mu.tag is the newest message's tag.
	mu struct {
		sync.Mutex
		held []jetstream.Msg
		tag  uint64
	}
}

// OpenConsumer implements Driver.
func (j JetStream) OpenConsumer(url string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error) {
	c, err := j.dial(url)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), jetStreamTimeout)
	defer cancel()
	if from.Start != nil {
		return c.read(ctx, from.Queue, prefetch, deliver)
	}
	var durable jetstream.Consumer
	err = retried(ctx, jetStreamAnswerWait, func(ctx context.Context) (err error) {
		durable, err = c.js.Consumer(ctx, from.stream(), from.Queue)
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: consume: %w", err), c.Close())
	}
	consumer := &jetStreamConsumer{natsConn: c}
	// Ignore consume errors (a missed heartbeat, a change of leader): nats.go recovers from them. If
	// it can't, verification reports missing messages.
	consumer.consuming, err = durable.Consume(func(m jetstream.Msg) { deliver(consumer.take(m)) },
		jetstream.PullMaxMessages(prefetch), jetstream.ConsumeErrHandler(func(jetstream.ConsumeContext, error) {}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: consume: %w", err), c.Close())
	}
	return consumer, nil
}

// jetStreamReader is an ordered consumer.
type jetStreamReader struct{ jetStreamConsumer }

func (c *natsConn) read(ctx context.Context, stream string, prefetch int, deliver func(Delivery)) (Consumer, error) {
	r := &jetStreamReader{jetStreamConsumer{natsConn: c}}
	var ordered jetstream.Consumer
	err := retried(ctx, jetStreamAnswerWait, func(ctx context.Context) (err error) { // This server may not know the stream yet.
		ordered, err = c.js.OrderedConsumer(ctx, stream, jetstream.OrderedConsumerConfig{})
		return err
	})
	if err == nil {
		var tag uint64
		r.consuming, err = ordered.Consume(func(m jetstream.Msg) {
			tag++
			deliver(Delivery{Tag: tag, Body: m.Data()})
		}, jetstream.PullMaxMessages(prefetch))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: consume: %w", err), c.Close())
	}
	return r, nil
}

// Ack does nothing.
func (*jetStreamReader) Ack(uint64, bool) error { return nil }

func (c *jetStreamConsumer) take(m jetstream.Msg) Delivery {
	metadata, err := m.Metadata()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.tag++
	c.mu.held = append(c.mu.held, m)
	return Delivery{Tag: c.mu.tag, Redelivered: err == nil && metadata.NumDelivered > 1, Body: m.Data()}
}

// Ack acks each message separately, because a work queue's consumer can't ack several at once.
func (c *jetStreamConsumer) Ack(tag uint64, multiple bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := c.mu.tag + 1 - uint64(len(c.mu.held))
	if tag < oldest || tag > c.mu.tag {
		return fmt.Errorf("driver: ack of tag %d, but the unacked tags are %d to %d", tag, oldest, c.mu.tag)
	}
	at := int(tag - oldest)
	if at > 0 && !multiple {
		return fmt.Errorf("driver: ack of tag %d before tag %d: acks must be in order", tag, oldest)
	}
	for _, m := range c.mu.held[:at+1] {
		if err := m.Ack(); err != nil {
			return fmt.Errorf("driver: ack: %w", err)
		}
	}
	c.mu.held = append(c.mu.held[:0], c.mu.held[at+1:]...)
	return nil
}

// Close stops pulling, sends the acks and closes the connection.
func (c *jetStreamConsumer) Close() error {
	c.consuming.Stop()
	<-c.consuming.Closed()
	return c.natsConn.Close()
}
