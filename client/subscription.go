package client

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// releaseOnCloseProperty is a client property. With it, the close of a channel releases the unsettled messages:
	// they are ready again at once, and their return counts as no attempt. So the SDK must report each failure.
	releaseOnCloseProperty = "mirrormq_release_on_close"
	// releaseCapability is announced by brokers that know the property.
	releaseCapability = "mirrormq_releases"
)

// subscription is a consumer on one AMQP channel over one connection.
type subscription struct {
	*settlements
	session    *session
	channel    *amqp091.Channel
	tag        string
	queue      string
	noAck      bool
	identifies bool // the broker sets the header identityKey
	deliveries <-chan amqp091.Delivery
	closed     chan *amqp091.Error
	revoked    chan string // receives the broker's basic.cancel
	counts     *counters
	lastTag    uint64 // the tag of the newest delivery that the consumer has passed on

	// calling is held during a request that waits for its answer, because amqp091-go can't tell two answers apart.
	calling sync.Mutex

	followers followers
	// aside counts the deliveries that are left unacked. The channel clogged holds a token when they fill the prefetch.
	aside   atomic.Int64
	clogged chan struct{}
}

// subscribe opens a channel and consumes on it.
func (k *consumer) subscribe(ctx context.Context, s *session) (*subscription, error) {
	return within(ctx, func() (*subscription, error) {
		ch, err := s.conn.Channel()
		if err != nil {
			return nil, err
		}
		fresh := &subscription{
			session: s, channel: ch, tag: k.tag, queue: k.queue, noAck: k.config.NoAck,
			closed: ch.NotifyClose(make(chan *amqp091.Error, 1)), revoked: ch.NotifyCancel(make(chan string, 1)),
			counts: &k.client.counts, identifies: k.config.Identities && s.has(identityCapability), clogged: make(chan struct{}, 1),
		}
		err = ch.Qos(k.prefetchAt(s), 0, false)
		if err == nil && k.retrier != nil {
			err = k.retrier.prepare(s, ch)
		}
		if err == nil {
			fresh.deliveries, err = ch.Consume(k.queue, k.tag, k.config.NoAck, k.config.Exclusive, false, false, k.arguments())
		}
		if err != nil {
			_ = ch.Close() // After most errors the channel is already closed.
			return nil, err
		}
		fresh.settlements = newSettlements(ch, cmp.Or(k.prefetchAt(s), defaultPrefetch)-k.config.Concurrency)
		return fresh, nil
	}, (*subscription).close)
}

// prefetchAt returns the prefetch to ask a broker for. 0 means no limit.
func (k *consumer) prefetchAt(s *session) int {
	if k.config.MayQuit && !s.has(releaseCapability) {
		return 1
	}
	return max(k.config.Prefetch, 0)
}

// delivery wraps one of the subscription's AMQP deliveries.
func (s *subscription) delivery(d *amqp091.Delivery) *Delivery {
	s.lastTag = d.DeliveryTag
	s.counts.delivered.Add(1)
	if d.Redelivered {
		s.counts.redelivered.Add(1)
	}
	identity, paused := s.cutIdentity(d), cutPausedAttempts(d)
	return &Delivery{
		Message: newMessage(d), Queue: s.queue, Redelivered: d.Redelivered, Identity: identity, Attempt: paused + 1,
		subscription: s, tag: d.DeliveryTag, routingKey: d.RoutingKey, pausedAttempts: paused,
	}
}

// cancel cancels the consumer. Deliveries in flight still arrive, and then the deliveries channel
// is closed. Received deliveries can still be settled.
func (s *subscription) cancel() {
	withCloseTimeout(func() {
		s.calling.Lock()
		defer s.calling.Unlock()
		_ = s.channel.Cancel(s.tag, false) // Fails harmlessly if the channel is gone.
	})
}

// takenBack reports whether the broker has just cancelled the subscription and requeued its
// deliveries, as it does after a consumer timeout. The broker also cancels the consumers of a deleted
// queue, but then the received deliveries are the only copies of their messages.
func (k *consumer) takenBack(ctx context.Context, s *subscription) bool {
	select {
	case _, revoked := <-s.revoked:
		if revoked && !s.noAck {
			_, err := k.client.Inspect(ctx, s.queue)
			return err == nil
		}
	default:
	}
	return false
}

// empty reports whether the queue has no ready messages.
func (s *subscription) empty(ctx context.Context) (bool, error) {
	q, err := s.declarePassive(ctx, s.queue, nil)
	return q.Messages == 0, err
}

// declarePassive sends a passive queue.declare on the subscription's channel, and waits for the answer.
func (s *subscription) declarePassive(ctx context.Context, name string, arguments Headers) (amqp091.Queue, error) {
	return within(ctx, func() (amqp091.Queue, error) {
		s.calling.Lock()
		defer s.calling.Unlock()
		return s.channel.QueueDeclarePassive(name, false, false, false, false, arguments)
	}, func(amqp091.Queue) {})
}

// close sends the pending acks and nacks, and closes the channel, which releases the unsettled deliveries.
func (s *subscription) close() {
	s.settlements.close()
	nack := !s.noAck && !s.session.has(releaseCapability)
	withCloseTimeout(func() { // The channel may be closed already.
		s.calling.Lock()
		defer s.calling.Unlock()
		if nack { // At this broker a close counts as a failure. A nack doesn't, if the queue has delayed retry.
			_ = s.channel.Nack(0, true, true)
		}
		_ = s.channel.Close()
	})
}

// withCloseTimeout runs fn and waits at most closeTimeout for it. If the broker hangs, fn keeps
// running in the background until the connection closes.
func withCloseTimeout(fn func()) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_, _ = within(ctx, func() (struct{}, error) {
		fn()
		return struct{}{}, nil
	}, func(struct{}) {})
}

// within runs fn and returns its result. If ctx ends first, within returns ctx's cause. If fn
// succeeds after that, its result is passed to drop for cleanup. If ctx has ended already, fn doesn't run.
func within[T any](ctx context.Context, fn func() (T, error), drop func(T)) (T, error) {
	var none T
	if ctx.Err() != nil {
		return none, causeOf(ctx)
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := fn()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
	}
	go func() {
		if r := <-done; r.err == nil {
			drop(r.value)
		}
	}()
	return none, causeOf(ctx)
}

const (
	// identityKey is both the consumer argument that asks for identities, and the header that holds one.
	identityKey = "x-mirrormq-identity"
	// identityCapability is announced by brokers that know identityKey. At any other broker, a header of that
	// name comes from the publisher, and proves nothing.
	identityCapability = "mirrormq_message_identity"
)

// cutIdentity removes the broker's header from a delivery, and returns its value.
func (s *subscription) cutIdentity(d *amqp091.Delivery) string {
	if !s.identifies {
		return ""
	}
	identity, _ := d.Headers[identityKey].([]byte)
	delete(d.Headers, identityKey)
	return string(identity)
}
