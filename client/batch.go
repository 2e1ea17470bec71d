package client

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// BatchHandler handles deliveries together. The batch is never empty, and is in the order of arrival.
// The handler may settle single deliveries itself. Its result applies to all the others, as the result
// of a Handler applies to one delivery. So after an error, only the unsettled deliveries are retried.
type BatchHandler func(ctx context.Context, batch []*Delivery) error

// ConsumeBatches is like Consume, but calls the handler with up to size deliveries at a time. A batch
// is due when it is full, or when its first delivery has waited for the given time. While all handlers
// are busy, a batch that is due goes on filling.
//
// ConsumerConfig.Concurrency is how many batches are handled at once. The default Prefetch has room
// for one batch more than that. A Prefetch below size is an error.
//
// When ctx ends, the batch that has begun is still handled, within ConsumerConfig.Drain. Its acks are
// sent before ConsumeBatches returns. When the connection breaks, the deliveries that no handler has
// seen yet leave their batch, because the broker delivers them again.
func (c *Client) ConsumeBatches(ctx context.Context, queue string, size int, wait time.Duration, config ConsumerConfig, handler BatchHandler) error {
	switch {
	case size < 1 || size > math.MaxUint16:
		return fmt.Errorf("client: batch size %d: must be from 1 to %d", size, math.MaxUint16)
	case wait <= 0:
		return fmt.Errorf("client: batch wait %v: must be positive", wait)
	case config.Prefetch > 0 && config.Prefetch < size:
		return fmt.Errorf("client: Prefetch %d: a batch of %d would never fill; raise Prefetch or leave it out", config.Prefetch, size)
	}
	batches := min(max(config.Concurrency, 1), math.MaxUint16/size) + 1
	setDefault(&config.Prefetch, min(max(defaultPrefetch, batches*size), math.MaxUint16))
	return c.runHandlers(ctx, queue, config, func(run phases, k *consumer, arrivals <-chan *Delivery) {
		due := make(chan []*Delivery)
		k.workers.Go(func() {
			defer close(due)
			collect(run.handling, arrivals, due, size, wait)
		})
		call := func(ctx context.Context, batch []*Delivery) error { return k.callBatch(ctx, batch, handler) }
		for range k.config.Concurrency {
			k.workers.Go(func() {
				for batch := range due {
					if run.handling.Err() == nil {
						k.handle(run, batch, call)
					}
				}
			})
		}
	})
}

// collect groups the arrivals into batches. It returns when arrivals is closed and the last batch is
// handed over, or when ctx ends.
func collect(ctx context.Context, arrivals <-chan *Delivery, due chan<- []*Delivery, size int, wait time.Duration) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	var batch []*Delivery
	waited := false
	for arrivals != nil || len(batch) > 0 {
		in, out := arrivals, due
		if len(batch) == size {
			in = nil
		} else if len(batch) == 0 || (!waited && arrivals != nil) {
			out = nil
		}
		select {
		case d, ok := <-in:
			if !ok {
				arrivals = nil
				continue
			}
			if len(batch) > 0 && batch[0].subscription != d.subscription {
				batch = slices.DeleteFunc(batch, (*Delivery).discardIfStale)
			}
			if len(batch) == 0 {
				timer.Reset(wait)
				waited = false
			}
			batch = append(batch, d)
		case <-timer.C:
			waited = true
		case out <- batch:
			batch = nil
		case <-ctx.Done():
			return
		}
	}
}

// callBatch calls the handler once.
func (k *consumer) callBatch(ctx context.Context, batch []*Delivery, handler BatchHandler) (err error) {
	if observer := k.client.config.Observer; observer != nil {
		var observed func(error)
		if ctx, observed = observeBatch(ctx, observer, batch); observed != nil {
			defer func() { observed(err) }()
		}
	}
	defer catchPanic(&err)
	return readable(handler(ctx, slices.Clone(batch))) // The handler may sort, filter or keep its slice.
}
