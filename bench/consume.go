package bench

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// consumer is one consuming connection of a run. Until the connection is closed, its non-atomic
// fields belong to the delivering goroutine.
type consumer struct {
	run *run
	in  driver.Consumer

	received atomic.Uint64
	ready    chan struct{} // closed once the driver.Consumer has been stored in this struct
	unacked  int
	lastTag  uint64
	latency  *latencyShard
	seen     *ledger
	fault    chan error // receives the error of a failed ack; capacity 1
}

func newConsumer(r *run, id int, url string) (*consumer, error) {
	c := &consumer{
		run: r, latency: r.deliveryLatency.of(id), seen: newLedger(r.Publishers, r.id),
		fault: make(chan error, 1), ready: make(chan struct{}),
	}
	in, err := r.Driver.OpenConsumer(url, r.source(id), r.Prefetch, c.onDelivery)
	if err != nil {
		return nil, err
	}
	c.in = in
	close(c.ready) // the first delivery may arrive before OpenConsumer returns
	return c, nil
}

func (c *consumer) onDelivery(d driver.Delivery) {
	<-c.ready
	s, ok := c.seen.note(d)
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

// watch returns the consumer's first error. It returns nil once ctx ends.
func (c *consumer) watch(ctx context.Context) error {
	select {
	case err := <-c.in.Failed():
		return err
	case err := <-c.fault:
		return err
	case <-ctx.Done():
		return nil
	}
}
