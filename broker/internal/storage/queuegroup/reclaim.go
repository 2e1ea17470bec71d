package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/queue"
)

// A consumer of AMQP 1.0 gets only as many messages as its client has asked for. That number is its credit. The
// dispatcher has no separate field for it. Each delivery raises a consumer's count of "unwritten" deliveries, and the
// dispatcher delivers while that count is below MaxUnwritten. The consumer's connection grants credit by lowering the
// count. So the credit is MaxUnwritten minus the count.

// serveReclaim answers a groupmsg.Reclaim, which takes back a consumer's unused credit. The answer follows the
// deliveries of this round. If the client asks for a drain, it wants to use its credit for the available messages
// first. Then the answer also waits until the earlier publishes are applied, and until the dispatcher has delivered
// them.
func (ds *deliveries) serveReclaim(from *gateway.Session, m groupmsg.Reclaim, done func()) {
	answer := from.IfServed(func() {
		if c := ds.consumers.byID[m.Consumer]; c != nil {
			// Reattach only sets the count of unwritten deliveries. MaxUnwritten leaves the consumer no credit.
			ds.replica.Dispatcher.Reattach(c.ID, c.MaxUnwritten)
		}
		done()
	})
	ds.server.AfterRecovery(func() {
		if !m.Drains {
			ds.afterDispatch = append(ds.afterDispatch, answer)
			return
		}
		from.AfterReadIndex(func() {
			ds.replica.Loop.After(func() { ds.afterDrain(m.Consumer, answer) })
		})
	})
}

// afterDrain calls done once the consumer has got all messages that it can get. A message above the delivery high-water
// mark must wait until a higher mark is committed (the op Reserve), so that may take several rounds.
func (ds *deliveries) afterDrain(id queue.ConsumerID, done func()) {
	ds.afterDispatch = append(ds.afterDispatch, func() {
		if ds.replica.Dispatcher.AwaitsReserve(id) {
			ds.afterDrain(id, done)
		} else {
			done()
		}
	})
}

// finishDispatch runs the callbacks in afterDispatch. The Group calls it after it has sent the round's deliveries.
func (ds *deliveries) finishDispatch() {
	waiting := ds.afterDispatch
	ds.afterDispatch = nil
	for _, f := range waiting {
		f()
	}
}
