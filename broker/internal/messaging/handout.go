package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// With QoS 2, an MQTT client must not get a message twice. But if a group's leader counts this broker as lost, it
// requeues the broker's unacked messages, and delivers them again. So the protocol remembers each message, and drops
// further copies of it. It may forget the message once no further copy can come.
//
// That is usually so once the message's ack is stored, for two reasons:
//
//  1. Even a late ack deletes the message.
//  2. Each copy that the group has sent to this connection arrives before the ack's result.
//
// MayComeAgain reports the exceptions:
//
//   - The ack had no effect, because the channel was closed or the consumer timeout had requeued the message.
//   - This process was paused, so the writer may still hold a copy back.
//   - The queue was relocated to another group.

// Handout records which group made a delivery, and when.
type Handout struct {
	queue *topology.Queue // the record that names the delivering group
	epoch uint32          // how often this process had been paused when the delivery arrived
}

// MayComeAgain reports whether the channel's queue may deliver a message again, although the channel has acked it.
// Only the reader calls it. REQUIRES: AwaitStored has returned true since the ack.
func (ch *Channel) MayComeAgain(ctx context.Context, tag uint64, h Handout) bool {
	isIgnored := !ch.IsOpen() || ch.unacked.mayHaveExpired(tag)
	mayBeHeldBack := h.epoch != ch.conn.service.config.Pause.Epoch() // See stale.go.
	return isIgnored || mayBeHeldBack || ch.conn.mayHaveLeft(ctx, h.queue)
}

// mayHaveLeft reports whether a queue has left the group that its record q names. If so, an acked message may come
// again: the old group may have requeued it before the ack arrived, and the relocation takes requeued messages to the
// new group. The new group may then deliver the message before this broker has forwarded the ack to it.
//
// The local topology may lag. But a relocation begins with a hold (topology.Queue.Next), and the queue switches
// groups only after all brokers have seen that hold. So the topology needs a refresh only if it shows a hold.
func (c *Connection) mayHaveLeft(ctx context.Context, q *topology.Queue) bool {
	now := c.service.routing.CurrentRecord(q)
	if now.Next != 0 {
		var err error
		c.WaitFor(func() { err = c.service.metadata.Refresh(ctx) })
		if err != nil {
			return true
		}
		now = c.service.routing.CurrentRecord(q)
	}
	// Arrival is the index of the entry that last changed Group, so it reveals a queue that has left and come back.
	return now.Group != q.Group || now.Arrival != q.Arrival
}

// IsStillArriving reports whether a former group may still pass messages on to a delivery's queue. Such messages
// come after newer ones. Safe from any goroutine.
func (c *Connection) IsStillArriving(h Handout) bool {
	return c.service.routing.CurrentRecord(h.queue).Former != 0
}
