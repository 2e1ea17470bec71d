package client

import (
	"context"
	"time"
)

// AwaitRevoked waits until the broker's basic.cancel has arrived for the delivery's subscription.
func (d *Delivery) AwaitRevoked(ctx context.Context) {
	select {
	case tag, revoked := <-d.subscription.revoked:
		if revoked {
			d.subscription.revoked <- tag // The consumer has yet to see it.
		}
	case <-ctx.Done():
	}
}

// HideDelays makes the current connection look like one to a broker without delays, such as 0.2.0. Such a broker
// takes no reasons for rejections either.
func (c *Client) HideDelays() {
	capabilities, _ := c.consuming.now().conn.Properties["capabilities"].(Headers)
	delete(capabilities, delaysCapability)
	delete(capabilities, reasonsCapability)
	delete(capabilities, receiptsCapability)
}

// WaitingCalls returns how many calls the producer remembers.
func (p *Producer) WaitingCalls() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.calls)
}

// HideNamedReaders makes the current connection look like one to release 0.4.0.
func (c *Client) HideNamedReaders() {
	capabilities, _ := c.consuming.now().conn.Properties["capabilities"].(Headers)
	delete(capabilities, namedReadersCapability)
}

// DefaultPrefetch is the prefetch of a consumer that sets none.
const DefaultPrefetch = defaultPrefetch

// Silence returns for how long the consuming connection has received nothing.
func (c *Client) Silence() time.Duration {
	if s := c.consuming.now(); s != nil {
		return s.pipe.silence()
	}
	return 0
}

// FailWithoutPatience fails a queue's next message as if it had failed for a long time.
func (c *Client) FailWithoutPatience(ctx context.Context, queue string, onFailure OnFailure, cause error) error {
	k, err := c.newConsumer(queue, ConsumerConfig{OnFailure: onFailure})
	if err != nil {
		return err
	}
	defer k.close()
	return k.each(ctx, func(d *Delivery) bool {
		d.Redelivered = true
		for range patienceRounds {
			k.patience.isExhausted(d, time.Now().Add(-patienceTime))
		}
		k.giveUp(phases{ctx, ctx, ctx}, []*Delivery{d}, cause)
		return false
	})
}

// IsRemoving reports whether a purge or a deletion waits for its answer.
func (c *Client) IsRemoving() bool { return c.removing.Load() > 0 }
