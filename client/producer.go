package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// maxWindow is the largest allowed number of unconfirmed messages. The number is limited because
	// MirrorMQ detects duplicates only among a producer's newest 8192 sequence numbers.
	maxWindow     = 4000
	defaultWindow = 1000
	// maxProducerName is the maximum length of a configured name. It leaves room for a random suffix.
	maxProducerName = 200
)

// ProducerConfig says how a producer publishes. A field that is zero gets its default.
type ProducerConfig struct {
	// Name is the prefix of the producer's name; a random suffix makes the name unique. Brokers track
	// sequence numbers by the full name. Default: "p".
	Name string
	// NotIdempotent omits the producer's name and the sequence number from the headers, so a retry may
	// duplicate a message.
	NotIdempotent bool
	// AckQuorum is the default of Message.AckQuorum. It raises the queues' ack quorum to "majority", "all" or a number.
	AckQuorum string
	// Window and WindowBytes bound the unconfirmed messages, in count (default 1000, at most 4000)
	// and in body bytes (default 16 MiB). Publish blocks while the window is full.
	Window      int
	WindowBytes int64
	// Timeout is how long a message may take from the call of Publish to its confirm. The default is
	// one minute. If Timeout is negative, only the context limits the wait.
	Timeout time.Duration
}

func (c ProducerConfig) withDefaults() ProducerConfig {
	setDefault(&c.Name, "p")
	setDefault(&c.Window, defaultWindow)
	setDefault(&c.WindowBytes, 16<<20)
	setDefault(&c.Timeout, time.Minute)
	return c
}

func (c ProducerConfig) validate() error {
	var errs []error
	if len(c.Name) > maxProducerName {
		errs = append(errs, fmt.Errorf("client: the producer's name has %d bytes: at most %d are allowed", len(c.Name), maxProducerName))
	}
	if c.Window < 1 || c.Window > maxWindow {
		errs = append(errs, fmt.Errorf("client: Window %d: must be from 1 to %d", c.Window, maxWindow))
	}
	if c.WindowBytes < 1 {
		errs = append(errs, fmt.Errorf("client: WindowBytes %d: must be at least 1", c.WindowBytes))
	}
	return errors.Join(append(errs, checkRaisedQuorum(c.AckQuorum))...)
}

// Producer publishes messages in order, and republishes the unconfirmed ones after a reconnect. It
// is safe for concurrent use.
type Producer struct {
	// Callers hand messages to the goroutine Producer.send, which owns the AMQP channel. The goroutine
	// Producer.settle processes the confirms. A message is in the waiting list until it is sent, and
	// then in the in-flight list. A message "ends" when it gets its result: a confirm or an error.

	client   *Client
	link     *link
	config   ProducerConfig
	observer Observer // may be nil
	name     string
	window   *window
	records  sync.Pool // of *pending, for Publish
	blocks   sync.Pool // of *block, for PublishAsync

	wake     chan struct{} // wakes Producer.send
	sent     chan struct{} // wakes Producer.settle
	detached chan struct{} // unbuffered; blocks Producer.send until Producer.settle is done with a closed AMQP channel

	running  context.Context // cancelled when the producer stops
	cancel   context.CancelFunc
	stopping chan struct{} // closed when the producer stops accepting messages
	stop     sync.Once
	stopped  sync.WaitGroup

	mu struct {
		sync.Mutex
		sequence int64
		// The three lists below are ordered by sequence number. Removing a message from the in-flight
		// list out of order leaves a nil slot.
		waiting    deque
		backingOff deque // nacked, and waiting for a retry
		flight     deque // sent, and waiting for a confirm
		live       int   // the number of messages that have not ended
		// A generation counts the messages accepted between two calls of Flush. The field generation is
		// the current one. The field flushed holds earlier generations that still have pending messages.
		generation *generation
		flushed    []*generation
		channel    *channel // the current channel, or nil
		// probing is how many messages must be sent one at a time, to find the message that made the
		// broker close the channel.
		probing int
		closed  bool
		// earlyReturns holds each basic.return that arrived before its message was in the in-flight list.
		earlyReturns []amqp091.Return
		// calls holds the calls that have no result yet, by correlation id.
		calls map[string]*call
		// callbacks holds observer callbacks to run after unlocking. The slice "settled" is scratch space
		// for Producer.sweep.
		callbacks []func()
		settled   []int
	}
}

// NewProducer creates a producer. The first call on a client opens the publishing connection; ctx
// bounds the wait for that connection. Under [Run], NewProducer doesn't wait.
func (c *Client) NewProducer(ctx context.Context, config ProducerConfig) (*Producer, error) {
	return c.newProducer(ctx, config, c.config.Observer)
}

func (c *Client) newProducer(ctx context.Context, config ProducerConfig, observer Observer) (*Producer, error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	l, err := c.publishing(ctx)
	if err != nil {
		return nil, err
	}
	p := &Producer{
		client: c, link: l, config: config, observer: observer, name: config.Name + "-" + rand.Text(),
		window: newWindow(config.Window, config.WindowBytes),
		wake:   make(chan struct{}, 1), sent: make(chan struct{}, 1), detached: make(chan struct{}), stopping: make(chan struct{}),
	}
	p.mu.generation, p.mu.calls = &generation{}, map[string]*call{}
	p.records.New = func() any { return &pending{done: make(chan struct{}, 1)} }
	p.blocks.New = func() any { return new(block) }
	p.running, p.cancel = context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, ErrClosed
	}
	c.mu.producers[p] = struct{}{}
	p.stopped.Go(p.send)
	p.stopped.Go(p.settle)
	return p, nil
}

// Name returns the producer's name, as sent in the header x-producer.
func (p *Producer) Name() string { return p.name }

// Publish publishes a message and returns nil once the broker has confirmed it. A confirm means that
// the message has reached the ack quorum of its queues. On failure, Publish returns:
//   - an *UnroutableError if the message is routed to no queue;
//   - ErrNacked if its queue is full;
//   - a *BrokerError if the broker refuses it, for example because the exchange is missing;
//   - ErrNotSent or ErrUnconfirmed, wrapped with ctx's error or ErrTimeout, if time runs out;
//   - ErrInvalid if the message can't be encoded.
//
// The message must not be changed before Publish returns. If Publish returns ErrUnconfirmed, the
// message must not be changed afterwards either.
func (p *Producer) Publish(ctx context.Context, m Message) error {
	record := p.records.Get().(*pending)
	record.message = m
	if err := p.accept(ctx, record); err != nil {
		return err
	}
	select {
	case <-record.done:
	case <-ctx.Done():
		p.abandon(record, causeOf(ctx))
		<-record.done
	}
	err, observed := record.err, record.observed
	if record.gone {
		*record = pending{done: record.done}
		p.records.Put(record)
	}
	if observed != nil {
		observed(err)
	}
	return err
}

// PublishAsync publishes a message and returns as soon as the window has room for it. The
// Confirmation reports the result. ctx bounds only the wait for the window; the producer's Timeout
// bounds the whole publish. The message must not be changed before the Confirmation is done.
//
// If PublishAsync returns an error, the Confirmation is done, and has the same error.
func (p *Producer) PublishAsync(ctx context.Context, m Message) (Confirmation, error) {
	record := p.newRecord(&m)
	if err := p.accept(ctx, record); err != nil {
		record.refuse(err)
		return Confirmation{record}, err
	}
	return Confirmation{record}, nil
}

// PublishBatch publishes messages in order and waits for all results. It returns a *BatchError if
// some were not confirmed.
func (p *Producer) PublishBatch(ctx context.Context, messages []Message) error {
	records := make([]*pending, 0, len(messages))
	for i := range messages {
		record := p.newRecord(&messages[i])
		if err := p.accept(ctx, record); err != nil {
			record.refuse(err)
		}
		records = append(records, record)
	}
	results := make([]error, len(messages))
	for i, record := range records {
		select {
		case <-record.promise.done():
		case <-ctx.Done():
			p.abandon(record, causeOf(ctx))
			<-record.promise.done()
		}
		results[i] = record.err
	}
	if cmp.Or(results...) != nil {
		return &BatchError{Errors: results}
	}
	return nil
}

// Close stops accepting messages, waits for the results of pending messages, and stops the
// producer. If ctx ends first, Close returns ctx's error and the remaining messages fail with
// ErrClosed. Close does not wait for replies: their calls fail with ErrNoReply and ErrClosed.
func (p *Producer) Close(ctx context.Context) error {
	p.stop.Do(func() { close(p.stopping) })
	p.mu.Lock()
	p.mu.closed = true
	p.mu.Unlock()
	err := p.Flush(ctx)
	p.cancel()
	p.giveUp()
	if err == nil {
		err = wait(ctx, &p.stopped)
	}
	if err == nil {
		p.client.mu.Lock()
		delete(p.client.mu.producers, p)
		p.client.mu.Unlock()
	}
	return err
}

// giveUp fails all pending messages with ErrClosed, and stops accepting new ones.
func (p *Producer) giveUp() {
	p.stop.Do(func() { close(p.stopping) })
	p.mu.Lock()
	defer p.unlock()
	p.mu.closed, p.mu.channel = true, nil
	for _, all := range []*deque{&p.mu.waiting, &p.mu.backingOff, &p.mu.flight} {
		for all.len > 0 {
			if r := all.pop(); r != nil {
				p.finish(r, notConfirmed(r, ErrClosed))
			}
		}
	}
	for _, c := range p.mu.calls {
		if c.on != nil { // Producer.accept refuses the others.
			p.endCall(c, Message{}, fmt.Errorf("%w: %w", ErrNoReply, ErrClosed))
		}
	}
}

// accept queues the record's message for sending. If accept succeeds, Producer.end reports the
// result later.
func (p *Producer) accept(ctx context.Context, record *pending) error {
	m := &record.message
	setDefault(&m.AckQuorum, p.config.AckQuorum)
	if err := m.validate(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return p.notSent(causeOf(ctx))
	}
	record.since = time.Now()
	m.addOptionHeaders()
	var err error
	if p.observer != nil {
		record.observed = p.observer.Publish(ctx, m)
		err = checkTable("headers", m.Headers) // The observer may have added headers.
	}
	if err == nil {
		err = p.delay(ctx, m)
	}
	if err == nil {
		err = p.window.enter(ctx, p.stopping, m.size(), p.config.Timeout)
		if err != nil && !errors.Is(err, ErrClosed) {
			err = p.notSent(err)
		}
	}
	if err == nil {
		p.mu.Lock()
		if p.mu.closed {
			err = ErrClosed
			p.window.leave(m.size())
		} else {
			p.mu.sequence++
			record.sequence, record.generation = p.mu.sequence, p.mu.generation
			p.mu.waiting.push(record)
			p.mu.live++
			record.generation.live++
			if p.mu.channel == nil || (p.mu.live == 1 && p.mu.flight.len > 0) {
				// Wake Producer.settle, because the message may time out, or may be confirmed before
				// earlier messages that were abandoned.
				signal(p.sent)
			}
		}
		p.mu.Unlock()
	}
	if err != nil {
		if record.observed != nil {
			record.observed(err)
		}
		return err
	}
	signal(p.wake)
	return nil
}

// notSent returns the error for a message whose time ran out before the producer accepted it.
func (p *Producer) notSent(cause error) error {
	return fmt.Errorf("%w: %w", ErrNotSent, p.link.explain(cause))
}

// abandon fails a message whose caller has stopped waiting, unless the message has already ended. The
// broker may still confirm an abandoned message.
func (p *Producer) abandon(record *pending, cause error) {
	p.mu.Lock()
	defer p.unlock()
	if record.ended {
		return
	}
	p.end(record, notConfirmed(record, p.link.explain(cause)))
	if p.mu.waiting.remove(record) || p.mu.backingOff.remove(record) {
		p.window.leave(record.message.size())
	}
}

// notConfirmed wraps cause in ErrUnconfirmed if the message was sent, and otherwise in ErrNotSent.
func notConfirmed(r *pending, cause error) error {
	if r.nacks > 0 || !r.again.IsZero() {
		cause = fmt.Errorf("%w: %w", ErrNacked, cause)
	}
	if r.sent {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, cause)
	}
	return fmt.Errorf("%w: %w", ErrNotSent, cause)
}

// end sets the result of a message that has none yet, and wakes its caller. REQUIRES: mu held.
func (p *Producer) end(r *pending, err error) {
	r.ended, r.err = true, err
	if err != nil && r.call != nil {
		p.requestFailed(r.call, err)
	}
	p.mu.live--
	p.leave(r.generation)
	if r.done != nil {
		r.done <- struct{}{}
		return
	}
	if r.observed != nil {
		p.mu.callbacks = append(p.mu.callbacks, func() { r.observed(err) })
	}
	r.promise.resolve()
}

// unlock releases mu and calls the observers of the messages that ended while mu was held.
func (p *Producer) unlock() {
	callbacks := p.mu.callbacks
	p.mu.callbacks = nil
	p.mu.Unlock()
	for _, tell := range callbacks {
		tell()
	}
}

// finish frees the window slot of a message that is no longer waiting or in flight, and ends the
// message if it has not ended yet. The caller of Publish then owns the record. REQUIRES: mu held.
func (p *Producer) finish(r *pending, err error) {
	p.window.leave(r.message.size())
	if err != nil {
		p.client.invalidateRooms(r, err)
	}
	if r.done == nil {
		r.message = Message{} // Free the body: r was allocated in a block with other records, which may keep r in memory.
	}
	if !r.ended {
		r.gone = true
		p.end(r, err)
	}
}

// signal wakes the goroutine that waits on c, without blocking.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
