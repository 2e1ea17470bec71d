package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// ErrMalformed is returned for bytes that are not a batch, an op or a
// checkpoint.
var ErrMalformed = errors.New("queue: malformed")

// Op is one decoded op. Only the fields of its kind have a meaning. Slices alias the payload
// or the decoder's buffer until the next op is read.
type Op struct {
	Kind     Kind
	Queue    entry.QueueID   // all kinds except enqueues and session ops
	Offset   uint32          // enqueues: where the content starts in the payload
	Size     uint32          // enqueues: bytes of content
	Ranges   []entry.Range   // Settle, Return, Drop, Die; Purge: ids to keep; DeleteEmpty: ids that are not ready
	UpTo     entry.MessageID // Purge, Reserve
	IfEmpty  bool            // Delete
	Session  entry.SessionID // AddRecipient, RemoveRecipient
	Lifetime time.Duration   // EnqueueExpiring
	Messages int64           // ReportUnacked: by how much the unacked count has changed
	Bytes    int64           // ReportUnacked: the same in bytes of bodies
	Capacity uint64          // ReportUnacked: how many more messages the consumers could receive
	Sequence uint64          // enqueues: the producer's sequence, 0 for none
	Priority uint8           // enqueues
	Restored restoredFields  // enqueues
	Former   entry.MessageID // enqueues: the id in the queue's former group; 0 unless the message moved
	Number   uint64          // Adopt, Depart, Abandon: see queueState.number
	Cause    Cause           // Die
	Death    Death           // Die: of the first message, without At; enqueues: Sequence is 0 unless it is a dead letter
	settled  uint64          // dead letters: see AppendDeadLetter
	settings []byte          // Create, Adopt, Configure
	arrival  []byte          // Adopt
	queues   []byte          // enqueues: 8 bytes each
	// producer is the producer key of an enqueue with a Sequence: see splitProducer. withoutUser is
	// the same key minus the user, as release 0.1.0 wrote it. It is nil if the key has no user.
	producer, withoutUser []byte
}

// Queues returns the number of queues that an enqueue names.
func (o *Op) Queues() int { return len(o.queues) / 8 }

// QueueAt returns the i-th queue that an enqueue names.
func (o *Op) QueueAt(i int) entry.QueueID {
	return entry.QueueID(binary.LittleEndian.Uint64(o.queues[8*i:]))
}

// Producer returns the producer of an enqueue with a Sequence. user is nil if it has none.
func (o *Op) Producer() (vhost, producer, user []byte) { return splitProducer(o.producer) }

// Settings decodes the settings of a Create.
func (o *Op) Settings() (Settings, error) { return parseSettings(o.settings) }

// Batch decodes a payload. Call NextSubmission, then NextOp until it returns false, and repeat.
// Batch decodes in place and checks every length. Its range buffer grows with the bytes actually
// read, never with a count that the payload claims. Decoding stops at the first error, which Err
// returns.
type Batch struct {
	Now     int64           // the leader's time, nanoseconds of the Unix epoch
	Session entry.SessionID // of the current submission
	Seq     uint64          // of the current submission

	payload []byte
	at      int // next byte of payload
	end     int // end of the current submission's ops
	ranges  []entry.Range
	err     error
}

// Open starts decoding payload, which must not change meanwhile. It reuses the range buffer.
func (b *Batch) Open(payload []byte) error {
	*b = Batch{payload: payload, ranges: b.ranges[:0]}
	switch {
	case len(payload) == 0:
	case uint64(len(payload)) > math.MaxUint32:
		return b.fail("a batch above 4 GiB")
	case payload[0] != batchVersion:
		return b.fail("batch version")
	case len(payload) < batchHeadSize:
		return b.fail("batch head")
	default:
		b.Now = int64(binary.LittleEndian.Uint64(payload[1:]))
		b.at, b.end = batchHeadSize, batchHeadSize
	}
	return nil
}

// close releases the payload, and the range buffer if it has grown too large to keep.
func (b *Batch) close() {
	b.payload = nil
	if cap(b.ranges) > 1<<16 {
		b.ranges = nil
	}
}

// Err returns the first decoding error, which wraps ErrMalformed.
func (b *Batch) Err() error { return b.err }

// NextSubmission goes to the next submission and skips ops of the current one that were not
// read. It returns false at the end and after an error.
func (b *Batch) NextSubmission() bool {
	if b.err != nil {
		return false
	}
	b.at = b.end
	if b.at == len(b.payload) {
		return false
	}
	b.end = len(b.payload)
	session := b.uint64()
	seq, size := b.uvarint(), b.uvarint()
	if b.err != nil || size > uint64(b.end-b.at) {
		b.fail("submission")
		return false
	}
	b.Session, b.Seq = entry.SessionID(session), seq
	b.end = b.at + int(size)
	return true
}

// NextOp reads the current submission's next op. It returns false at the
// submission's end and after an error.
func (b *Batch) NextOp(op *Op) bool {
	if b.at >= b.end || b.err != nil {
		return false
	}
	op.Kind, op.Sequence, op.Priority, op.Restored, op.Former = Kind(b.payload[b.at]), 0, 0, restoredFields{}, 0
	op.Death.Sequence = 0
	b.at++
	if op.Kind == DeadLetter && !b.deadLetter(op) {
		return false
	}
	if op.Kind == Restored && !b.restored(op) || op.Kind == Moved && !b.moved(op) || (op.Kind == ProducerSequence || op.Kind == UserProducerSequence) && !b.producerSequence(op) || op.Kind == Prioritized && !b.priority(op) {
		return false
	}
	if op.Kind == Enqueue {
		return b.enqueue(op)
	}
	if op.Kind == EnqueueExpiring {
		lifetime := b.uvarint()
		if lifetime > maxTTLMillis {
			b.fail("expiration")
			return false
		}
		op.Lifetime = time.Duration(lifetime) * time.Millisecond
		return b.enqueue(op)
	}
	id := b.uint64()
	op.Queue = entry.QueueID(id)
	switch op.Kind {
	case Settle, Return, Drop, DeleteEmpty:
		op.Ranges = b.rangeList()
	case Create, Adopt, Configure:
		if op.settings = b.bytes(); len(op.settings) > maxSettings {
			b.fail("size of settings")
		}
		if op.Kind == Adopt {
			if op.arrival = b.bytes(); len(op.arrival) >= 8 {
				op.Number = binary.LittleEndian.Uint64(op.arrival)
			}
		}
	case Die:
		b.dieFields(op)
	case Depart, Abandon:
		op.Number = b.uint64()
	case Delete:
		if b.at < b.end {
			op.IfEmpty = b.payload[b.at] == 1
			b.at++
		} else {
			b.fail("delete")
		}
	case Purge:
		op.UpTo = entry.MessageID(b.uvarint())
		op.Ranges = b.rangeList()
	case Reserve:
		op.UpTo = entry.MessageID(b.uvarint())
	case ReportUnacked:
		b.reportUnackedFields(op)
	case AddRecipient, RemoveRecipient:
		op.Queue, op.Session = 0, entry.SessionID(id)
	case MarkRedelivered, Arrived:
	default:
		b.fail("kind of op")
	}
	return b.err == nil
}

func (b *Batch) enqueue(op *Op) bool {
	n := b.uvarint()
	if n > uint64(b.end-b.at)/8 {
		b.fail("queues of an enqueue")
		return false
	}
	op.queues = b.payload[b.at : b.at+int(n)*8]
	b.at += int(n) * 8
	size := b.uvarint()
	if b.err != nil || size > uint64(b.end-b.at) {
		b.fail("content of an enqueue")
		return false
	}
	op.Offset, op.Size = uint32(b.at), uint32(size)
	b.at += int(size)
	return true
}

// producerSequence reads a ProducerSequence, with or without a user, and the kind of the
// enqueue that follows.
func (b *Batch) producerSequence(op *Op) bool {
	at := b.at
	vhost, producer := b.bytes(), b.bytes()
	op.producer, op.withoutUser = b.payload[at:b.at], nil
	if op.Kind == UserProducerSequence {
		if user := b.bytes(); b.err == nil && (len(user) == 0 || len(user) > maxProducerName) {
			b.fail("user of a producer")
		}
		op.producer, op.withoutUser = b.payload[at:b.at], op.producer
	}
	op.Sequence = b.uvarint()
	if b.err == nil && (len(vhost) > maxProducerName || len(producer) == 0 || len(producer) > maxProducerName) {
		b.fail("producer")
	}
	if b.err == nil && (op.Sequence == 0 || op.Sequence > maxSequence) {
		b.fail("sequence of a producer")
	}
	return b.err == nil && b.enqueueNext(op, "producer", Enqueue, EnqueueExpiring, Prioritized)
}

// priority reads a Prioritized, and the kind of the enqueue that follows.
func (b *Batch) priority(op *Op) bool {
	if b.at == b.end {
		b.fail("priority")
		return false
	}
	op.Priority = b.payload[b.at]
	b.at++
	return b.enqueueNext(op, "priority", Enqueue, EnqueueExpiring)
}

// enqueueNext reads the kind of the next op, which has to be one of kinds.
func (b *Batch) enqueueNext(op *Op, of string, kinds ...Kind) bool {
	if b.at == b.end || !slices.Contains(kinds, Kind(b.payload[b.at])) {
		b.fail("no enqueue of a " + of)
		return false
	}
	op.Kind = Kind(b.payload[b.at])
	b.at++
	return true
}

// rangeList reads ranges into the buffer, each checked to be First ≤ Last.
func (b *Batch) rangeList() []entry.Range {
	n := b.uvarint()
	if n > uint64(b.end-b.at)/2 { // a range takes two bytes at least
		b.fail("number of ranges")
		return nil
	}
	b.ranges = b.ranges[:0]
	for range n {
		first, more := b.uvarint(), b.uvarint()
		if b.err != nil || more > math.MaxUint64-first {
			b.fail("range")
			return nil
		}
		b.ranges = append(b.ranges, entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + more)})
	}
	return b.ranges
}

func (b *Batch) bytes() []byte {
	n := b.uvarint()
	if b.err != nil || n > uint64(b.end-b.at) {
		b.fail("length")
		return nil
	}
	s := b.payload[b.at : b.at+int(n)]
	b.at += int(n)
	return s
}

func (b *Batch) uint64() uint64 {
	if b.end-b.at < 8 {
		b.fail("integer")
		return 0
	}
	n := binary.LittleEndian.Uint64(b.payload[b.at:])
	b.at += 8
	return n
}

func (b *Batch) uvarint() uint64 {
	if b.at < b.end && b.payload[b.at] < 0x80 {
		b.at++
		return uint64(b.payload[b.at-1])
	}
	n, w := binary.Uvarint(b.payload[b.at:b.end])
	if w <= 0 {
		b.fail("varint")
		return 0
	}
	b.at += w
	return n
}

// fail records the first error and stops decoding.
func (b *Batch) fail(what string) error {
	if b.err == nil {
		b.err = fmt.Errorf("%w batch: %s at byte %d of %d", ErrMalformed, what, b.at, len(b.payload))
	}
	b.at = b.end
	return b.err
}

// CheckOps returns the error that applying ops would cause, or nil if they are well-formed. A
// malformed batch in the log stops every replica.
func CheckOps(ops []byte) error {
	var op Op
	b := Batch{payload: ops, end: len(ops)}
	for b.NextOp(&op) {
		if op.Kind == Create || op.Kind == Adopt || op.Kind == Configure {
			settings, err := op.Settings()
			if err == nil && op.Kind == Adopt {
				err = checkAdopted(&op, settings)
			}
			if err != nil {
				return err
			}
		}
	}
	return b.Err()
}
