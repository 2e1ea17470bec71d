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

// get takes one message for a channel (basic.get). The loop must not block, so get never waits in place. Its closure
// "take" either replies, or registers itself to run again from the top after a wait. The first matching row applies:
//
//	situation                                        take
//	no client would receive the reply                gives up without a reply
//	this leader is still recovering                  waits for the end of the recovery
//	a requeue or a deletion is pending, and (*)      waits until it is applied, and confirms the leadership
//	a message can be delivered                       replies with it
//	the next message is above the high-water mark    commits a higher mark, unless the queue is arriving
//	messages may still come from a former group      waits for them: see getAwaitsArrival
//	the queue looks empty, and (*)                   waits for earlier publishes, and confirms the leadership
//	the queue is empty                               replies ErrNoMessage
//
// (*) The leadership is not confirmed yet. A request needs at most one of these two waits, after which the argument
// leadershipConfirmed stays true. ErrNoMessage depends on it, because a deposed leader may lack the latest publishes.
func (gs *gets) get(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	q, channel, noAck := m.Queue, m.Channel, m.NoAck()
	// The request may have waited. If the channel has closed or its gateway is resuming, no client
	// would receive the message.
	isWaiting := func() bool {
		return channelsOf(from).isOpen(channel) && from.Served() && gs.replica.Dispatcher != nil
	}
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
		// Requeued messages must come first, and a deletion by x-expires decides whether the queue still exists.
		// AfterReadIndex also waits until those ops are applied.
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
			// Messages are ready, but the next one is above the high-water mark, which the op Reserve raises. In a
			// queue that is still arriving, the ready messages may be waiting for older ones from the former group. A
			// higher mark would not help then.
			gs.replica.OwnOps = gs.replica.Dispatcher.AppendReserves(gs.replica.OwnOps)
			if len(gs.replica.OwnOps) > 0 {
				gs.replica.ProposeOwn()
			}
			gs.replica.Loop.After(func() { take(leadershipConfirmed) })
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
