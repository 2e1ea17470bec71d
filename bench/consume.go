package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// consumer is one consuming client of a run. While its connection is open, the fields unacked and lastTag
// belong to the delivering goroutine.
type consumer struct {
	run *run
	id  int
	in  driver.Consumer
	url string // of the connection in

	received   atomic.Uint64
	reconnects uint64
	unacked    int
	lastTag    uint64
	latency    *latencyShard
	fault      chan error // receives the error of a failed ack; capacity 1

	mu struct {
		sync.Mutex
		seen *ledger
	}
}

func newConsumer(r *run, id int, target Target, url string) (*consumer, error) {
	c := &consumer{run: r, id: id, latency: r.deliveryLatency.of(id)}
	c.mu.seen = newLedger(r.Publishers, r.id)
	if err := target.atAny(url, c.connect); err != nil {
		return nil, err
	}
	return c, nil
}

// connect opens the consumer's connection. REQUIRES: it has no open one.
func (c *consumer) connect(url string) error {
	ready := make(chan struct{}) // The first delivery may arrive before OpenConsumer returns.
	in, err := c.run.Driver.OpenConsumer(c.run.inVhost(url, c.id), c.run.source(c.id), c.run.Prefetch, func(d driver.Delivery) {
		<-ready
		c.onDelivery(d)
	})
	if err != nil {
		return err
	}
	c.in, c.url, c.unacked, c.fault = in, url, 0, make(chan error, 1)
	close(ready)
	return nil
}

// addTo merges the consumer's ledger into another.
func (c *consumer) addTo(l *ledger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.merge(c.mu.seen)
}

func (c *consumer) onDelivery(d driver.Delivery) {
	c.mu.Lock()
	s, ok := c.mu.seen.note(d)
	c.mu.Unlock()
	if ok && c.run.measuring() {
		c.latency.record(now() - s.sentAt)
	}
	c.lastTag = d.Tag
	c.unacked++
	if c.unacked >= c.run.AckEvery {
		c.ack()
	}
	c.run.deliveryGap.note(now())
	c.received.Add(1)
}

// ack acknowledges all deliveries so far.
func (c *consumer) ack() {
	if c.unacked == 0 {
		return
	}
	err := c.in.Ack(c.lastTag, c.unacked > 1)
	c.unacked = 0
	if err == nil {
		return
	}
	select {
	case c.fault <- fmt.Errorf("bench: ack: %w", err):
	default:
	}
}

// watch replaces a lost connection if the target allows that, and returns any other error. It returns nil once ctx ends.
func (c *consumer) watch(ctx context.Context, target Target) error {
	for {
		var err error
		select {
		case err = <-c.in.Failed():
		case err = <-c.fault:
			err = driver.Cause(err, c.in.Failed())
		case <-ctx.Done():
			return nil
		}
		if !target.survives(err) {
			return err
		}
		_ = c.in.Close() // The connection is broken.
		c.reconnects++
		err = c.run.reconnect(ctx, target, c.url, c.connect)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
