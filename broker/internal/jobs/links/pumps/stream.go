package pumps

import (
	"hash/crc32"
	"maps"
	"slices"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// StreamOffset is the consumer argument that says where to begin in a stream, and the header with an offset.
const StreamOffset = "x-stream-offset"

// StreamCursor follows one attempt's deliveries and acks through a source that may be a stream. A stream
// forgets its readers, so only the cursor knows where to go on. Its methods are safe from any goroutine,
// and those that a consumer calls do nothing on nil.
type StreamCursor struct {
	// Start, if not nil, replaces the shovel's own x-stream-offset in the first consumer.
	Start any
	// OnStream is called when a refusal shows that the source is a stream.
	OnStream func()
	// OnGap, if not nil, is called when the offsets from "wanted" up to "next" are missing.
	OnGap func(wanted, next int64)
	Moved chan struct{} // signals that the result of the method position may have changed
	mu    struct {
		sync.Mutex
		follows  bool // the header x-stream-offset of a delivery counts as its offset
		next     int64
		previous streamMessage    // the latest message that this attempt or an earlier one has received
		unacked  []streamDelivery // oldest first. Invariant: their offsets are below next, which is 0 before the first one.
	}
}

type streamDelivery struct {
	tag    uint64
	offset int64
	before uint32 // the checksum of the message at the offset before, or 0
}

// streamMessage recognizes a message of a stream. A checksum of 0 means that it is unknown.
type streamMessage struct {
	offset   int64
	checksum uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// StreamChecksum is a part of a stored position, so it must stay the same. It leaves out the headers, to which
// a broker may add.
func StreamChecksum(d *amqp091.Delivery) uint32 {
	sum := crc32.Checksum(d.Body, castagnoli)
	sum = crc32.Update(sum, castagnoli, []byte(d.MessageId))
	return max(sum, 1)
}

// Resume begins at a stored offset. It takes the checksum of the message before that, or 0.
func (c *StreamCursor) Resume(offset int64, before uint32) {
	c.Start = offset
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.previous = streamMessage{offset: offset - 1, checksum: before}
}

// recognize records that the source has refused what only a stream refuses.
func (c *StreamCursor) recognize() {
	if c != nil {
		c.Follow()
		c.OnStream()
	}
}

// Follow makes the cursor take each delivery's x-stream-offset as its offset.
func (c *StreamCursor) Follow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.follows = true
}

// arguments returns the arguments of the next basic.consume. It does not change the given table.
func (c *StreamCursor) arguments(given amqp091.Table) amqp091.Table {
	if c == nil {
		return given
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	start := c.Start
	if c.mu.next > 0 {
		start = c.mu.next
	}
	if start == nil {
		return given
	}
	arguments := amqp091.Table{}
	maps.Copy(arguments, given)
	arguments[StreamOffset] = start
	return arguments
}

func (c *StreamCursor) delivered(d *amqp091.Delivery) {
	offset, hasOffset := d.Headers[StreamOffset].(int64)
	if c == nil || !hasOffset {
		return
	}
	if wanted := c.advance(d, offset); offset > wanted && c.OnGap != nil {
		c.OnGap(wanted, offset)
	}
}

// advance records a delivery. It returns the offset that was due, or the delivery's own if that is unknown.
func (c *StreamCursor) advance(d *amqp091.Delivery, offset int64) (wanted int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.follows {
		return offset
	}
	wanted = offset
	if _, resumed := c.Start.(int64); resumed || c.mu.next > 0 {
		wanted = c.mu.previous.offset + 1
	}
	if c.mu.next == 0 {
		c.Signal()
	}
	delivery := streamDelivery{tag: d.DeliveryTag, offset: offset}
	if c.mu.previous.offset == offset-1 {
		delivery.before = c.mu.previous.checksum
	}
	c.mu.unacked = append(c.mu.unacked, delivery)
	c.mu.previous = streamMessage{offset: offset, checksum: StreamChecksum(d)}
	c.mu.next = offset + 1
	return wanted
}

// acked records messages that the destination has stored.
func (c *StreamCursor) acked(acks []ack) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.unacked) == 0 {
		return
	}
	for _, a := range acks {
		c.mu.unacked = slices.DeleteFunc(c.mu.unacked, func(d streamDelivery) bool {
			return d.tag == a.tag || (a.multiple && d.tag < a.tag)
		})
	}
	c.Signal()
}

// Position returns the offset of the oldest message that the destination may lack, and the checksum of the message
// before it. So a message that is set aside holds the position back. isKnown is false before the first delivery.
func (c *StreamCursor) Position() (offset int64, before uint32, isKnown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.unacked) > 0 {
		return c.mu.unacked[0].offset, c.mu.unacked[0].before, true
	}
	return c.mu.next, c.mu.previous.checksum, c.mu.next > 0
}

// Signal wakes the receiver of Moved.
func (c *StreamCursor) Signal() {
	select {
	case c.Moved <- struct{}{}:
	default:
	}
}
