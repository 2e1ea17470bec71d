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
