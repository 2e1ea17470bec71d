package pumps

import (
	"context"
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// pollPause is how long a poller waits after it has found its queue empty.
const pollPause = 100 * time.Millisecond

// poller stands in for a consumer: see Pump.Polls. It takes messages with basic.get, at one round trip for each.
type poller struct {
	stop context.CancelFunc
	done chan struct{}
	held chan struct{} // has an element for each unacked message, so its capacity is the prefetch
	mu   struct {
		sync.Mutex
		tags []uint64 // of the unacked messages
	}
}

// poll starts a poller. The deliveries end when it is stopped, or when the channel fails.
func (c *consumer) poll(prefetch int) <-chan amqp091.Delivery {
	ctx, stop := context.WithCancel(context.Background())
	p := &poller{stop: stop, done: make(chan struct{}), held: make(chan struct{}, prefetch)}
	c.poller = p
	deliveries := make(chan amqp091.Delivery)
	c.goroutines.Go(func() {
		defer close(p.done)
		defer close(deliveries)
		for d, ok := p.next(ctx, c); ok; d, ok = p.next(ctx, c) {
			deliveries <- d
		}
	})
	return deliveries
}

// next waits for room, and then for a message.
func (p *poller) next(ctx context.Context, c *consumer) (d amqp091.Delivery, ok bool) {
	select {
	case p.held <- struct{}{}:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		d, found, err := c.Get(c.pump.Queue, false)
		if err != nil { // The error has closed the channel, which the pump sees.
			break
		}
		if found {
			p.mu.Lock()
			p.mu.tags = append(p.mu.tags, d.DeliveryTag)
			p.mu.Unlock()
			return d, true
		}
		_ = base.Sleep(ctx, pollPause)
	}
	return d, false
}

// acked makes room for as many messages as the acks cover.
func (p *poller) acked(acks []ack) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := len(p.mu.tags)
	for _, a := range acks {
		p.mu.tags = slices.DeleteFunc(p.mu.tags, func(tag uint64) bool { return tag == a.tag || (a.multiple && tag < a.tag) })
	}
	for range before - len(p.mu.tags) {
		<-p.held
	}
}

// finish stops the poller, and waits for its last request. The library would take that request's answer for the
// answer to the channel's close.
func (p *poller) finish() error {
	p.stop()
	<-p.done
	return nil
}
