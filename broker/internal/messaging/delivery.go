package messaging

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// delivery is a message on its way to a client. It holds only a reference to the body. The writer
// reads the body when it encodes the delivery.
type delivery struct {
	to          *consumer
	message     entry.MessageID
	ref         entry.Ref
	annotations entry.Annotations
	group       entry.GroupID // its log has the body; 0 for a stream's message
	deliveries  uint32        // the message's earlier requeues that count as failed deliveries
	remaining   uint32        // for Get, the messages left in the queue; for a stream's chunk, its messages
	epoch       uint32        // how often this process had been paused when the delivery arrived: see stale.go
	acquired    uint16        // all its requeues, even after a consumer timeout; 0 if the queue has not kept this count
	redelivered bool
	// isEnd marks the answer to Cancel, which is queued after the consumer's last delivery.
	// Such a delivery has no message.
	isEnd bool
	// isMark says that a stream's consumer gets a mark, which tells it its position, instead of a message: see
	// streams.Marks.
	isMark bool
}

// History returns how often the message has come back to its queue. Call it only within Sink.AppendDelivery or
// Puller.Encode.
func (d *Delivery) History() convert.History {
	return convert.History{Redelivered: d.Redelivered, Returns: d.of.returns(), Failures: d.of.deliveries}
}

// returns counts all requeues of the message. The queue may have counted only the failed deliveries.
func (d *delivery) returns() uint32 { return max(d.deliveries, uint32(d.acquired)) }

// withCounts adds the headers that count how often a message has come back to its queue:
//
//   - A quorum queue adds x-delivery-count and x-acquired-count, as in RabbitMQ 4.3. So does a queue with delayed retry.
//   - Other queues add none, although they count too. Some libraries refuse a header that is not text.
func (d *delivery) withCounts(properties []byte) []byte {
	add := func(name string, n int64) {
		properties = amqp.RawProperties(properties).AppendWithInteger(make([]byte, 0, len(properties)+32), name, n)
	}
	retry := queueargs.Retry(d.to.queue)
	if d.to.queue.Type != "quorum" && (d.acquired == 0 || !retry.Enabled()) {
		return properties
	}
	if d.deliveries > 0 {
		add("x-delivery-count", int64(d.deliveries))
	}
	if d.returns() > 0 && !d.to.channel.conn.isLink { // A link would pass the header on.
		add("x-acquired-count", int64(d.returns()))
	}
	return properties
}

// output is the outbox of a connection, and outgoing is one of its batches.
type (
	output   = outbox.Outbox[delivery, bodyOutput]
	outgoing = outbox.Batch[delivery, bodyOutput]
)

// spareDeliveries holds the slices of deliveries that idle outboxes have given up for reuse: see outbox.Outbox.Init.
var spareDeliveries sync.Pool

// upcoming holds the deliveries whose bodies the writer will read next.
type upcoming []delivery

// Len and At implement gateway.UpcomingBodies. They have pointer receivers, so the conversion to
// that interface allocates nothing.
func (u *upcoming) Len() int { return len(*u) }

// At returns the location of the i-th delivery's body, or false if it is not in the log.
func (u *upcoming) At(i int) (entry.GroupID, entry.Ref, bool) {
	d := &(*u)[i]
	if d.isEnd || d.to.stream != nil {
		return 0, entry.Ref{}, false
	}
	return d.group, d.ref, true
}
