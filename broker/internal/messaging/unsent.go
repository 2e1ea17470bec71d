package messaging

import "github.com/mirrormq/mirrormq/broker/internal/storage/gateway"

// A closing channel holds more messages than its client has seen. The others wait in the outbox, behind
// a shared prefetch, or for the window of AMQP 1.0. If their return counted against the delivery limit, a
// client that reconnects a few times would make the queue drop them unseen.
//
// So only a delivery that has got its tag, and awaits an ack, counts as failed. A delivery without an ack
// never does: it is settled once it is written. All messages are still marked as redelivered, because the
// writer may be writing one of them during the close.

// ReleaseAtClose makes the channel's end count as a failure of none of its messages, as if the client had
// settled them as Released. Settling them first would let the queue deliver them to this channel again.
func (ch *Channel) ReleaseAtClose() { ch.releases = true }

// failedDeliveries returns the argument of Group.EndChannel for each of the channel's groups. It costs O(unacked).
func (ch *Channel) failedDeliveries() map[*groupBuffer]gateway.Failed {
	if len(ch.groups) == 0 {
		return nil
	}
	failed := make(map[*groupBuffer]gateway.Failed, len(ch.groups))
	for _, b := range ch.groups {
		failed[b] = gateway.Failed{}
	}
	if ch.releases {
		return failed
	}
	add := func(d unackedDelivery) {
		if from := d.channelQueue; from.stream == nil && failed[from.buffer] != nil {
			failed[from.buffer].Add(from.queue.ID, d.message)
		}
	}
	if ch.transactions.open != nil {
		for _, s := range ch.transactions.open.settled {
			add(s.delivery)
		}
	}
	ch.unacked.mu.Lock()
	defer ch.unacked.mu.Unlock()
	ch.unacked.each(func(c *chunk, _, bit uint64) { add(c.entries[bit]) })
	return failed
}
