package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A queue takes its unacked messages back if it counts their broker as lost. A late ack still deletes such a
// message, and every copy that the group has sent to this connection precedes the ack's result. So once the ack is
// stored, the connection has seen the last of the message. MQTT's QoS 2 relies on that, and asks here for the
// exceptions.

// Handout holds the circumstances of a delivery.
type Handout struct {
	queue *topology.Queue // the record that names the delivering group
	epoch uint32          // see delivery.epoch
}

// MayComeAgain reports whether the channel's queue may deliver a message again, although the channel has acked it.
// Only the reader calls it. REQUIRES: AwaitStored has returned true since the ack.
func (ch *Channel) MayComeAgain(ctx context.Context, tag uint64, h Handout) bool {
	isIgnored := !ch.IsOpen() || ch.unacked.mayHaveExpired(tag)
	mayBeHeldBack := h.epoch != ch.conn.service.config.Pause.Epoch() // A stale copy can fall behind: see stale.go.
	return isIgnored || mayBeHeldBack || ch.conn.mayHaveLeft(ctx, h.queue)
}

// mayHaveLeft reports whether a queue has left the group that q names. That group passes a message that it has
// taken back on to the next one. An ack follows it, but may come too late.
//
// A queue switches only after all brokers have seen it held. So only a held queue's record may be outdated.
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
	return now.Group != q.Group || now.Arrival != q.Arrival
}

// IsStillArriving reports whether a former group may still pass messages on to a delivery's queue. Such messages
// come after newer ones. Safe from any goroutine.
func (c *Connection) IsStillArriving(h Handout) bool {
	return c.service.routing.CurrentRecord(h.queue).Former != 0
}
