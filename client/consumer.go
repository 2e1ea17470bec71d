package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// idleTime is how long a consumer with UntilEmpty set waits for a delivery before it asks the
	// broker whether the queue is empty.
	idleTime = 50 * time.Millisecond
	// refusedFor is how long a consumer retries when the broker refuses to resubscribe it. The broker
	// may not have noticed yet that the client's previous connection is gone.
	refusedFor = 30 * time.Second
	// defaultPrefetch is the least prefetch of a consumer that sets none.
	defaultPrefetch = 64
)

// ConsumerConfig says how a consumer receives and settles deliveries. A field that is zero gets its
// default.
type ConsumerConfig struct {
	// Name is the prefix of the consumer tag, which brokers display. Default: "c".
	Name string
	// Concurrency is how many deliveries Consume handles at once. Default 1, which preserves the
	// queue's order.
	Concurrency int
	// Prefetch is how many unsettled deliveries the consumer may hold. Default: twice the
	// concurrency, at least 64. A negative value means no limit.
	Prefetch int
	// RetryPauses is the way to retry. It lists the pause before each retry, such as 1 s, 10 s and 1 min; each is at
	// most 47 days. The message waits in the broker, so the consumer handles other messages meanwhile, and the order
	// is lost. If the last retry fails too, the message is dead-lettered with the headers ErrorHeader and
	// AttemptsHeader. If no queue would get the dead letter, the message is set aside (see Handler).
	//
	// A retry is a copy of the message, without its TTL, UserID and x-death history. The consumer declares
	// the exchange mirrormq.retry.QUEUE for the copies. All consumers of the queue should set RetryPauses.
	RetryPauses []time.Duration
	// Retry takes the place of RetryPauses if later messages must wait for a failed one.
	Retry Retry
	// OnFailure changes what follows the last attempt. Default: see Handler.
	OnFailure OnFailure
	// Drain is how long running handlers may continue after the consumer stops. After that time, their
	// contexts are cancelled, and their errors count as no attempt. Default 30 s.
	Drain time.Duration
	// Exclusive makes this consumer the queue's only consumer.
	Exclusive bool
	// Priority ranks the consumer: the broker serves higher priorities first.
	Priority int
	// Timeout is how long the consumer may hold a delivery, including the time that the delivery waits
	// for a handler. After that, the broker requeues the consumer's messages, and the consumer subscribes
	// again. Default: the queue's ConsumerTimeout.
	Timeout time.Duration
	// UntilEmpty stops the consumer once the queue is empty and all received deliveries have been
	// passed to the handler, or to the caller's loop over the deliveries.
	UntilEmpty bool
	// NoAck makes the broker remove messages as it sends them. This is fast, but any failure loses
	// messages, and so does leaving a loop over Deliveries. Settling a delivery then does nothing. When the
	// consumer's context ends, the messages that it has received are still passed on, for up to Drain.
	NoAck bool
	// Identities asks the broker for Delivery.Identity. A standalone broker then delivers a message only after
	// its fsync.
	Identities bool
	// MayQuit says that the consumer often ends while messages are left. RabbitMQ, and MirrorMQ before 0.8.0, count each
	// prefetched message that returns as an attempt. So with them the consumer holds only one delivery at a time.
	MayQuit bool
	// Flush is for a loop over Deliveries that settles in batches. It is called on the loop's goroutine before the
	// sequence ends and before each new subscription, and should settle the open batch. An error ends the sequence, and
	// each later call must return it again.
	Flush func() error
	// Arguments holds additional consumer arguments for the broker.
	Arguments Headers
}

// OnFailure says how to settle a delivery whose handler has failed.
type OnFailure int

const (
	// ThenRequeue requeues the message at its original position, however often it fails. It has no effect with
	// RetryPauses. See Delivery.Fail.
	ThenRequeue OnFailure = iota + 1
	// ThenDeadLetter rejects the message. It is dead-lettered with the headers ErrorHeader and
	// AttemptsHeader, or dropped if the queue has no dead-letter exchange.
	ThenDeadLetter
)

// Retry controls how a handler is retried after an error. The same goroutine runs all attempts and
// handles nothing else meanwhile, so a concurrency of 1 preserves the order.
type Retry struct {
	// Attempts is the maximum number of handler calls per delivery. Default 3.
	Attempts int
	// Min and Max bound the pause between attempts. The pause doubles each time, with jitter.
	// Default 100 ms and 10 s.
	Min, Max time.Duration
}

func (c ConsumerConfig) withDefaults() ConsumerConfig {
	setDefault(&c.Name, "c")
	c.Arguments = encodable(c.Arguments)
	setDefault(&c.Concurrency, 1)
	setDefault(&c.Prefetch, max(defaultPrefetch, 2*c.Concurrency))
	if len(c.RetryPauses) > 0 {
		c.RetryPauses = slices.Clone(c.RetryPauses)
		setDefault(&c.Retry.Attempts, 1)
	}
	setDefault(&c.Retry.Attempts, 3)
	setDefault(&c.Retry.Min, 100*time.Millisecond)
	setDefault(&c.Retry.Max, max(10*time.Second, c.Retry.Min))
	setDefault(&c.Drain, 30*time.Second)
	return c
}

func (c ConsumerConfig) validate() error {
	var errs []error
	if len(c.Name) > maxProducerName {
		errs = append(errs, fmt.Errorf("client: the consumer's name has %d bytes: at most %d are allowed", len(c.Name), maxProducerName))
	}
	if c.Concurrency < 1 {
		errs = append(errs, fmt.Errorf("client: Concurrency %d: must be at least 1", c.Concurrency))
	}
	if c.Prefetch > math.MaxUint16 {
		errs = append(errs, fmt.Errorf("client: Prefetch %d: must be at most %d", c.Prefetch, math.MaxUint16))
	}
	if c.Retry.Attempts < 1 || c.Retry.Min < 0 || c.Retry.Max < c.Retry.Min {
		errs = append(errs, fmt.Errorf("client: Retry %+v: Attempts must be at least 1, and Min must be from 0 to Max", c.Retry))
	}
	if slices.ContainsFunc(c.RetryPauses, func(pause time.Duration) bool { return pause < time.Millisecond || pause > maxDelay }) {
		errs = append(errs, fmt.Errorf("client: RetryPauses %v: each pause must be from 1ms to %v", c.RetryPauses, maxDelay))
	}
	if len(c.RetryPauses) > 0 && (c.Retry.Attempts > 1 || c.NoAck) {
		errs = append(errs, errors.New("client: RetryPauses can't be combined with Retry.Attempts or NoAck"))
	}
	if c.Drain < 0 {
		errs = append(errs, fmt.Errorf("client: Drain %v: must not be negative", c.Drain))
	}
	if c.Timeout < 0 {
		errs = append(errs, fmt.Errorf("client: Timeout %v: must not be negative", c.Timeout))
	}
	return errors.Join(errs...)
}

// consumer receives a queue's deliveries across reconnects. It runs on the caller's goroutine.
type consumer struct {
	client *Client
	config ConsumerConfig
	queue  string
	tag    string
	logger *slog.Logger
	// The newest subscription, or nil if the consumer has not subscribed yet.
	current *subscription
	// workers runs the handlers, if the consumer has any.
	workers sync.WaitGroup
	// The next two fields are nil without RetryPauses. held receives the deliveries of retrier.hold.
	retrier *retrier
	held    chan *Delivery
	// unusable counts the messages that no retry can help, for the log.
	unusable repeats
	patience patience
	// reader is nil unless the consumer serves Client.Read.
	reader *reader
}

func (c *Client) newConsumer(queue string, config ConsumerConfig) (*consumer, error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	if queue == "" {
		return nil, invalid("a consumer needs a queue's name")
	}
	if err := errors.Join(checkShort(shortString{"the queue's name", queue}), checkTable("the consumer's arguments", config.Arguments)); err != nil {
		return nil, err
	}
	return &consumer{
		client: c, config: config, queue: queue, tag: config.Name + "-" + rand.Text(),
		logger: c.config.Logger.With("queue", queue),
	}, nil
}

func (k *consumer) arguments() amqp091.Table {
	table := arguments{}
	table.add("x-priority", int64(k.config.Priority), k.config.Priority != 0)
	table.addTime("x-consumer-timeout", k.config.Timeout)
	table.add(identityKey, true, k.config.Identities)
	maps.Copy(table, k.config.Arguments)
	if k.reader != nil {
		k.reader.addTo(table, k.current != nil)
	}
	return amqp091.Table(table)
}

// enter registers a consumer, so that Close waits for it. The returned context ends when the client
// closes.
func (c *Client) enter(ctx context.Context) (_ context.Context, leave func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, nil, ErrClosed
	}
	c.users.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.running, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
		c.users.Done()
	}, nil
}

// whyEnded returns ErrClosed if a consumer's context ended because the client was closed. It
// returns nil if the application ended the context.
func whyEnded(ctx context.Context) error {
	if cause := causeOf(ctx); errors.Is(cause, ErrClosed) {
		return ErrClosed
	}
	return nil
}

// Deliveries yields a queue's deliveries, across reconnects, until ctx ends or the caller's loop exits.
// Settle each delivery before the loop exits. The unsettled ones then return to the queue, which counts
// as no attempt, so call Fail for a message that has failed. If the loop's body panics, all unsettled
// deliveries that it has received count as failed.
//
//	for d, err := range c.Deliveries(ctx, "orders", client.ConsumerConfig{}) {
//		if err != nil {
//			return err
//		}
//		…
//		err = d.Ack()
//	}
//
// An error always ends the sequence. It means that the queue is gone, the broker refuses the
// consumer, or the client is closed. Concurrency, Retry, OnFailure and RetryPauses have no effect here.
func (c *Client) Deliveries(ctx context.Context, queue string, config ConsumerConfig) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		k, err := c.newConsumer(queue, config)
		if err != nil {
			yield(nil, err)
			return
		}
		ctx, leave, err := c.enter(ctx)
		if err != nil {
			yield(nil, err)
			return
		}
		defer leave()
		more, panicked := true, true
		defer func() {
			if panicked && k.current != nil && !k.config.NoAck {
				k.current.failAtClose(k.current.lastTag)
			}
			k.close()
		}()
		err = k.each(ctx, func(d *Delivery) bool {
			more = yield(d, nil)
			return more
		})
		panicked = false
		if err != nil && more {
			yield(nil, err)
		}
	}
}

// each calls yield with each delivery. It returns nil when ctx ends, when yield returns false, or
// when the queue is empty and UntilEmpty is set. It returns ErrClosed when the client closes, and
// another error if the queue can't be consumed. Deliveries can be settled until k.close is called.
func (k *consumer) each(ctx context.Context, yield func(*Delivery) bool) error {
	for {
		s, err := k.attach(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return whyEnded(ctx)
			}
			return err
		}
		if k.current != nil {
			k.current.close()
		}
		k.current = s
		ended := k.pump(ctx, s, yield)
		if err := k.flush(); err != nil {
			return err
		}
		if ended {
			return whyEnded(ctx)
		}
		why := s.why()
		if k.reader != nil && isDamage(why, k.queue) {
			return why
		}
		k.logger.Debug("subscription ended", "reason", why)
	}
}

// close ends the current subscription, which releases its unsettled deliveries.
func (k *consumer) close() {
	if k.current != nil {
		k.current.close()
	}
}

// pump yields the deliveries of one subscription. It returns true if the consumer has finished, and
// false if only the subscription has ended.
func (k *consumer) pump(ctx context.Context, s *subscription, yield func(*Delivery) bool) (ended bool) {
	var idle <-chan time.Time
	if k.config.UntilEmpty {
		ticker := time.NewTicker(idleTime)
		defer ticker.Stop()
		idle = ticker.C
	}
	quiet := true
	for {
		select {
		case <-ctx.Done():
			k.finish(ctx, s, yield)
			return true
		case <-s.clogged:
			k.renew(ctx, s)
		case d, ok := <-s.deliveries:
			if !ok || k.takenBack(ctx, s) {
				return false
			}
			quiet = false
			if !yield(s.delivery(&d)) {
				k.stop(s)
				return true
			}
		case d := <-k.held:
			if !yield(d) {
				k.stop(s)
				return true
			}
		case <-idle:
			if !quiet {
				quiet = true
				continue
			}
			if empty, err := s.empty(ctx); err != nil || !empty {
				continue // An error closes the AMQP channel, and therefore also the Go channel s.deliveries.
			}
			k.finish(ctx, s, yield)
			return true
		}
	}
}

// finish cancels a subscription, and yields the deliveries that are still on their way, until ctx ends. With NoAck
// they are the only copies of their messages, so finish goes on for ConsumerConfig.Drain.
func (k *consumer) finish(ctx context.Context, s *subscription, yield func(*Delivery) bool) {
	if s.noAck {
		var cancel context.CancelFunc
		ctx, cancel = outlast(ctx, k.config.Drain)
		defer cancel()
	}
	k.stop(s)
	for ctx.Err() == nil {
		select {
		case d, ok := <-s.deliveries:
			if !ok || !yield(s.delivery(&d)) {
				return
			}
		case <-ctx.Done():
		}
	}
}

// why returns the error that closed the channel, or nil if the broker cancelled the consumer.
func (s *subscription) why() error {
	select {
	case err := <-s.closed:
		if err != nil {
			return err
		}
	default:
	}
	return nil
}

// attach subscribes on the current connection, with retries.
func (k *consumer) attach(ctx context.Context) (*subscription, error) {
	pauses := backoff{least: k.client.config.MinBackoff, most: k.client.config.MaxBackoff}
	var refused time.Time
	for {
		conn, err := k.client.consuming.session(ctx)
		if err == nil {
			err = k.reader.checkBroker(conn)
		}
		if err != nil {
			return nil, err
		}
		s, err := k.subscribe(ctx, conn)
		if err == nil {
			return s, nil
		}
		if isRefusal(err) {
			if refused.IsZero() {
				refused = time.Now()
			}
			mine := k.client.declared.of(k.queue)
			if k.current == nil || time.Since(refused) > refusedFor || (replyCode(err) == amqp091.NotFound && len(mine) == 0) {
				return nil, err
			}
			if KindOf(err) == KindNoQueue {
				if !k.client.declared.queue(k.queue).mayBeLost() { // Somebody has deleted it, and a reconnect must not undo that.
					k.client.declared.forget(Queue{Name: k.queue})
					return nil, err
				}
				k.loudLogger().Warn("the queue was lost or deleted: declaring it again, without its messages")
			}
			// Redeclare the queue, because the broker may have deleted it when the old connection ended.
			if err := restore(ctx, conn, mine, k.client.config.DialTimeout, k.logger); err != nil {
				k.logger.Debug("could not redeclare the queue", "reason", err)
			}
		}
		if ctx.Err() != nil {
			return nil, causeOf(ctx)
		}
		pause := pauses.pause()
		k.logger.Debug("could not subscribe: retrying", "pause", pause, "reason", err)
		if err := conn.pause(ctx, pause); err != nil {
			return nil, err
		}
	}
}
