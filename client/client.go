package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// closeGrace is how long Close still waits for the connections after its context has ended. The broker must get their
// close before the program exits, or the unacked deliveries would count as failed.
const closeGrace = 100 * time.Millisecond

// Client connects producers and consumers to a cluster or a single broker. Get one from Run or Dial. It
// is safe for concurrent use.
type Client struct {
	config    Config
	endpoints *endpoints
	declared  declared
	watchers  watchers
	counts    counters
	consuming *link
	// refused is set only by Run, whose connections open in the background. See link.refused.
	refused func(error)
	// removing counts the purges and deletions that a broker has yet to answer.
	removing atomic.Int32
	// missingTargets holds the declarationID of each target of dead letters that was missing at the last look.
	missingTargets sync.Map

	// running is cancelled when the client is closed. users counts the running consumers.
	running context.Context
	cancel  context.CancelFunc
	users   sync.WaitGroup

	rooms   sync.Map      // the declared waiting rooms, which hold delayed messages; key type waitingRoom, value type opened
	opening chan struct{} // semaphore, held while a waiting room is being declared

	mu struct {
		sync.Mutex
		publishing *link // the producers' connection; nil until the first producer is created
		producers  map[*Producer]struct{}
		closed     bool
	}
	ended chan struct{} // closed when the shutdown has finished
}

// Dial takes a comma-separated list of AMQP URLs, connects to the first broker that accepts, and
// returns when the connection is ready. It tries each broker once, and stops early if ctx ends. If
// all attempts fail, the error holds a *ConnectError for each. If a broker refuses the login or the
// vhost, Dial does not try the rest. After Dial succeeds, the client reconnects automatically until
// Close.
//
// Each URL includes the user and password for its broker. Write a comma inside a URL as %2C. HOST:PORT
// stands for a URL with the user guest. A service calls [Run] instead, which also waits for brokers that start later.
func Dial(ctx context.Context, urls string, config Config) (*Client, error) {
	c, err := newClient(urls, config)
	if err != nil {
		return nil, err
	}
	c.consuming = c.newLink(Consuming)
	if err := c.consuming.open(ctx); err != nil {
		c.cancel()
		return nil, err
	}
	return c, nil
}

// newClient returns a client without connections.
func newClient(urls string, config Config) (*Client, error) {
	config = config.withDefaults()
	if err := config.validate(); err != nil {
		return nil, err
	}
	given, err := parseEndpoints(urls)
	if err != nil {
		return nil, err
	}
	c := &Client{config: config, endpoints: newEndpoints(given, config.InOrder), ended: make(chan struct{}), opening: make(chan struct{}, 1)}
	c.mu.producers = make(map[*Producer]struct{})
	c.running, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

func (c *Client) newLink(role Role) *link {
	return &link{
		role: role, config: &c.config, logger: c.config.Logger, endpoints: c.endpoints, counts: &c.counts,
		notify: c.watchers.notify, refused: c.refused,
		prepare: func(ctx context.Context, s *session) error {
			return restore(ctx, s, c.declared.all(role), c.config.DialTimeout, c.config.Logger)
		},
		mayLeave: func(ctx context.Context, next *session) bool { return c.mayLeave(ctx, role, next) },
	}
}

// publishing returns the producers' connection, and opens it on first use.
func (c *Client) publishing(ctx context.Context) (*link, error) {
	c.mu.Lock()
	if c.mu.publishing == nil && !c.mu.closed && c.isFromRun() {
		c.mu.publishing = c.newLink(Publishing)
		c.mu.publishing.start(nil)
	}
	l, closed := c.mu.publishing, c.mu.closed
	c.mu.Unlock()
	if closed {
		return nil, ErrClosed
	}
	if l != nil {
		return l, nil
	}
	fresh := c.newLink(Publishing)
	if err := fresh.open(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	l, closed = c.mu.publishing, c.mu.closed
	if l == nil && !closed {
		c.mu.publishing = fresh
	}
	c.mu.Unlock()
	switch {
	case closed:
		fresh.close()
		return nil, ErrClosed
	case l != nil: // Another producer has opened the connection meanwhile.
		fresh.close()
		return l, nil
	}
	return fresh, nil
}

// Watch returns a channel that receives every later change in the state of the client's connections.
// The channel is closed when the client closes. A reader that falls behind misses the oldest changes.
func (c *Client) Watch() <-chan Status { return c.watchers.watch() }

func (c *Client) isFromRun() bool { return c.refused != nil }

// loudLogger returns the logger for events that must not go unnoticed, even if the client has no logger.
func (c *Client) loudLogger() *slog.Logger {
	if c.config.Logger == noLogger {
		return slog.Default()
	}
	return c.config.Logger
}

// isClosed reports whether Close has begun.
func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.closed
}

// Stats returns the client's counters.
func (c *Client) Stats() Stats { return c.counts.snapshot() }

// Close shuts the client down gracefully. Consumers stop taking deliveries and wait for their
// handlers, producers wait for pending confirms, and then the connections close. If ctx ends first,
// Close returns ctx's error. Unconfirmed messages then fail with ErrClosed, and unacknowledged
// deliveries are requeued. Close waits at most 100 ms longer than ctx; a connection whose broker doesn't
// answer then ends in the background, within 3 s. A second call waits until all has ended, or until the
// second call's ctx ends.
func (c *Client) Close(ctx context.Context) error {
	c.mu.Lock()
	first := !c.mu.closed
	c.mu.closed = true
	c.mu.Unlock()
	if first {
		return c.shutdown(ctx)
	}
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		return causeOf(ctx)
	}
}

func (c *Client) shutdown(ctx context.Context) error {
	c.mu.Lock()
	publishing := c.mu.publishing
	producers := make([]*Producer, 0, len(c.mu.producers))
	for p := range c.mu.producers {
		producers = append(producers, p)
	}
	c.mu.Unlock()

	// Stop the consumers first, because their handlers may still publish.
	c.cancel()
	err := wait(ctx, &c.users)
	for _, p := range producers {
		err = errors.Join(err, p.Close(ctx))
	}
	go c.disconnect(publishing, producers)
	patience, cancel := outlast(ctx, closeGrace)
	defer cancel()
	select {
	case <-c.ended:
		return err
	case <-patience.Done():
		return cmp.Or(err, causeOf(ctx))
	}
}

// disconnect closes both connections at once, and ends the shutdown. publishing may be nil.
func (c *Client) disconnect(publishing *link, producers []*Producer) {
	defer close(c.ended)
	c.consuming.stop()
	if publishing != nil {
		publishing.close()
	}
	c.consuming.close()
	for _, p := range producers {
		p.stopped.Wait() // The producers' connection is closed by now.
	}
	c.watchers.notify(Status{Role: Consuming, State: Closed})
	if publishing != nil {
		c.watchers.notify(Status{Role: Publishing, State: Closed})
	}
	c.watchers.close()
}

// wait waits for the WaitGroup. If ctx ends first, it returns ctx's cause.
func wait(ctx context.Context, group *sync.WaitGroup) error {
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return causeOf(ctx)
	}
}
