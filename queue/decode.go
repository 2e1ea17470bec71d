package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// ErrMalformed is returned for bytes that are not a batch, an op or a
// checkpoint.
var ErrMalformed = errors.New("queue: malformed")

var errBatch = fmt.Errorf("%w batch", ErrMalformed)

// Op is one decoded op. Only the fields that belong to the op's kind are meaningful. Slices alias
// the payload or the decoder's buffer until the next op is read.
//
// An enqueue and the prefixes before it become one Op, whose Kind is Enqueue or EnqueueExpiring: see Batch.NextOp.
// "enqueues" below means such an Op.
//
// The field Number has several meanings:
//
//	Adopt, Depart, Abandon, Carried, Remember           tells the queue from earlier ones with its id: queueState.number
//	Seal, Unseal, TakeOver, InEpoch, Vacate             the relocation's epoch: see handover.go
//	Copy, Freeze, HandOver                              the epoch of the copying, or of the hold: see move.go
//	StoreOffset, StoreInTurn, RestoreStream, CutStream  an offset in a stream
//	ClaimProducer, AppendClaimed                        identifies the client that claims a producer's name
//	DeleteOwn                                           a count of messages
//	Annotate                                            the message's id
//	Discard                                             the index of a log entry; Ranges holds offsets in it
type Op struct {
	Kind   Kind
	Queue  entry.QueueID // all kinds except enqueues and session ops
	Number uint64        // its meaning depends on the kind: see above

	// Every enqueue has these fields.
	Offset uint32 // where the content starts in the payload
	Size   uint32 // bytes of content
	queues []byte // the target queues' ids, 8 bytes each

	// These fields describe an enqueue's producer. The others count only if Sequence is set.
	Sequence     uint64 // the producer's sequence, 0 for none
	producer     []byte // the producer's key: its encoded vhost, name and user
	withoutUser  []byte // the same key without the user, as version 0.1.0 wrote it, or nil if the key has no user
	checksum     uint32 // the checksum of a link's message; 0 for none
	tracked      bool   // an op Tracked precedes, and Death.Stream holds its stream
	forEachQueue bool   // the number is remembered separately for each target queue
	epoch        uint64 // set by producers.isNew: the latest epoch with which a target queue came here, or 0

	// These fields come from an enqueue's other prefixes.
	Priority      uint8
	HasPriority   bool // tells priority 0 from no priority
	Delay         Delay
	delayOffset   int // where Delay.For is in the payload, if there is a delay
	Restored      restoredFields
	Former        entry.MessageID // the id in the queue's former group; 0 unless the message was relocated
	limitRule     LimitRule
	exchanges     []DeduplicatingExchange
	deduplication deduplicationCache

	// In an enqueue, Death.Sequence is 0 unless the message is a dead letter.
	Death   Death  // dead letters; Die: the first message's death, with At unset
	Cause   Cause  // Die
	kept    bool   // enqueues: an op KeptLetter precedes, so the source repeats a refused dead letter
	settled uint64 // dead letters, tracked publishes: the sender is finished with all numbers up to this one

	// Ranges holds the messages of all Settle ops, Requeue, Return, Drop, Die, Keep and EndDelays. In a Purge it holds the
	// ids to keep, and in a DeleteEmpty those that don't forbid the deletion.
	Ranges      []entry.Range
	UpTo        entry.MessageID   // Purge, Reserve, Carried; Copy: the message's id
	IfEmpty     bool              // Delete
	DelayEnd    DelayEnd          // EndDelays
	Reason      Reason            // Return
	Pause       time.Duration     // Return: the pause that the consumer has chosen, or 0
	Session     entry.SessionID   // AddRecipient, RemoveRecipient
	Lifetime    time.Duration     // EnqueueExpiring, Sweep
	Limit       int               // Due, Sweep
	Messages    int64             // ReportUnacked: by how much the unacked count has changed
	Bytes       int64             // ReportUnacked: by how much the unacked body bytes have changed
	Capacity    uint64            // ReportUnacked: how many more messages the consumers could receive
	settings    []byte            // Create, Adopt, TakeOver, HandOver, Configure
	arrival     []byte            // Adopt, TakeOver; HandOver: the queue's whole state
	seen        SeenKeys          // Remember
	annotations entry.Annotations // Annotate
	sizes       []BodySize        // BodySizes

	// These fields belong to the ops of streams.
	name      []byte       // the name of a producer or a reader
	turn      KnownTurn    // StoreInTurn
	skew      int64        // WallClock, in milliseconds
	published []byte       // Append, AppendClaimed: the encoded messages, which eachPublished yields
	entries   int          // Append, AppendClaimed: how many of those there are
	part      *chunks.Part // RestoreStream
}

// enqueues reports whether the op is an enqueue.
func (o *Op) enqueues() bool { return o.Kind == Enqueue || o.Kind == EnqueueExpiring }

// Queues returns the number of target queues of an enqueue.
func (o *Op) Queues() int { return len(o.queues) / 8 }

// QueueAt returns the i-th target queue of an enqueue.
func (o *Op) QueueAt(i int) entry.QueueID {
	return entry.QueueID(binary.LittleEndian.Uint64(o.queues[8*i:]))
}

// Producer returns the producer of an enqueue that has a Sequence. The user is nil if the producer
// has none.
func (o *Op) Producer() (vhost, producer, user []byte) { return splitProducer(o.producer) }

// Settings decodes the settings of a Create, an Adopt, a TakeOver or a Configure.
func (o *Op) Settings() (Settings, error) { return parseSettings(o.settings) }

// Batch decodes a payload. Call NextSubmission, then NextOp until it returns false, and repeat.
// Batch decodes in place and checks every length. Its range buffer grows with the bytes actually
// read, never with a count that the payload claims. Decoding stops at the first error, which Err
// returns.
type Batch struct {
	Now     int64           // the leader's time, nanoseconds of the Unix epoch
	Session entry.SessionID // the current submission's session
	Seq     uint64          // the current submission's sequence

	payload     []byte
	submissions varint.Reader // the rest of the payload after the current submission
	ops         varint.Reader // the rest of the current submission; its offsets are offsets in the payload
	nextKind    Kind          // the first byte of ops: see readAhead
	ranges      []entry.Range
}

// batchOfOps returns a Batch on which NextOp reads the ops of one submission.
func batchOfOps(ops []byte) Batch {
	b := Batch{payload: ops, ops: varint.NewReader(ops)}
	b.readAhead()
	return b
}

// readAhead looks at the next op's kind. That byte follows a body, and is seldom in the processor's cache. So it is read
// one op early, and arrives while the caller applies the current op.
func (b *Batch) readAhead() {
	if rest := b.ops.Rest(); len(rest) > 0 {
		b.nextKind = Kind(rest[0])
	}
}

// Open starts decoding a payload, which must not change during decoding. It reuses the range buffer.
func (b *Batch) Open(payload []byte) error {
	*b = Batch{payload: payload, submissions: varint.NewReader(payload), ranges: b.ranges[:0]}
	if len(payload) == 0 {
		return nil
	}
	r := &b.submissions
	if uint64(len(payload)) > math.MaxUint32 {
		r.Fail("a batch above 4 GiB")
	}
	if r.Byte() != batchVersion {
		r.Fail("batch version")
	}
	b.Now = int64(r.Uint64())
	return b.Err()
}

// FirstSession returns the first session in a batch other than session 0, in which the leader submits its own ops.
// It returns 0 if there is none. The batch may be cut off anywhere after the header of that session's submission.
func FirstSession(batch []byte) entry.SessionID {
	r := varint.NewReader(batch)
	r.Byte()   // the version
	r.Uint64() // the time
	for r.Len() > 0 && !r.Failed() {
		if session := r.Uint64(); session != 0 && !r.Failed() {
			return entry.SessionID(session)
		}
		r.Uvarint() // the submission's sequence
		r.Bytes()   // its ops
	}
	return 0
}

// close releases the payload. It also releases the range buffer if the buffer is too large to keep.
func (b *Batch) close() {
	*b = Batch{ranges: b.ranges}
	if cap(b.ranges) > 1<<16 {
		b.ranges = nil
	}
}

// Err returns the first decoding error, which wraps ErrMalformed.
func (b *Batch) Err() error {
	if b.ops.Failed() {
		return b.ops.Err(errBatch)
	}
	return b.submissions.Err(errBatch)
}

// NextSubmission advances to the next submission, and skips any unread ops of the current submission.
// It returns false at the end of the batch and after an error.
func (b *Batch) NextSubmission() bool {
	r := &b.submissions
	if r.Len() == 0 || b.ops.Failed() {
		return false
	}
	b.Session, b.Seq = entry.SessionID(r.Uint64()), r.Uvarint()
	size := len(r.Bytes())
	// Start at the payload's first byte and skip to the ops, so that the reader's offsets are offsets in the
	// payload.
	b.ops = varint.NewReader(b.payload[:r.Offset()])
	b.ops.Take(uint64(r.Offset() - size))
	b.readAhead()
	return !r.Failed()
}

// NextOp reads the current submission's next op. It returns false at the
// submission's end and after an error.
//
// Some kinds are only prefixes, which add fields to the enqueue that follows. NextOp reads them with that enqueue, in
// this order. Brackets mark an optional part:
//
//	publish = [origin] [Deduplicated] [Limited] [Delayed | Dated] [Prioritized] (Enqueue | EnqueueExpiring)
//	origin  = [Tracked | Checked | ForEachQueue] (ProducerSequence | UserProducerSequence)
//	        | [Retried] (Restored | Relocated)
//	        | DeadLetter | KeptLetter
//
// readOrigin reads the origin, and readEnqueue the rest. Meanwhile op.Kind is the kind of the part that is being read.
// For example, ProducerSequence, Prioritized and Enqueue give one Op of the kind Enqueue, with a Sequence and a
// Priority.
func (b *Batch) NextOp(op *Op) bool {
	r := &b.ops
	if r.Len() == 0 {
		return false
	}
	op.clearPrefixes()
	op.Kind = b.nextKind
	r.Take(1)
	switch op.Kind {
	case Enqueue, EnqueueExpiring, Deduplicated, Limited, Delayed, Dated, Prioritized:
		op.readEnqueue(r)
	case ProducerSequence, UserProducerSequence, Restored, Relocated, DeadLetter, KeptLetter, Retried, Tracked, Checked, ForEachQueue:
		op.readOrigin(r)
		op.Kind = Kind(r.Byte())
		op.readEnqueue(r)
	case AddRecipient, RemoveRecipient:
		op.Queue, op.Session = 0, entry.SessionID(r.Uint64())
	default:
		b.readQueueOp(op)
	}
	b.readAhead()
	return !r.Failed()
}

// clearPrefixes removes the previous op's origin and priority from a reused Op. readEnqueue clears the other prefixes.
func (o *Op) clearPrefixes() {
	o.Sequence, o.tracked = 0, false
	o.Restored, o.Former = restoredFields{}, 0
	o.Death.Sequence, o.kept = 0, false
	o.Priority = 0
}

// skipOps skips the rest of the current submission.
func (b *Batch) skipOps() { b.ops.Take(uint64(b.ops.Len())) }

// readOrigin reads an op that precedes an enqueue and says where the message comes from.
func (o *Op) readOrigin(r *varint.Reader) {
	switch o.Kind {
	case ProducerSequence, UserProducerSequence:
		o.readProducer(r)
	case Relocated:
		o.Former = entry.MessageID(r.AtMost(maxDelayedID))
		if o.Former == 0 {
			r.Fail("former id")
		}
		o.readRestored(r)
	case Restored:
		o.readRestored(r)
	case Retried:
		o.readRetried(r)
	case Tracked:
		o.readTracked(r)
	case ForEachQueue:
		o.readFollowingProducer(r)
		o.forEachQueue = true
	case Checked:
		o.readChecked(r)
	case DeadLetter, KeptLetter:
		o.kept = o.Kind == KeptLetter
		o.Death = Death{Stream: r.Uint64(), Sequence: readSequence(r), At: int64(r.Uint64())}
		o.settled = r.AtMost(maxSequence)
	}
}

func (o *Op) readRestored(r *varint.Reader) {
	o.Restored = restoredFields{present: true, deliveries: r.AtMost(maxDeliveries)}
	r.Flags(&o.Restored.redelivered)
}

// readProducer reads a producer and its sequence number. The producer's key is the encoded form of its names, as
// they stand in the payload: vhost, name and, in an op UserProducerSequence, the user.
func (o *Op) readProducer(r *varint.Reader) {
	rest, start := r.Rest(), r.Offset()
	vhost, name := r.Bytes(), r.Bytes()
	if len(vhost) > maxProducerName || !isProducerName(name) {
		r.Fail("producer")
	}
	o.producer, o.withoutUser = rest[:r.Offset()-start], nil
	if o.Kind == UserProducerSequence {
		if user := r.Bytes(); !isProducerName(user) {
			r.Fail("user of a producer")
		}
		o.withoutUser = o.producer
		o.producer = rest[:r.Offset()-start]
	}
	o.Sequence = readSequence(r)
	o.checksum, o.forEachQueue = 0, false
}

// isProducerName reports whether the name of a producer or of its user has a valid size.
func isProducerName(name []byte) bool { return len(name) > 0 && len(name) <= maxProducerName }

// readFollowingProducer reads the producer's op that must follow an op Tracked, Checked or ForEachQueue.
func (o *Op) readFollowingProducer(r *varint.Reader) {
	o.Kind = Kind(r.Byte())
	if o.Kind != ProducerSequence && o.Kind != UserProducerSequence {
		r.Fail("no producer follows")
	}
	o.readProducer(r)
}

// readSequence reads the sequence of a producer's publish or of a death.
func readSequence(r *varint.Reader) uint64 {
	n := r.Uvarint()
	if n == 0 || n > maxSequence {
		r.Fail("sequence")
	}
	return n
}

// readEnqueue reads an enqueue, and the ops Deduplicated, Limited, Delayed, Dated and Prioritized that may precede it.
// Each of those steps ends by reading the next op's kind into o.Kind.
func (o *Op) readEnqueue(r *varint.Reader) {
	o.exchanges = nil
	if o.Kind == Deduplicated {
		o.readDeduplicated(r)
	}
	o.limitRule = OverflowAsSet
	if o.Kind == Limited {
		o.readLimitRule(r)
	}
	o.Delay.For, o.delayOffset = 0, r.Offset()
	if o.Kind == Delayed || o.Kind == Dated {
		o.readDelay(r)
	}
	o.HasPriority = o.Kind == Prioritized
	if o.HasPriority {
		o.Priority = r.Byte()
		o.Kind = Kind(r.Byte())
	}
	if !o.enqueues() {
		r.Fail("no enqueue follows")
	}
	if o.Kind == EnqueueExpiring {
		o.Lifetime = readMilliseconds(r)
	}
	// Count reads the number of queues, and checks that 8 bytes are left for each.
	o.queues = r.Take(8 * uint64(r.Count(8)))
	o.Size = uint32(len(r.Bytes()))
	o.Offset = uint32(r.Offset()) - o.Size
}

// readDelay reads the fields of an op Delayed or Dated, and the kind of the next op.
func (o *Op) readDelay(r *varint.Reader) {
	o.Delay = Delay{For: readMilliseconds(r), Stamp: r.Uvarint(), Dated: o.Kind == Dated}
	if o.Delay.Dated {
		o.Delay.At = int64(r.AtMost(uint64(lastMillisecond)))
	} else {
		o.Delay.decodeDueTime()
	}
	o.Kind = Kind(r.Byte())
}

// readQueueOp reads an op that begins with the id of a queue.
func (b *Batch) readQueueOp(op *Op) {
	r := &b.ops
	op.Queue = entry.QueueID(r.Uint64())
	switch op.Kind {
	case Settle, SettleRelocated, SettleIfStored, Requeue, Drop, DeleteEmpty, Keep:
		op.Ranges = b.readRanges()
	case Create, Configure:
		op.settings = r.Take(r.AtMost(maxSettings))
	case Adopt, TakeOver:
		op.settings, op.arrival = r.Take(r.AtMost(maxSettings)), r.Bytes()
		// The arrival is the state that a relocated queue brings along. Its first 8 bytes are the op's Number.
		if len(op.arrival) >= 8 {
			op.Number = binary.LittleEndian.Uint64(op.arrival)
		}
	case Die:
		op.Cause = Cause(r.AtMost(uint64(Rejected)))
		op.Death, op.Ranges = Death{Stream: r.Uint64(), Sequence: readSequence(r)}, b.readRanges()
	case Annotate:
		op.Number, op.annotations = r.Uvarint(), readAnnotations(r)
	case BodySizes:
		op.sizes = readBodySizes(r)
	case DeleteOwn:
		op.Number = r.Uvarint()
	case Discard:
		op.Number, op.Ranges = r.Uvarint(), b.readRanges()
	case Depart, Abandon, Seal, Unseal, InEpoch, Vacate, Freeze:
		op.Number = r.Uint64()
	case Copy:
		op.readCopy(r)
	case HandOver:
		op.Number, op.settings, op.arrival = r.Uint64(), r.Take(r.AtMost(maxSettings)), r.Bytes()
	case Return:
		op.readReason(r)
		op.Ranges = b.readRanges()
	case Carried:
		op.Number, op.UpTo = r.Uint64(), entry.MessageID(r.AtMost(maxDelayedID))
	case Due:
		op.Limit = int(r.AtMost(maxDueLimit))
	case EndDelays:
		op.DelayEnd, op.Ranges = DelayEnd(r.AtMost(uint64(ReleaseIfRoom))), b.readRanges()
	case Remember:
		op.seen, op.Number = readSeenKeys(r, op.Queue), r.Uint64()
	case Sweep:
		op.Limit, op.Lifetime = int(r.AtMost(MaxKeys)), readMilliseconds(r)
	case Delete:
		op.IfEmpty = r.Byte() == 1
	case Purge:
		op.UpTo, op.Ranges = entry.MessageID(r.Uvarint()), b.readRanges()
	case Reserve:
		op.UpTo = entry.MessageID(r.Uvarint())
	case ReportUnacked:
		op.Messages, op.Bytes, op.Capacity = decodeZigzag(r.Uvarint()), decodeZigzag(r.Uvarint()), r.AtMost(math.MaxUint32)
	case Append, StoreOffset, ClaimProducer, AppendClaimed, BeginTurn, StoreInTurn, DeleteOffset:
		op.readStreamOp(r)
	case CutStream:
		op.Number = r.Uvarint()
	case WallClock:
		// The skew lies between -maxSkew and maxSkew, and the zigzag encoding doubles its magnitude.
		op.skew = decodeZigzag(r.AtMost(2 * maxSkew))
	case RestoreStream:
		op.Number, op.part = r.Uvarint(), chunks.ReadPart(r, op.Queue)
	case MarkRedelivered, Arrived, DelayedArrived, Trim, NoteConsumer:
	default:
		r.Fail("kind of op")
	}
}

// readRanges reads ranges into the buffer. It checks that First ≤ Last in each range.
func (b *Batch) readRanges() []entry.Range {
	r := &b.ops
	b.ranges = b.ranges[:0]
	// Count checks the number against the unread bytes. A range takes at least 2.
	for n := r.Count(2); n > 0 && !r.Failed(); n-- {
		first := r.Uvarint()
		last := first + r.AtMost(math.MaxUint64-first)
		b.ranges = append(b.ranges, entry.Range{First: entry.MessageID(first), Last: entry.MessageID(last)})
	}
	return b.ranges
}
