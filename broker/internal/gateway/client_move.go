package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Adopt returns the ops by which another group takes over queues, and which of them the group doesn't have.
// number is theirs there: see queue.AppendAdopt.
func (c *Client) Adopt(ctx context.Context, queues []entry.QueueID, number uint64) (ops []byte, missing []entry.QueueID, err error) {
	ask := Message{Kind: MsgAdopt, M: number}
	for _, q := range queues {
		ask.Numbers = append(ask.Numbers, uint64(q))
	}
	m, err := c.callAndWait(ctx, ask)
	if err != nil {
		return nil, nil, err
	}
	for _, q := range m.Numbers {
		missing = append(missing, entry.QueueID(q))
	}
	return m.Ops, missing, nil
}

// Expiries are for how long messages of a queue have yet to live: 0 for those that don't expire, else the
// milliseconds that are left, plus 1.
func (c *Client) Expiries(ctx context.Context, q entry.QueueID, ranges []entry.Range) ([]uint64, error) {
	m, err := c.callAndWait(ctx, Message{Kind: MsgExpiries, Queue: q, Ranges: ranges})
	if err != nil {
		return nil, err
	}
	return m.Numbers, nil
}

// What N of MsgDetach asks for beside, of a queue that goes to another group.
const (
	DetachLeaves = 1 + iota // the consumer goes after it
	DetachOthers            // all consumers but the mover's get nothing more
)

// MoverPriority is that of the consumer that brings a queue's messages to its next group. The clients' go first.
const MoverPriority = queue.MoverPriority

// Expel has the clients' consumers of a queue that is in another group get nothing more here: their connections may take
// long to attach them there.
func (c *Client) Expel(ctx context.Context, q entry.QueueID) error {
	_, err := c.callAndWait(ctx, Message{Kind: MsgDetach, Consumer: queue.Consumer{Queue: q}, N: DetachOthers})
	return err
}

// AwaitDeadLetters waits until the messages of a queue that are dead by now are dead-lettered.
func (c *Client) AwaitDeadLetters(ctx context.Context, q entry.QueueID) error {
	_, err := c.callAndWait(ctx, Message{Kind: MsgAwaitDeadLetters, Queue: q})
	return err
}

// Leave is Detach for a consumer that goes after its queue: nobody else becomes the active one here.
func (c *Client) Leave(id queue.ConsumerID, done func()) { c.detach(id, DetachLeaves, done) }

// Precedence is that of a consumer, to be attached with to the next group of its queue: see queue.Consumer.
func (c *Client) Precedence(id queue.ConsumerID) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.mu.consumers.all[id]; f != nil {
		return f.Precedence
	}
	return 0
}
