package declare

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// delayQueue returns the queue in which an exchange keeps delayed messages, or nil.
func (c *Client) delayQueue(exchange string) (q *topology.Queue) {
	c.Broker.Metadata.View(func(s *topology.State) { q = topology.DelayQueue(s, c.Vhost, exchange) })
	return q
}

// delayQueueNamed returns the delay queue that a client means by "amq.delayed.EXCHANGE", or nil.
func (c *Client) delayQueueNamed(name string) *topology.Queue {
	exchange, found := topology.CutDelayQueue(name)
	if !found {
		return nil
	}
	return c.delayQueue(exchange)
}

// held returns the number of messages in a delay queue, which may be nil or deleted.
func (c *Client) held(ctx context.Context, q *topology.Queue) (uint64, error) {
	if q == nil {
		return 0, nil
	}
	n, err := c.Broker.Metadata.MessageCount(ctx, q)
	if errors.Is(err, queue.ErrNoQueue) {
		return 0, nil
	}
	return n, err
}

// heldForDeletion returns the number of delayed messages that would end with an exchange. If-unused allows none.
func (c *Client) heldForDeletion(ctx context.Context, exchange string, ifUnused bool) (uint64, error) {
	n, err := c.held(ctx, c.delayQueue(exchange))
	if ifUnused && n > 0 {
		return 0, amqp.PreconditionFailed("exchange '%s' in vhost '%s' in use: it holds delayed messages (%d)", exchange, c.Vhost, n)
	}
	return n, err
}

// countHeld answers the passive declaration of a delay queue, with the number of all its messages.
func (d *Declarer) countHeld(ctx context.Context, name string, answer func(QueueInfo)) error {
	d.Channel.Run(ctx, func(ctx context.Context) error {
		n, err := d.Client.held(ctx, d.Client.delayQueueNamed(name))
		if err == nil {
			answer(QueueInfo{Name: name, Messages: Count32(n)})
		}
		return err
	})
	return nil
}
