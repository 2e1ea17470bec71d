package testcluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// FloodConfig says what a Flood does with its queue.
type FloodConfig struct {
	Queue     string
	Arguments amqp091.Table
	// Each broker in Publishers gets one publisher, and each broker in Consumers gets one consumer.
	Publishers, Consumers []*Broker
	Window                int // each publisher's limit of unconfirmed messages, and each consumer's prefetch
	Size                  int // body size in bytes
	// First is the id of the first publisher, as written in its messages. Floods that share a queue
	// need distinct ids.
	First uint32
	// Messages is the number of messages that each publisher sends. 0 means no limit: the publishers
	// run until Stop.
	Messages uint64
}

// Flood is a set of clients that run as fast as their windows allow and never reconnect. It counts
// messages and detects nacks, losses and duplicates.
type Flood struct {
	config     FloodConfig
	publishers []*flooder
	consumers  []driver.Consumer
	publishing sync.WaitGroup
	mu         struct {
		sync.Mutex
		consumed   uint64
		seen       [][]bool // indexed by publisher, then by message number
		duplicated uint64
		failure    error
	}
}

// flooder is one publisher of a Flood.
type flooder struct {
	out driver.Publisher
	mu  struct {
		sync.Mutex
		sent, confirmed, nacked uint64
		pending                 map[uint64]bool // tags that are not confirmed
		oldest                  uint64          // all tags below this one are confirmed or nacked
		stopped                 bool
	}
	moved sync.Cond
}

// StartFlood declares the queue and starts the clients.
func (c *Cluster) StartFlood(config FloodConfig) (*Flood, error) {
	f := &Flood{config: config}
	f.mu.seen = make([][]bool, len(config.Publishers))
	if err := declare(config.Publishers, config.Consumers, config.Queue, config.Arguments); err != nil {
		return nil, err
	}
	for _, b := range config.Consumers {
		if err := f.consume(b); err != nil {
			return f, errors.Join(err, f.close())
		}
	}
	for n, b := range config.Publishers {
		p := &flooder{}
		p.moved.L = &p.mu
		p.mu.pending, p.mu.oldest = make(map[uint64]bool), 1
		var err error
		if p.out, err = (driver.Lean{}).OpenPublisher(b.URL(), driver.Route{Queue: config.Queue}, p.confirm); err != nil {
			return f, errors.Join(err, f.close())
		}
		f.publishers = append(f.publishers, p)
		f.publishing.Go(func() { f.fail(p.run(n, config)) })
	}
	return f, nil
}

// declare declares a queue through the first publisher's broker. If there are no publishers, it
// uses the first consumer's broker.
func declare(publishers, consumers []*Broker, queue string, arguments amqp091.Table) error {
	connection, err := amqp091.Dial(append(publishers[:len(publishers):len(publishers)], consumers...)[0].URL())
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err == nil {
		_, err = channel.QueueDeclare(queue, true, false, false, false, arguments)
	}
	return err
}

// consume starts a consumer that acks each message.
func (f *Flood) consume(b *Broker) error {
	var in driver.Consumer
	opened := make(chan struct{})
	in, err := driver.Lean{}.OpenConsumer(b.URL(), driver.Route{Queue: f.config.Queue}, f.config.Window, func(d driver.Delivery) {
		<-opened
		f.take(d)
		f.fail(in.Ack(d.Tag, false))
	})
	if err == nil {
		f.consumers = append(f.consumers, in)
	}
	close(opened)
	return err
}

// take records a message that was consumed.
func (f *Flood) take(d driver.Delivery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(d.Body) != f.config.Size {
		f.mu.failure = errors.Join(f.mu.failure, fmt.Errorf("testcluster: received a message of %d bytes, want %d", len(d.Body), f.config.Size))
		return
	}
	publisher, number := binary.BigEndian.Uint32(d.Body), binary.BigEndian.Uint64(d.Body[4:])
	for int(publisher) >= len(f.mu.seen) {
		f.mu.seen = append(f.mu.seen, nil)
	}
	for uint64(len(f.mu.seen[publisher])) <= number {
		f.mu.seen[publisher] = append(f.mu.seen[publisher], false)
	}
	if f.mu.seen[publisher][number] {
		f.mu.duplicated++
	}
	f.mu.seen[publisher][number] = true
	f.mu.consumed++
}

// fail records an error that ended a client. Only the first such error is kept.
func (f *Flood) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.failure == nil {
		f.mu.failure = err
	}
}

// run publishes until the publisher is stopped or has sent all messages.
func (p *flooder) run(publisher int, config FloodConfig) error {
	body := make([]byte, max(config.Size, 12))
	for k := range body {
		body[k] = byte(k * 7)
	}
	binary.BigEndian.PutUint32(body, config.First+uint32(publisher))
	for number := uint64(0); config.Messages == 0 || number < config.Messages; number++ {
		if p.full(config.Window) {
			if err := p.out.Flush(); err != nil {
				return err
			}
		}
		if !p.room(config.Window) {
			break
		}
		binary.BigEndian.PutUint64(body[4:], number)
		if err := p.out.Publish(true, body); err != nil {
			return err
		}
	}
	return p.out.Flush()
}

func (p *flooder) full(window int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.pending) >= window
}

// room waits for a free slot in the window and takes it. It returns false if the publisher was
// stopped.
func (p *flooder) room(window int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for full := len(p.mu.pending) >= window; full && !p.mu.stopped; full = len(p.mu.pending) > window-window/8 {
		p.moved.Wait()
	}
	if p.mu.stopped {
		return false
	}
	p.mu.sent++
	p.mu.pending[p.mu.sent] = true
	return true
}

func (p *flooder) confirm(tag uint64, multiple, ack bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := tag
	if multiple {
		first = p.mu.oldest
	}
	for t := first; t <= tag; t++ {
		if !p.mu.pending[t] {
			continue
		}
		delete(p.mu.pending, t)
		if ack {
			p.mu.confirmed++
		} else {
			p.mu.nacked++
		}
	}
	for p.mu.oldest <= p.mu.sent && !p.mu.pending[p.mu.oldest] {
		p.mu.oldest++
	}
	p.moved.Signal()
}

// Confirmed returns the number of messages confirmed so far.
func (f *Flood) Confirmed() (n uint64) {
	for _, p := range f.publishers {
		p.mu.Lock()
		n += p.mu.confirmed
		p.mu.Unlock()
	}
	return n
}

// Consumed returns the number of messages consumed so far.
func (f *Flood) Consumed() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.consumed
}

// Wait waits until all messages of every publisher (FloodConfig.Messages each) are confirmed, or
// until a client fails.
func (f *Flood) Wait(ctx context.Context) error {
	return f.await(ctx, func() bool { return f.Confirmed() == f.config.Messages*uint64(len(f.publishers)) })
}

// Stop stops the publishers and waits until all their messages are confirmed. If there are consumers,
// it also waits until the messages are consumed. It returns an error for missing or duplicated messages.
func (f *Flood) Stop(ctx context.Context) error {
	for _, p := range f.publishers {
		p.mu.Lock()
		p.mu.stopped = true
		p.moved.Signal()
		p.mu.Unlock()
	}
	f.publishing.Wait()
	var sent uint64
	for _, p := range f.publishers {
		sent += p.mu.sent
	}
	err := f.await(ctx, func() bool {
		return f.Confirmed() == sent && (len(f.consumers) == 0 || f.Consumed() >= sent)
	})
	if err != nil && len(f.consumers) > 0 && f.Consumed() < f.Confirmed() {
		err = fmt.Errorf(systemtest.BrokenPromise+"confirmed messages did not arrive: %w", err)
	}
	err = errors.Join(err, f.close())
	if f.mu.duplicated > 0 {
		err = errors.Join(err, fmt.Errorf(systemtest.BrokenPromise+"testcluster: %d messages were delivered twice", f.mu.duplicated))
	}
	return err
}

func (f *Flood) await(ctx context.Context, done func() bool) error {
	for !done() {
		f.mu.Lock()
		err := f.mu.failure
		f.mu.Unlock()
		for _, p := range f.publishers {
			err = errors.Join(err, ended(p.out.Failed()))
		}
		for _, c := range f.consumers {
			err = errors.Join(err, ended(c.Failed()))
		}
		if err == nil {
			err = base.Sleep(ctx, poll)
		}
		if err != nil {
			return fmt.Errorf("testcluster: %d confirmed, %d consumed: %w", f.Confirmed(), f.Consumed(), err)
		}
	}
	return nil
}

// ended returns the error that ended a client's connection, or nil.
func ended(failed <-chan error) error {
	select {
	case err := <-failed:
		return err
	default:
		return nil
	}
}

func (f *Flood) close() (err error) {
	for _, p := range f.publishers {
		err = errors.Join(err, p.out.Close())
	}
	for _, c := range f.consumers {
		err = errors.Join(err, c.Close())
	}
	return err
}
