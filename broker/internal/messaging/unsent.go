package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A closing channel may hold messages that its client has never seen. They are still in the outbox, or they are held
// back by a prefetch that several consumers share, or by the flow control of AMQP 1.0. The close requeues them. If
// that counted as a failed delivery, a client that reconnects a few times would use up their delivery limit, and the
// queue would drop them unseen.
//
// So only a delivery that has got its tag, and awaits an ack, counts as failed. A delivery to a no-ack consumer
// never counts as failed: it is settled once it is written. All messages are still marked as redelivered, because
// the writer may be writing one of them during the close.
//
// No delivery counts as failed if the broker sends the client away, as it does when it stops or drains. No message has
// caused that, and a rolling restart would otherwise use up the limits of all prefetched messages.

// ReleaseAtClose makes the channel's close count against no message's delivery limit, as if the client had settled all
// messages as Released. The protocol can't simply settle them that way before the close: the channel would still be
// open, so the queue could deliver them to it again.
func (ch *Channel) ReleaseAtClose() { ch.releases = true }

// noteOrderlyClose is called when the client itself closes the channel or its connection. A client may have declared
// that it reports each failure before that: see entry.ReleaseOnCloseProperty.
func (ch *Channel) noteOrderlyClose() {
	if ch.conn.properties[entry.ReleaseOnCloseProperty] == true {
		ch.ReleaseAtClose()
	}
}

// failedDeliveries returns the channel's deliveries that count as failed: the unacked ones,
// and those that only the open transaction has settled. It costs O(unacked).
func (ch *Channel) failedDeliveries() gateway.Failed {
	if len(ch.groups) == 0 {
		return nil
	}
	failed := gateway.Failed{} // A nil set would stand for all messages.
	if ch.releases || ch.conn.isVisitor || ch.conn.life.sentAway.Load() {
		return failed
	}
	add := func(d unackedDelivery) {
		if from := d.channelQueue; from.stream == nil {
			failed.Add(from.queue.ID, d.message)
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
