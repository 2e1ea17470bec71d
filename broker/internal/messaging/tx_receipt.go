package messaging

import (
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Receipt names a delivered message, so that a transaction on any connection to the cluster can ack it:
//
//  1. The consumer's channel gives the receipt (ReceiptOf).
//  2. Another channel publishes the results, acks the receipt (AckReceipt), and commits. The group treats that as a
//     late ack, which removes the message whoever holds it.
//  3. The consumer's channel settles the delivery with the outcome AckedByReceipt.
//
// A transaction on the consumer's own channel has three drawbacks. An alarm blocks its connection, and so all acks that
// could end the alarm. A refused publish closes the channel, and requeues all its deliveries. And the channel commits
// only one transaction at a time.
//
// A receipt is no secret. Its use needs the permission "read", which also allows a purge of the queue.
type Receipt string

// receiptFormat has the ids of the queue and the message. Both stay the same when the queue moves.
const receiptFormat = "%x.%x"

// hasReceipts excludes streams, whose acks remove nothing, and queues in memory, which store nothing.
func hasReceipts(q *topology.Queue) bool { return !q.IsStream() && !q.InMemory() }

// ReceiptOf reports whether a delivery is unacked, and returns its receipt. That is "" if its queue has no receipts.
func (ch *Channel) ReceiptOf(tag uint64) (_ Receipt, isUnacked bool) {
	d, isUnacked := ch.unacked.peek(tag)
	if !isUnacked || !hasReceipts(d.channelQueue.queue) {
		return "", isUnacked
	}
	return Receipt(fmt.Sprintf(receiptFormat, uint64(d.channelQueue.queue.ID), uint64(d.message))), true
}

// AckReceipt adds the ack of a message in the named queue to the open transaction. The commit then fails if a
// mandatory publish reaches no queue, and returns the first such message. A transaction takes one receipt.
func (ch *Channel) AckReceipt(name string, r Receipt) error {
	tx := ch.transactions.open
	if tx == nil || tx.hasReceipt {
		return amqp.PreconditionFailed("a receipt needs a transaction of its own")
	}
	var id, message uint64
	if _, err := fmt.Sscanf(string(r), receiptFormat, &id, &message); err != nil || message == 0 || message >= uint64(queue.FirstDelayed) {
		return amqp.PreconditionFailed("invalid receipt")
	}
	tx.hasReceipt = true
	q, err := ch.Declarer.QueueFor(name, users.Read)
	switch {
	case access.IsMissing(err): // The message has ended with its queue, but its results still count.
		return nil
	case err != nil:
		return err
	case q.ID != entry.QueueID(id) || !hasReceipts(q):
		return amqp.PreconditionFailed("the receipt is not from queue '%s' in vhost '%s', which may have been declared anew", q.Name, q.Vhost)
	}
	b := ch.conn.submitter.buffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	tx.settled = append(tx.settled, txSettlement{delivery: unackedDelivery{ch.getterQueue(q, b), entry.MessageID(message)}, to: Acked})
	ch.transactions.uncommitted.settlements.Add(1)
	return nil
}
