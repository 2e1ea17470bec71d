package queue

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Machine is the replicated state of a queue group: its queues, their messages, the log positions of
// the bodies, and a record of the applied submissions. Applying the same entries gives the same state
// on every broker.
//
// A message costs 20 bytes of memory. Each log entry costs 8 bytes, shared by all of its messages.
// The chunks that store these values add less than a byte. A message with its own expiration costs
// 12 more bytes. An entry also costs 12 more bytes if it has messages for a queue with a TTL.
//
// A Machine belongs to one goroutine, even for reads: lookups update its tables' cached positions.
type Machine struct {
	applied  uint64
	now      int64
	queues   map[entry.QueueID]*queueState
	sessions map[entry.SessionID]*session
	// recipients are the sessions of gateways that may have been given messages.
	recipients map[entry.SessionID]struct{}
	entries    table[uint32] // number of references to each entry's messages; key: the entry's index
	current    uint32        // references to the entry that is being applied
	entryTimes table[int64]  // batch times, by entry index; noteTime decides which entries are included
	needsTime  bool          // true if the entry being applied has messages that expire by a queue's TTL
	producers  producers
	streamRuns [origins]int // number of sequence ranges in the records of all queues: see maxStreamRuns
	annotated  int          // the sum of annotations.bytes in all queues
	// These four fields are not part of the replicated state.
	references   uint64           // the sum of the values in entries
	removedBytes uint64           // see RemovedBytes
	unfreed      []*chunk[record] // removed messages that entries still counts: see bulk_removal.go
	freed        []uint64         // the next result of Free

	deathPool  pool[loggedDeath]
	keyPools   *keyPools // nil until a queue deduplicates
	records    pool[record]
	counts     pool[uint32]
	times      pool[int64]
	delayPools *delayPools // nil until a message is delayed
	crowded    []uint64    // see TakeCrowdedEntries; not part of the replicated state
	hashes     pool[uint64]
	batch      Batch
	op         Op
	lastUsed   *queueState   // the queue looked up last
	puts       uint64        // counts the calls of put; not part of the replicated state
	skew       int64         // from the op WallClock of the entry that is being applied
	unsealed   []*queueState // the streams that may have an open chunk
	trimDue    int64         // see NextTrim; not part of the replicated state
}

// queueState is one queue.
type queueState struct {
	// mostDeliveries bounds the messages' delivery counts. It is not replicated, and spares a new leader a look at each.
	mostDeliveries uint32

	id       entry.QueueID
	settings Settings
	Level
	lower        []Level       // the lower priorities, if any, highest first
	bytes        uint64        // total size of the messages' contents
	messages     table[record] // key: the message's id
	touched      uint64        // index of the last entry that touched the queue
	lastExpiring uint64        // index of the last entry with a message that expires
	// expirations maps ids to expiry times that override the queue's TTL. It is nil until needed.
	expirations *table[int64]
	// bodySizes maps ids to body size + 1 if the queue has a byte limit. It is nil until needed.
	// bodyBytes is the sum of the body sizes.
	bodySizes *table[uint32]
	bodyBytes uint64
	// orderKeys maps ids to the hashes of their keys, if the queue is ordered by key. It is nil until needed.
	orderKeys *table[uint64]
	// For a queue that refuses publishes when it is full, these fields hold the leader's last report:
	// the totals of the unacked messages, and how many more messages the consumers could receive.
	unacked  totals
	capacity uint64
	arrival  *arrival // nil unless the queue was relocated here from another group
	dropped  bool     // true if the queue might hold messages marked as dropped; stays true if the settings change
	departed bool     // see AppendDepart
	fence    fence
	// deaths holds each dead message's Death and Cause, by message id. It is nil while there are none.
	deaths   *table[loggedDeath]
	received [origins]received
	retries  *retries         // nil unless a message has a RetryState
	delayed  *delayedMessages // nil until a message is delayed
	keys     *knownKeys       // for deduplication; nil until needed
	stream   *streamState     // nil unless the queue is a stream

	annotations *annotations // nil unless a message has some
}

// session is the machine's record of a gateway's session.
type session struct {
	seq     uint64   // sequence number of the session's last submission
	seen    int64    // batch time of that submission
	refused refusals // which of its publishes were refused
}

// record is a message in a queue. Its id is its key in the table.
type record struct {
	place  uint64 // the entry's index << 16 | deliveries
	offset uint32
	size   uint32
}

// maxIndex is the highest index that a record can hold. At 100,000 entries a second, a log reaches
// this index in 89 years.
const maxIndex = 1<<48 - 1

// maxMessage is the highest message id that a checkpoint may contain. No real queue comes near
// this id.
const maxMessage = 1 << 62

// maxDeliveries is the highest delivery count that a record has room for. Real counts are at most
// maxDeliveries-1, because the highest value is reserved: see droppedCount.
const maxDeliveries = 1<<16 - 1

func (r record) index() uint64      { return r.place >> 16 }
func (r record) deliveries() uint32 { return uint32(r.place & maxDeliveries) }

func (r record) message(id uint64) Message {
	return Message{
		ID:         entry.MessageID(id),
		Ref:        entry.Ref{Index: r.index(), Offset: r.offset, Size: r.size},
		Deliveries: r.deliveries(),
	}
}

func (q *queueState) putRecord(id uint64, r record) {
	if q.messages.live == 0 {
		q.mostDeliveries = 0
	}
	q.mostDeliveries = max(q.mostDeliveries, r.deliveries())
	q.messages.put(id, r)
}

// updateRecords is table.update for a queue's messages.
func (q *queueState) updateRecords(in entry.Range, change func(id uint64, r *record) bool) {
	q.messages.update(uint64(in.First), uint64(in.Last), func(id uint64, r *record) bool {
		result := change(id, r)
		q.mostDeliveries = max(q.mostDeliveries, r.deliveries())
		return result
	})
}

// Info describes a queue.
type Info struct {
	ID              entry.QueueID
	Settings        Settings
	Messages        uint64  // includes unacked messages
	Bytes           uint64  // total size of the messages' contents
	Number          uint64  // identifies the relocation that brought the queue to this group: see AppendAbandon
	Epoch           uint64  // the latest hold that the group knows of: see handover.go
	Sealed          bool    // see AppendSeal
	GetsDeadLetters bool    // the queue has received a dead letter
	Arriving        bool    // more messages will arrive from its former group
	Level                   // the state of the highest priority
	Lower           []Level // the state of the other priorities, highest first
	// Delayed counts the messages that wait for their time, and DelayedBytes is the size of their
	// contents. Messages and Bytes don't include the messages that were published with a delay and are not due.
	Delayed, DelayedBytes uint64
	AwaitsDelayed         bool // more delayed messages will arrive from its former group
	// A message that pauses for a retry counts in Delayed and in Bytes, but not in Messages.
	NextDue int64 // when the first of them is due, in Unix nanoseconds on the group's clock; 0 if there is none
}

// Message is a message in a queue.
type Message struct {
	ID         entry.MessageID
	Ref        entry.Ref
	Deliveries uint32 // how many times the message was requeued; saturates at 65534
}

// NewMachine returns the state before the first entry.
func NewMachine() *Machine {
	m := &Machine{queues: map[entry.QueueID]*queueState{}, sessions: map[entry.SessionID]*session{}, recipients: map[entry.SessionID]struct{}{}}
	m.entries.pool, m.entryTimes.pool = &m.counts, &m.times
	m.producers, m.trimDue = newProducers(), math.MaxInt64
	return m
}

func (m *Machine) newQueue(id entry.QueueID, s Settings) *queueState {
	q := &queueState{id: id, settings: s}
	q.addLowerLevels()
	q.initStream()
	q.messages.pool = &m.records
	m.queues[id] = q
	return q
}

// find returns a queue's state, or nil. It caches the last result, because most ops of an entry are
// for the same queue.
func (m *Machine) find(id entry.QueueID) *queueState {
	if q := m.lastUsed; q != nil && q.id == id {
		return q
	}
	q := m.queues[id]
	if q != nil {
		m.lastUsed = q
	}
	return q
}

// Applied returns the index of the last entry applied.
func (m *Machine) Applied() uint64 { return m.applied }

// Now returns the time that the leader put in the last batch, in Unix nanoseconds. This time never
// decreases.
func (m *Machine) Now() int64 { return m.now }

// Queue describes a queue. It returns false if the queue does not exist.
func (m *Machine) Queue(id entry.QueueID) (Info, bool) {
	q := m.find(id)
	if q == nil {
		return Info{}, false
	}
	info := Info{
		ID: q.id, Settings: q.settings, Messages: uint64(q.messages.live), Bytes: q.bytes,
		Number: q.number(), Arriving: q.arriving(), AwaitsDelayed: q.awaitsDelayed(), Level: q.Level, Lower: slices.Clone(q.lower),
	}
	info.Epoch, info.Sealed = q.fence.epoch, q.fence.sealed
	info.GetsDeadLetters = !q.received[deadLetters].empty()
	if q.stream != nil {
		info.Last = entry.MessageID(q.stream.Next)
	}
	q.describeDelayed(&info)
	q.describePauses(&info)
	return info, true
}

// Queues returns the ids of all queues in ascending order. It takes O(n log n) time for n queues.
func (m *Machine) Queues() []entry.QueueID { return slices.Sorted(maps.Keys(m.queues)) }

// Infos describes all queues, in any order.
func (m *Machine) Infos() []Info {
	infos := make([]Info, 0, len(m.queues))
	for id := range m.queues {
		info, _ := m.Queue(id)
		infos = append(infos, info)
	}
	return infos
}

// UnsortedQueues yields the ids of all queues in any order.
func (m *Machine) UnsortedQueues() iter.Seq[entry.QueueID] { return maps.Keys(m.queues) }

// QueuesWith is like Queues, for those whose settings meet a condition.
func (m *Machine) QueuesWith(condition func(*Settings) bool) (ids []entry.QueueID) {
	for id, q := range m.queues {
		if condition(&q.settings) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Session returns the sequence number of a session's last submission, and the time of the batch
// that contained the submission. ok is false if the session is unknown.
func (m *Machine) Session(id entry.SessionID) (seq uint64, seen int64, ok bool) {
	s := m.sessions[id]
	if s == nil {
		return 0, 0, false
	}
	return s.seq, s.seen, true
}

// Recipients returns, in ascending order, the sessions of gateways that may have been given messages.
func (m *Machine) Recipients() []entry.SessionID { return slices.Sorted(maps.Keys(m.recipients)) }

// Message looks up a message. It returns false if the message or its queue is gone.
func (m *Machine) Message(q entry.QueueID, id entry.MessageID) (Message, bool) {
	if s := m.find(q); s != nil {
		if r, ok := s.messages.get(uint64(id)); ok {
			return r.message(uint64(id)), true
		}
	}
	return Message{}, false
}

// Each calls fn for the queue's messages in id order, starting at the given id, until fn returns false.
func (m *Machine) Each(q entry.QueueID, from entry.MessageID, fn func(Message) bool) {
	if s := m.find(q); s != nil {
		s.messages.each(uint64(from), func(id uint64, r record) bool { return fn(r.message(id)) })
	}
}

// Live reports whether any queue has a message whose body lies in the entry with the given index.
func (m *Machine) Live(index uint64) bool {
	_, ok := m.entries.get(index)
	return ok
}

// retain adds n references to an entry.
func (m *Machine) retain(index uint64, n uint32) {
	m.references += uint64(n)
	if p := m.entries.ref(index); p != nil {
		*p += n
	} else {
		m.entries.put(index, n)
	}
}

// release drops n references to an entry. If no reference is left, it adds the entry to fx.Released.
func (m *Machine) release(index uint64, n uint32, fx *Effects) {
	if index == m.applied {
		m.current -= n
	} else if m.releaseApplied(index, n) {
		fx.Released = append(fx.Released, index)
	}
}

// releaseApplied drops n references to an entry that is completely applied, and reports whether none is left.
func (m *Machine) releaseApplied(index uint64, n uint32) bool {
	m.references -= uint64(n)
	p := m.entries.ref(index)
	if p == nil || *p < n {
		panic(fmt.Sprintf("queue: entry %d released %d times too often", index, n))
	}
	if *p > n {
		*p -= n
		return false
	}
	m.entries.delete(index)
	m.forgetTime(index)
	return true
}

// HasQueuesOf reports whether all queues exist that the ops of one submission name.
func (m *Machine) HasQueuesOf(ops []byte) bool {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Queue != 0 && m.find(op.Queue) == nil {
			return false
		}
		for i := range op.Queues() {
			if m.find(op.QueueAt(i)) == nil {
				return false
			}
		}
	}
	return true
}
