package answers

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
)

// callTimeout is how long a broker may take for one call. The relay then closes the connection, so that
// the bridges don't wait for ever.
const callTimeout = 10 * time.Second

// side is the old broker or this cluster. One goroutine runs the side's jobs, one at a time.
// Invariant: a job never waits for a job of the other side.
type side struct {
	config   *Config
	name     string
	dial     func(context.Context) (*pumps.End, error)
	warnings *warnings
	// onConsume starts the goroutine that empties an inbox.
	onConsume func(hold func(int), in *inbox, deliveries <-chan amqp091.Delivery)
	held      atomic.Int64 // the bytes of the messages that have left the side's inboxes, and are not published yet
	jobs      chan job
	// sender publishes to the same broker, and has no sender itself. A broker with an alarm stops reading from
	// a connection that publishes. That must neither cost the inboxes, nor hold up the bridges.
	sender *side
	// stopped holds a channel that is closed when callers should no longer wait for the side's goroutine.
	stopped atomic.Pointer[chan struct{}]

	// Only jobs use these fields.
	connection *connection // may be nil
	lastCall   time.Time
	dialError  error // of the latest dial
	lastDial   time.Time
	replies    map[string]*reply // by the inbox's name
	probes     probes
	number     int // for the names of new inboxes: see withNumber
}

type job struct {
	work func(context.Context) error
	done chan struct{}
}

func (j job) run(ctx context.Context) error {
	defer close(j.done)
	return j.work(ctx)
}

func newSide(config *Config, name string, dial func(context.Context) (*pumps.End, error), w *warnings) *side {
	s := &side{config: config, name: name, dial: dial, warnings: w, jobs: make(chan job), replies: map[string]*reply{}}
	// A bridge may pass its first request just before the relay runs.
	early := make(chan struct{})
	time.AfterFunc(callTimeout, func() { close(early) })
	s.stopped.Store(&early)
	return s
}

// open makes callers wait for the method run, which must be called next.
func (s *side) open() {
	stopped := make(chan struct{})
	s.stopped.Store(&stopped)
}

func (s *side) run(ctx context.Context) {
	defer close(*s.stopped.Load())
	defer s.disconnect()
	idle := time.NewTicker(s.config.idleTime())
	defer idle.Stop()
	for ctx.Err() == nil {
		select {
		case j := <-s.jobs:
			if err := j.run(ctx); err != nil && ctx.Err() == nil {
				s.warnings.add(fmt.Errorf("%s: %w", s.name, err))
			}
		case <-idle.C:
			if c := s.connection; c != nil && len(c.inboxes) == 0 && !c.blocked.Load() && time.Since(s.lastCall) > s.config.idleTime() {
				s.disconnect()
			}
		case <-ctx.Done():
		}
	}
}

// do runs work on the side's goroutine, which logs the error. Once work has begun, do waits for its end,
// so work may set the caller's variables.
func (s *side) do(work func(context.Context) error) {
	j := job{work, make(chan struct{})}
	for {
		stopped := s.stopped.Load()
		select {
		case s.jobs <- j:
			<-j.done
			return
		case <-*stopped:
			if stopped == s.stopped.Load() {
				return
			}
		}
	}
}

// call runs f on the side's connection, and connects first if necessary. REQUIRES: called in a job.
func (s *side) call(ctx context.Context, f func(*connection) error) error {
	if s.connection != nil && s.connection.isBroken() {
		s.disconnect()
	}
	if s.connection == nil {
		if err := s.connect(ctx); err != nil {
			return err
		}
	}
	c := s.connection
	s.lastCall = time.Now()
	c.end.Hold(-callRoom)
	defer c.end.Hold(callRoom)
	return c.end.Within(callTimeout, func() error { return f(c) })
}

// connect dials at most once per interval while the broker is unreachable.
func (s *side) connect(ctx context.Context) error {
	if s.dialError != nil && time.Since(s.lastDial) < s.config.Interval {
		return s.dialError
	}
	end, err := s.dial(ctx)
	s.dialError, s.lastDial = err, time.Now()
	if err == nil {
		s.connection = newConnection(end)
	}
	return err
}

func (s *side) disconnect() {
	if s.connection != nil {
		s.connection.end.Close()
		s.connection = nil
	}
}

// take passes deliveries on, and counts their bytes until release. The library would buffer them without a bound.
func (s *side) take(hold func(int), deliveries <-chan amqp091.Delivery, taken chan<- *amqp091.Delivery) {
	defer close(taken)
	for d := range deliveries {
		size := pumps.SizeOf(&d)
		hold(size)
		if s.held.Add(int64(size))-int64(size) < maxHeld {
			taken <- &d
			continue
		}
		s.warnings.add(fmt.Errorf("%s: a message was dropped, because %d MiB wait for the other side", s.name, maxHeld>>20))
		s.release(hold, &d, size)
	}
}

func (s *side) release(hold func(int), d *amqp091.Delivery, size int) {
	s.held.Add(-int64(size))
	hold(-size)
	_ = d.Ack(false) // The ack only renews the prefetch. After an error, the inbox is gone.
}

// publish sends a delivery of the other side to the address that the function address sets.
// REQUIRES: called in a job.
func (s *side) publish(ctx context.Context, d *amqp091.Delivery, address func(*pumps.Outgoing)) error {
	// A new connection would be blocked too, and RabbitMQ keeps the abandoned ones until its alarm ends.
	for s.connection != nil && s.connection.blocked.Load() {
		if err := base.Sleep(ctx, s.config.Interval); err != nil {
			return err
		}
	}
	return s.call(ctx, func(c *connection) error {
		out, fits := c.end.Prepare(d, address)
		if !fits {
			return errors.New("a message was dropped, because its headers are too large")
		}
		if err := c.reopen(&c.publishing); err != nil {
			return err
		}
		return c.publishing.Publish(out.Exchange, out.Key, false, false, out.Publishing)
	})
}
