package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A transaction acks a delivery by its receipt, on a channel of its own. So a refused result doesn't close the consumer's
// channel, an alarm doesn't block the consuming connection, and many handlers can commit at once.
const (
	receiptsCapability = "mirrormq_receipts"
	receiptRequest     = "amq.mirrormq.receipt"
	ackRequest         = "amq.mirrormq.ack"
	ackedRequest       = "amq.mirrormq.acked"
)

// maxCommitters bounds the transactions that a connection runs at once, and so its channels for them.
const maxCommitters = 64

// AckAndWait is like Ack, but returns nil only once a majority of the queue's replicas has stored the ack. The message
// then stays removed, whatever fails. That costs two round trips and an fsync. It returns the same errors as
// Producer.PublishAndAck.
//
// With RabbitMQ, MirrorMQ before 0.8.0, a stream or a queue in memory, it waits only until the ack is sent.
func (d *Delivery) AckAndWait(ctx context.Context) error {
	if err := d.checkUnsettled(); err != nil {
		return err
	}
	receipt, err := d.receipt(ctx)
	if err != nil {
		return err
	}
	s := d.subscription
	if receipt != "" {
		return d.commit(ctx, s.session, receipt, nil) // It publishes nothing, so no alarm blocks the connection.
	}
	if err := d.Ack(); err != nil || s.noAck {
		return err
	}
	s.awaitSent()
	if s.channel.IsClosed() {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, errLost)
	}
	return nil
}

// PublishAndAck publishes a delivery's results and acks the delivery, in one transaction of the broker. It returns nil
// once a majority has stored both. The ack is never stored without the results.
//
// A leader's failure only delays the call. But the results can be stored twice if the client loses its connection or its
// broker during the call, or if the broker takes the message back. To rule that out, give each result a
// DeduplicationKey that depends only on the delivery, and its queue a Deduplication.
//
// PublishAndAck waits until ctx ends, and at most for the producer's Timeout. It repeats nothing, and returns:
//   - ErrStale if the broker has taken the message back. Nothing is published.
//   - ErrUnconfirmed if the outcome is unknown. The message comes again unless its ack is stored.
//   - Any other error of Publish. The delivery is then still unsettled, so a Handler can return that error. Nothing is
//     published, except after a *BrokerError for a full or deleted queue, which may leave the other results stored.
//
// With RabbitMQ, MirrorMQ before 0.8.0, a stream or a queue in memory, it calls PublishBatch and then Ack instead. A
// failure between those two leaves the results stored, and the message comes again. After a *BatchError, the other
// results are stored.
func (p *Producer) PublishAndAck(ctx context.Context, d *Delivery, results ...Message) error {
	if err := d.checkUnsettled(); err != nil {
		return err
	}
	if p.config.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, p.config.Timeout, ErrTimeout)
		defer cancel()
	}
	if len(results) == 0 {
		return d.AckAndWait(ctx)
	}
	s, err := p.awaitUnblocked(ctx)
	if err != nil {
		return err
	}
	receipt, err := d.receipt(ctx)
	if err != nil {
		return err
	}
	if receipt != "" && s.has(receiptsCapability) {
		return p.commit(ctx, s, d, receipt, slices.Clone(results))
	}
	if err := p.PublishBatch(ctx, results); err != nil {
		return err
	}
	if d.Ack() != nil {
		return fmt.Errorf("%w: the results are stored, but the ack is not: %w", ErrUnconfirmed, errLost)
	}
	return nil
}

// awaitUnblocked waits for a publishing connection whose broker takes messages.
func (p *Producer) awaitUnblocked(ctx context.Context) (*session, error) {
	for {
		select {
		case <-p.stopping:
			return nil, ErrClosed
		default:
		}
		s, err := p.link.session(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		select {
		case <-s.free():
			return s, nil
		case <-s.done:
		case <-p.stopping:
		case <-ctx.Done():
			return nil, p.notSent(causeOf(ctx))
		}
	}
}

// commit prepares the results in place, as Producer.accept does, and commits them with the ack.
func (p *Producer) commit(ctx context.Context, s *session, d *Delivery, receipt string, results []Message) (err error) {
	for i := range results {
		m := &results[i]
		if err := m.validate(); err != nil {
			return err
		}
		m.addOptionHeaders()
		if p.observer != nil {
			if observed := p.observer.Publish(ctx, m); observed != nil {
				defer func() { observed(err) }()
			}
		}
		if err := cmp.Or(checkTable("headers", m.Headers), p.delay(ctx, m), m.fits(s.conn.Config.FrameSize)); err != nil {
			return err
		}
	}
	return d.commit(ctx, s, receipt, results)
}

// receipt returns the name under which a transaction can ack the delivery, or "" if the broker has none. If the broker
// has taken the message back, receipt settles the delivery and returns ErrStale.
func (d *Delivery) receipt(ctx context.Context) (string, error) {
	s := d.subscription
	if s.noAck {
		return "", nil
	}
	receipt, isHeld := "", !s.channel.IsClosed()
	if isHeld && s.session.has(receiptsCapability) {
		answer, err := s.declarePassive(ctx, receiptRequest, Headers{"delivery-tag": int64(d.tag)})
		if ctx.Err() != nil {
			return "", fmt.Errorf("%w: %w", ErrNotSent, causeOf(ctx))
		}
		receipt, isHeld = answer.Name, err == nil && answer.Messages > 0
	}
	if isHeld {
		return receipt, nil
	}
	if d.settle(alreadySent) == nil { // Otherwise it has counted the delivery.
		s.counts.stale.Add(1)
	}
	return "", ErrStale
}

// commit runs a transaction on a connection. It settles the delivery, unless the ack is certain not to count.
func (d *Delivery) commit(ctx context.Context, s *session, receipt string, results []Message) error {
	tx, err := s.committers.take(ctx, s)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	type outcome struct {
		how     settlement
		refused bool
		err     error
	}
	// If ctx ends, the goroutine settles this copy. An earlier requeue would deliver a message whose commit may succeed.
	abandoned := Delivery{subscription: d.subscription, tag: d.tag}
	done, queue := make(chan outcome), d.subscription.queue
	go func() {
		o := outcome{how: failure}
		o.refused, o.err = tx.commit(queue, receipt, results)
		s.committers.put(tx)
		if o.err == nil {
			o.how = ackedByReceipt
			abandoned.subscription.counts.published.Add(uint64(len(results)))
			abandoned.subscription.counts.confirmed.Add(uint64(len(results)))
		}
		select {
		case done <- o:
		case <-ctx.Done():
			_ = abandoned.settle(o.how) // If this fails, the broker has requeued the message, unless it is removed.
		}
	}()
	select {
	case o := <-done:
		if !o.refused {
			_ = d.settle(o.how) // As above.
		}
		return o.err
	case <-ctx.Done():
		d.settled = true
		return fmt.Errorf("%w: %w", ErrUnconfirmed, causeOf(ctx))
	}
}

// committer is a channel with transactions. One goroutine at a time uses it.
type committer struct {
	*channel
	encoder  *encoder
	sequence int64 // for the default message ids
}

func openCommitter(s *session) (*committer, error) {
	ch, err := s.conn.Channel()
	if err != nil {
		return nil, err
	}
	c := &committer{encoder: newEncoder("tx-"+rand.Text(), false), channel: &channel{
		Channel: ch, session: s,
		closed: ch.NotifyClose(make(chan *amqp091.Error, 1)), returns: ch.NotifyReturn(make(chan amqp091.Return, 1)),
	}}
	if err := ch.Tx(); err != nil {
		_ = ch.Close() // The first error matters more.
		return nil, err
	}
	return c, nil
}

// commit sends a transaction and waits for its result. After an error the channel is closed. "refused" says that the
// ack does not count; any other error wraps ErrUnconfirmed.
func (c *committer) commit(queue, receipt string, results []Message) (refused bool, _ error) {
	if c.send(queue, receipt, results) == nil && c.TxCommit() == nil {
		return false, nil
	}
	why := awaitClosed(c.channel)
	if !isRefusal(why) || c.session.conn.IsClosed() {
		// A *BrokerError would claim that the transaction was refused.
		return false, fmt.Errorf("%w: %s", ErrUnconfirmed, why.Error())
	}
	select {
	case back, ok := <-c.returns:
		if ok {
			return true, newUnroutableError(&back)
		}
	default:
	}
	return true, why
}

func (c *committer) send(queue, receipt string, results []Message) error {
	c.session.pipe.hold()
	defer c.session.pipe.release()
	for i := range results {
		c.sequence++
		if _, err := c.encoder.publish(c.channel, &results[i], c.sequence); err != nil {
			return err
		}
	}
	return tell(c.Channel, ackRequest, Headers{"queue": queue, "receipt": receipt})
}

// committers holds a connection's channels for transactions. It is safe for concurrent use, and the zero value is ready.
type committers struct {
	once  sync.Once
	inUse chan struct{} // a semaphore
	idle  chan *committer
}

// take returns an idle channel or a new one. The caller must give it back with put.
func (cs *committers) take(ctx context.Context, s *session) (*committer, error) {
	cs.once.Do(func() {
		cs.inUse, cs.idle = make(chan struct{}, maxCommitters), make(chan *committer, maxCommitters)
	})
	select {
	case cs.inUse <- struct{}{}:
	case <-ctx.Done():
		return nil, causeOf(ctx)
	}
	select {
	case c := <-cs.idle:
		if !c.IsClosed() {
			return c, nil
		}
	default:
	}
	c, err := within(ctx, func() (*committer, error) { return openCommitter(s) }, func(late *committer) {
		_ = late.Close() // The connection may be gone.
	})
	if err != nil {
		<-cs.inUse
	}
	return c, err
}

func (cs *committers) put(c *committer) {
	if !c.IsClosed() {
		cs.idle <- c
	}
	<-cs.inUse
}
