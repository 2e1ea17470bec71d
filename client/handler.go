package client

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"time"
)

// abandonAfter is how long a handler may take to notice that its context has
// ended.
const abandonAfter = time.Second

// Handler handles a delivery. Returning nil acknowledges it. After an error or a panic, the message is
// retried: set ConsumerConfig.RetryPauses to say when and how often. If the error is wrapped by [Reject], the
// consumer rejects the delivery at once. If the handler has settled the delivery itself, the consumer does nothing more.
//
// Without RetryPauses, the consumer calls the handler three times, and then returns the message to its queue. It
// dead-letters a message that has failed in this way for ten minutes and a hundred deliveries, unless the client has
// declared the queue with a DeliveryLimit. With [RetryIn], the handler chooses a pause itself.
//
// The consumer drops no message of its own accord. If it would dead-letter one, but no queue would get
// the dead letter, it logs the error and sets the message aside: the message stays in its queue, and later
// messages pass it. MirrorMQ delivers it again after a pause of 10 s to 10 min. With other brokers it stays
// unacknowledged until the consumer stops or reconnects.
//
// When the consumer stops, the handler's ctx stays valid for ConsumerConfig.Drain, so that the handler
// can finish. An error that the stop has caused counts as no attempt, and the message comes again. That
// holds for any error after Drain, and before it for one that wraps the error of the consumer's context,
// or ErrClosed.
//
// If the delivery's connection breaks, the handler keeps running and the message is delivered again.
type Handler func(ctx context.Context, d *Delivery) error

// Consume calls the handler for each of a queue's deliveries, across reconnects, until ctx ends. It
// then stops taking deliveries, waits up to ConsumerConfig.Drain for running handlers, and settles their
// deliveries. All other deliveries return to the queue, which counts as no attempt. It returns:
//   - nil if ctx ended;
//   - ErrClosed if the client was closed;
//   - ErrAbandoned if a handler is still running;
//   - a *BrokerError if the queue does not exist (404) or access is refused (403, 405).
//
// If somebody deletes the queue, Consume returns 404 too. But if this client has declared it as Transient, Exclusive
// or AutoDelete, the consumer logs a warning, and declares it again.
func (c *Client) Consume(ctx context.Context, queue string, config ConsumerConfig, handler Handler) error {
	return c.runHandlers(ctx, queue, config, func(run phases, k *consumer, arrivals <-chan *Delivery) {
		call := func(ctx context.Context, one []*Delivery) error { return k.call(ctx, one[0], handler) }
		for range k.config.Concurrency {
			k.workers.Go(func() {
				one := make([]*Delivery, 1)
				for one[0] = range arrivals {
					if run.taking.Err() == nil { // A delivery that arrives just as the consumer stops is released.
						k.handle(run, one, call)
					}
					one[0] = nil // Free the body while the worker waits.
				}
			})
		}
	})
}

// phases holds the contexts of one call of Consume. They end in this order.
type phases struct {
	caller   context.Context // the argument of Consume
	taking   context.Context // ends when the consumer starts no more attempts
	handling context.Context // the handlers get this one
}

// startWorkers starts goroutines in k.workers, which handle the arrivals until that channel is closed.
type startWorkers func(run phases, k *consumer, arrivals <-chan *Delivery)

// runHandlers runs a consumer with workers, from its subscription to its last ack.
func (c *Client) runHandlers(caller context.Context, queue string, config ConsumerConfig, start startWorkers) error {
	k, err := c.newConsumer(queue, config)
	if err != nil {
		return err
	}
	ctx, leave, err := c.enter(caller)
	if err != nil {
		return err
	}
	defer leave()
	if len(k.config.RetryPauses) > 0 {
		if k.retrier, err = newRetrier(ctx, k); err != nil {
			if ctx.Err() != nil {
				return whyEnded(ctx)
			}
			return err
		}
		defer k.retrier.producer.closeSoon() // The original of an unconfirmed copy is still in its queue.
	}

	run, cancel := k.newPhases(caller, ctx)
	defer cancel()
	arrivals := make(chan *Delivery)
	start(run, k, arrivals)
	err = k.each(ctx, func(d *Delivery) bool {
		if k.retrier != nil && !k.retrier.admit(d) {
			return true
		}
		select {
		case arrivals <- d:
			return true
		case <-run.taking.Done():
			return false
		}
	})
	close(arrivals)
	err = errors.Join(err, k.drain(run.handling, cancel))
	k.close()
	return err
}

// newPhases returns the phases of a consumer that stops when ctx ends. The function ends them at once.
func (k *consumer) newPhases(caller, ctx context.Context) (phases, context.CancelFunc) {
	handling, stopHandling := outlast(ctx, k.config.Drain)
	if k.config.NoAck { // The received messages can't return to their queue.
		return phases{caller, handling, handling}, stopHandling
	}
	taking, stopTaking := context.WithCancel(ctx)
	return phases{caller, taking, handling}, func() {
		stopTaking()
		stopHandling()
	}
}

// drain waits up to ConsumerConfig.Drain for the handlers. Then it cancels their context and waits
// briefly again.
func (k *consumer) drain(handling context.Context, cancel context.CancelFunc) error {
	soon, stop := context.WithTimeout(handling, k.config.Drain)
	defer stop()
	if wait(soon, &k.workers) == nil {
		return nil
	}
	cancel()
	if k.retrier != nil {
		k.retrier.awaitCopies()
	}
	late, stop := context.WithTimeout(context.Background(), abandonAfter)
	defer stop()
	if wait(late, &k.workers) != nil {
		return ErrAbandoned
	}
	return nil
}

// handle calls the handler until the deliveries are settled, or the consumer stops. The close of the
// subscription then releases them. handle overwrites the slice.
func (k *consumer) handle(run phases, open []*Delivery, call BatchHandler) {
	pauses := backoff{least: k.config.Retry.Min, most: k.config.Retry.Max}
	for {
		open = slices.DeleteFunc(open, (*Delivery).discardIfStale)
		open = slices.DeleteFunc(open, (*Delivery).releaseIfFollower)
		if len(open) == 0 {
			return
		}
		err := call(run.handling, open)
		if err != nil {
			k.logPanic(open, err)
		}
		if open = slices.DeleteFunc(open, func(d *Delivery) bool { return d.settled }); len(open) == 0 {
			return
		}
		switch {
		case err == nil:
			settleAll(open, ack)
			return
		case k.client.isInterrupted(run, err):
			about(k.logger, open).Info("the consumer's stop has interrupted a handler", "reason", shortText(err))
			return
		case k.retrier != nil:
			k.retrier.fail(run, open, err)
			return
		}
		open = k.awaitRetry(run, open, err, pauses.pause())
		for _, d := range open {
			d.Attempt++
		}
		k.client.counts.retried.Add(uint64(len(open)))
	}
}

// isInterrupted reports whether a handler has failed because its consumer stops. Many handlers use the context that
// was given to Consume, which ends before their own.
func (c *Client) isInterrupted(run phases, err error) bool {
	switch {
	case run.handling.Err() != nil:
		return true
	case run.caller.Err() != nil && (errors.Is(err, run.caller.Err()) || errors.Is(err, causeOf(run.caller))):
		return true
	}
	stopping := run.caller.Err() != nil || c.isClosed()
	return stopping && errors.Is(err, ErrClosed)
}

func settleAll(deliveries []*Delivery, how settlement) {
	for _, d := range deliveries {
		_ = d.settle(how) // If this fails, the delivery is stale and the broker redelivers the message.
	}
}

// call calls the handler once.
func (k *consumer) call(ctx context.Context, d *Delivery, handler Handler) (err error) {
	if observer := k.client.config.Observer; observer != nil {
		var observed func(error)
		if ctx, observed = observer.Process(ctx, d); observed != nil {
			defer func() { observed(err) }()
		}
	}
	defer catchPanic(&err)
	return readable(handler(ctx, d))
}

// catchPanic turns a handler's panic into its error. REQUIRES: it is called by defer.
func catchPanic(err *error) {
	if value := recover(); value != nil {
		*err = &PanicError{value, debug.Stack()}
	}
}
