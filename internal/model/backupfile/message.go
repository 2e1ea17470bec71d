package backupfile

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Message is a message's content and its state in each queue that holds it.
type Message struct {
	Copies  []Copy
	Content []byte // an encoded entry.Content
}

// Copy is a message's state in one queue. It is not a replica.
type Copy struct {
	Queue      entry.QueueID
	Deliveries uint32 // the delivery count: the requeues that count against a delivery limit
	// Redelivered is true if the message may have been delivered before. Copy.Dropped is true if the
	// message is waiting to be dead-lettered.
	Redelivered, Dropped bool
	// Expires is true if the message has a TTL. Copy.Left is then the remaining time.
	Expires bool
	Left    time.Duration
	// Due is when a delayed message becomes ready, in Unix milliseconds, or 0. Copy.Retry is true if the message
	// waits for a retry. If a delayed message waits for no retry, it has never been ready, and its TTL (Copy.Left)
	// begins to run only at the due time.
	Due   int64
	Retry bool
	// Acquired counts all requeues of the message, whether or not they count against a delivery limit. It is 0
	// unless the queue keeps that count, as it does for delayed retries.
	Acquired uint16
}

const (
	flagRedelivered = 1 << iota
	flagDropped
	flagExpires
	flagDelayed
	flagRetry
	flagAcquired
)

// AppendMessage appends the encoding of m to dst.
func AppendMessage(dst []byte, m *Message) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Copies)))
	for i := range m.Copies {
		c := &m.Copies[i]
		dst = binary.LittleEndian.AppendUint64(dst, uint64(c.Queue))
		flags := byte(0)
		// The list is in the order of the flag constants.
		for bit, is := range []bool{c.Redelivered, c.Dropped, c.Expires, c.Due != 0, c.Retry, c.Acquired > 0} {
			if is {
				flags |= 1 << bit
			}
		}
		dst = binary.AppendUvarint(append(dst, flags), uint64(c.Deliveries))
		if c.Expires {
			dst = binary.AppendUvarint(dst, uint64(c.Left.Milliseconds()))
		}
		if c.Due != 0 {
			dst = binary.AppendUvarint(dst, uint64(c.Due))
		}
		if c.Acquired > 0 {
			dst = binary.AppendUvarint(dst, uint64(c.Acquired))
		}
	}
	return append(binary.AppendUvarint(dst, uint64(len(m.Content))), m.Content...)
}

var errMessage = errors.New("a malformed message")

// cutMessage decodes the first message of b into m. m.Content aliases b.
func cutMessage(b []byte, m *Message) (rest []byte, err error) {
	// number takes the next uvarint off b. After a failure, err stays set, and each further call returns 0.
	number := func() uint64 {
		n, w := binary.Uvarint(b)
		if w <= 0 {
			err, b = errMessage, nil
			return 0
		}
		b = b[w:]
		return n
	}
	m.Copies = m.Copies[:0]
	for copies := number(); copies > 0 && err == nil; copies-- {
		if len(b) < 9 { // 8 bytes of the queue's id, and 1 byte of flags
			return nil, errMessage
		}
		c, flags := Copy{Queue: entry.QueueID(binary.LittleEndian.Uint64(b))}, b[8]
		b = b[9:]
		c.Redelivered, c.Dropped, c.Expires = flags&flagRedelivered != 0, flags&flagDropped != 0, flags&flagExpires != 0
		// Each number is capped to fit its field. A queue counts deliveries in 16 bits, and reserves the highest
		// value.
		c.Deliveries = uint32(min(number(), math.MaxUint16-1))
		if c.Expires {
			c.Left = time.Duration(min(number(), math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
		}
		if flags&flagDelayed != 0 {
			c.Due = int64(min(number(), math.MaxInt64))
			c.Retry = c.Due != 0 && flags&flagRetry != 0
		}
		if flags&flagAcquired != 0 {
			c.Acquired = uint16(min(number(), math.MaxUint16))
		}
		m.Copies = append(m.Copies, c)
	}
	size := number()
	if err != nil || size > uint64(len(b)) {
		return nil, errMessage
	}
	m.Content = b[:size]
	return b[size:], nil
}

// MarkRedelivered sets the redelivered flag in all of the message's queues.
func (m *Message) MarkRedelivered() {
	for i := range m.Copies {
		m.Copies[i].Redelivered = true
	}
}
