package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// gets owns the requests for a single message (basic.get).
type gets struct {
	replica    *replica.Replica
	recorder   *counting.Recorder
	ttl        *queueTimers // the timers for x-expires
	requeues   *requeues
	deliveries *deliveries
	questions  *questions
	server     *gateway.Server
}

// get takes one message for a channel (basic.get).
func (gs *gets) get(from *gateway.Session, m groupmsg.Get, witness groupmsg.Witness, reply func(*groupmsg.Reply)) {
	r := &getRequest{gets: gs, from: from, witness: witness, queue: m.Queue, channel: m.Channel, noAck: m.NoAck, reply: reply}
	r.try()
}

// getRequest is one basic.get that has no reply yet.
type getRequest struct {
	*gets
	from    *gateway.Session
	witness groupmsg.Witness
	queue   entry.QueueID
	channel queue.ChannelID
	noAck   bool
	reply   func(*groupmsg.Reply)

	// isConfirmed is set once the request has waited for the earlier submissions, and for a confirmation that this
	// broker leads. ErrNoMessage depends on it, because a deposed leader may lack the latest publishes.
	isConfirmed bool
}

// try either replies, or arranges to run again after a wait, because the loop must not block.
func (r *getRequest) try() {
	q := r.queue
	if !r.hasReceiver() {
		return
	}
	if r.server.Recovering() {
		r.server.AfterRecovery(r.try)
		return
	}
	r.ttl.used(q)
	// Requeued messages must come first, and a deletion by x-expires decides whether the queue still exists.
	hasPendingOp := r.requeues.isPending(q) || r.ttl.isDeleting(q)
	if hasPendingOp && !r.isConfirmed {
		r.from.AfterReadIndex(r.tryConfirmed)
		return
	}
	r.deliveries.removeDeadNow() // A queue above its length limit must drop its oldest messages rather than deliver them.
	// Even with no-ack, the message counts as unacked at first. The gateway settles it after writing it.
	d, remaining, found := r.replica.Dispatcher.Get(q, r.channel, false)
	switch {
	case found:
		r.deliver(d, remaining)
	case remaining > 0 && !r.replica.IsArriving(q):
		// Messages are ready, but the next one is above the high-water mark. In a queue that is still arriving, they
		// may instead be waiting for older ones from the former group. A higher mark would not help then.
		r.raiseHighWaterMarks()
		r.replica.Loop.After(r.try)
	case !r.isConfirmed:
		// The queue looks empty, but an earlier publish may not be applied yet, or another broker may lead by now.
		r.questions.afterRead(r.from, q, r.witness, r.tryConfirmed)
	default:
		r.recorder.TrafficOf(q).GotNothing++
		r.reply(groupmsg.NewReply(groupmsg.ErrNoMessage))
	}
}

func (r *getRequest) tryConfirmed() {
	r.isConfirmed = true
	r.try()
}

// hasReceiver reports whether a client would still receive the reply. During a wait, the channel may have closed, or
// its gateway may have begun to resume.
func (r *getRequest) hasReceiver() bool {
	return channelsOf(r.from).isOpen(r.channel) && r.from.Served() && r.replica.Dispatcher != nil
}

func (r *getRequest) deliver(d queue.Delivery, remaining uint64) {
	traffic := r.recorder.TrafficOf(r.queue)
	if r.noAck {
		traffic.GotNoAck++
	} else {
		traffic.Got++
	}
	one := []queue.Delivery{d}
	r.reply(groupmsg.Got{Deliveries: one, Bodies: r.deliveries.inlineBodies(r.from, one), Remaining: remaining}.Reply())
}

// raiseHighWaterMarks proposes the ops Reserve that the dispatcher needs.
func (gs *gets) raiseHighWaterMarks() {
	gs.replica.OwnOps = gs.replica.Dispatcher.AppendReserves(gs.replica.OwnOps)
	if len(gs.replica.OwnOps) > 0 {
		gs.replica.ProposeOwn()
	}
}
