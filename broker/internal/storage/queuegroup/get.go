package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/queue"
)

// gets owns the requests for a single message (basic.get).
type gets struct {
	replica     *replica.Replica
	recorder    *counting.Recorder
	ttl         *queueTimers // the timers for x-expires
	requeues    *requeues
	relocations *relocations
	deliveries  *deliveries
	questions   *questions
	server      *gateway.Server
}

// get takes one message for a channel (basic.get).
func (gs *gets) get(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	q, channel, noAck := m.Queue, m.Channel, m.NoAck()
	// The request may have waited. If the channel has closed or its gateway is resuming, no client
	// would receive the message.
	isWaiting := func() bool {
		return channelsOf(from).isOpen(channel) && from.Served() && gs.replica.Dispatcher != nil
	}
	// take tries to answer, and runs again after each wait. It answers that the queue is empty only after a wait
	// that has confirmed this broker's leadership.
	var take func(leadershipConfirmed bool)
	take = func(leadershipConfirmed bool) {
		if !isWaiting() {
			return
		}
		if gs.server.Recovering() { // Nothing may be delivered yet.
			gs.server.AfterRecovery(func() { take(leadershipConfirmed) })
			return
		}
		gs.ttl.used(q)
		// Wait once for the pending ops of the queue. Requeued messages must come first, and a deletion by x-expires
		// decides whether the queue still exists. AfterReadIndex also waits until those ops are applied.
		if (gs.requeues.isPending(q) || gs.ttl.isDeleting(q)) && !leadershipConfirmed {
			from.AfterReadIndex(func() { take(true) })
			return
		}
		gs.deliveries.removeDeadNow() // A queue above its length limit must drop its oldest messages rather than deliver them.
		// Even with no-ack, the message counts as unacked at first. The gateway settles it after writing it.
		d, remaining, found := gs.replica.Dispatcher.Get(q, channel, false)
		switch {
		case found:
			traffic := gs.recorder.TrafficOf(q)
			if noAck {
				traffic.GotNoAck++
			} else {
				traffic.Got++
			}
			one := []queue.Delivery{d}
			reply(gateway.NewGetReply(one, gs.deliveries.inlineBodies(from, one), remaining))
		case remaining > 0 && !gs.relocations.isArriving(q):
			// Messages are ready, but the next one is above the high-water mark. Commit a higher mark (the op
			// Reserve), then retry. A queue that is still arriving from another group is left to the cases below.
			// Its ready messages may be waiting for older messages from that group, and a higher mark would not
			// help.
			gs.replica.OwnOps = gs.replica.Dispatcher.AppendReserves(gs.replica.OwnOps)
			if len(gs.replica.OwnOps) > 0 {
				gs.replica.ProposeOwn()
			}
			gs.replica.Loop.After(func() { take(leadershipConfirmed) })
		// The queue is being relocated to this group, and its former group may still have messages.
		case gs.relocations.getAwaitsArrival(q):
			gs.relocations.afterArrival(q, func() { take(leadershipConfirmed) })
		case leadershipConfirmed:
			gs.recorder.TrafficOf(q).GotNothing++
			reply(gateway.NewReply(gateway.ErrNoMessage))
		default:
			// The queue looks empty, but an earlier publish may not be applied yet, or another broker may be the
			// leader by now. afterRead waits until both are ruled out.
			gs.questions.afterRead(from, q, func() { take(true) })
		}
	}
	take(false)
}
