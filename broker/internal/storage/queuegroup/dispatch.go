package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/queue"
)

// deliveries owns the deliveries of the current round, until they are sent to their gateways.
type deliveries struct {
	replica   *replica.Replica
	deaths    *deaths.Tracker
	consumers *consumers
	requeues  *requeues
	server    *gateway.Server
	cluster   Cluster // nil for an in-memory group

	// receivers lists the sessions with deliveries to send at the end of the round.
	receivers []*sessionChannels
	// afterDispatch holds the replies that must follow the deliveries of this round.
	afterDispatch []func()
}

// follow is called when this broker stops leading. It drops the deliveries and replies that are not sent yet.
func (ds *deliveries) follow() {
	clear(ds.receivers)
	ds.receivers, ds.afterDispatch = ds.receivers[:0], nil
}

// dispatch gives ready messages to consumers. queue.Dispatcher decides which consumer gets which
// message.
func (ds *deliveries) dispatch() {
	queue.GiveWay(ds.replica.Dispatcher, ds.tellRank)
	ds.replica.Dispatcher.NewlyActive(ds.activate)
	ds.replica.Dispatcher.DispatchPending(ds.deliver)
}

// activate notifies a gateway that its consumer has become the queue's single active consumer. The notice is an
// extra attachReply with the consumer's new rank, and precedes any delivery. To keep the queue's order, the consumer
// waits until its predecessor's messages are requeued.
func (ds *deliveries) activate(id queue.ConsumerID) {
	// The pause below lasts only until the earlier submissions are applied. The predecessor's requeue may still be
	// among the group's own ops, so submit those first.
	if len(ds.replica.OwnOps) > 0 {
		ds.replica.ProposeOwn()
	}
	ds.requeues.pauseUntilApplied(id)
	if ds.replica.IsElsewhere(ds.consumers.byID[id].Queue) {
		// The queue is being relocated, and this consumer is about to attach in the new group. Another consumer may
		// be active there already. So this one stays paused, and is not told that it is active.
		ds.replica.Dispatcher.Pause(id)
		return
	}
	ds.tellRank(id)
}

// tellRank sends a consumer's new rank to its gateway.
func (ds *deliveries) tellRank(id queue.ConsumerID) {
	ds.consumers.byID[id].session.gateway.Send(ds.attachReply(id, nil))
}

// attachReply returns a reply with a consumer's rank (its queue.Consumer.Precedence). The gateway keeps
// the rank for the next leader, so that the same consumer stays active after a change of leader.
func (ds *deliveries) attachReply(id queue.ConsumerID, err error) *groupmsg.Reply {
	return groupmsg.Attached{Consumer: id, Precedence: ds.replica.Dispatcher.Precedence(id), Err: err}.Reply()
}

// deliver buffers a delivery, which is sent to its gateway at the end of the round.
func (ds *deliveries) deliver(d queue.Delivery) {
	c := ds.consumers.byID[d.Consumer]
	if d.NoAck {
		// The dispatcher doesn't track no-ack deliveries. So the consumer's record keeps the id until the gateway has
		// written the message to the client's socket. A message that is never written can then be requeued.
		c.unwritten.Add(d.Message)
		c.traffic.DeliveredNoAck++
	} else {
		c.traffic.Delivered++
	}
	if d.Redelivered {
		c.traffic.Redelivered++
	}
	if len(c.session.pending) == 0 {
		ds.receivers = append(ds.receivers, c.session)
	}
	c.session.pending = append(c.session.pending, d)
}

func (ds *deliveries) sendDeliveries() {
	for _, to := range ds.receivers {
		ds.send(to.gateway, to.pending)
		clear(to.pending)
		to.pending = to.pending[:0]
	}
	clear(ds.receivers)
	ds.receivers = ds.receivers[:0]
}

// send sends deliveries to a gateway.
func (ds *deliveries) send(to *gateway.Session, deliveries []queue.Delivery) {
	to.Deliver(deliveries, ds.inlineBodies(to, deliveries))
}

// removeDeadNow removes the expired and surplus messages now, instead of at the end of the round. Afterwards, the
// deaths.Tracker knows every message that must be dead-lettered.
//
// As at the end of a round, waiting consumers first get the messages that they can take. Their deliveries are sent
// at once. If the deliveries stayed buffered and a gateway resumed later in this round, that gateway would miss
// them, and no other consumer would get them.
func (ds *deliveries) removeDeadNow() {
	if ds.replica.Dispatcher == nil || ds.replica.Loop.Err() != nil || ds.server.Recovering() {
		return
	}
	ds.replica.Dispatcher.AdvanceClock(ds.replica.Time())
	ds.dispatch()
	ds.sendDeliveries()
	ds.deaths.RemoveDead()
}

// maxInlineToMirror limits the body bytes that are sent with deliveries to a broker that has a replica of the group.
// If the bodies are not sent, that broker reads them from its replica. For that to work, the leader must send every
// entry and every new commit index to that replica at once, although it could otherwise save messages by sending
// them later. Up to this size, it is cheaper to send the bodies with the deliveries.
const maxInlineToMirror = 16 << 10

// inlineBodies returns the bodies to send along with deliveries. It returns none if the receiving broker has a complete
// replica of the group, unless that broker is remote and the bodies are small (maxInlineToMirror). It takes only bodies
// that are in memory, up to gateway.MaxInlineBytes, and only if the lane has capacity for them. The receiver fetches
// the rest, or reads them from its replica.
func (ds *deliveries) inlineBodies(to *gateway.Session, deliveries []queue.Delivery) [][]byte {
	if ds.cluster == nil { // The group is in memory.
		return nil
	}
	hasCompleteReplica := ds.cluster.Votes(ds.replica.ID, to.Broker())
	if hasCompleteReplica && (to.IsLocal() || !areSmall(deliveries)) {
		return nil
	}
	bodies := make([][]byte, len(deliveries))
	size := 0
	for i := range deliveries {
		ref := deliveries[i].Ref
		payload, there := ds.replica.Bodies.Recent(ref.Index)
		if !there || size+int(ref.Size) > gateway.MaxInlineBytes {
			continue
		}
		bodies[i], _ = ref.In(payload) // The receiver's own read reports an error.
		size += int(ref.Size)
	}
	if size > 0 && ds.cluster.HasRoom(to.Broker(), size) {
		return bodies
	}
	return nil
}

func areSmall(deliveries []queue.Delivery) bool {
	size := 0
	for i := range deliveries {
		size += int(deliveries[i].Ref.Size)
	}
	return size <= maxInlineToMirror
}
