package queue

import (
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
	// The machine decodes the ops, and calls these parts. A part points only to parts that are listed before it.
	current   currentEntry
	pools     tablePools
	queues    queueSet
	entries   liveEntries
	sessions  sessionTable
	producers producers
	receipts  receipts
	keys      deduplicator
	annotator annotator
	retrier   retrier
	delays    delayer
	streams   streamWriter
	copies    copies
	enqueuer  enqueuer
	deleter   deleter

	op Op // the op that is being applied; reused, so that decoding allocates nothing
}

// queueState is one queue. It has a Level for each priority, which tracks the ids of that priority's messages. The
// levels are numbered from 0, and a level's number is called its rank.
type queueState struct {
	// mostDeliveries is the highest delivery count that any message has had since the queue was last empty. While
	// it is within the delivery limit, a new leader need not check each message. It is not replicated.
	mostDeliveries uint32

	id           entry.QueueID
	settings     Settings
	Level                      // the level of rank 0, which is the only one in a queue without priorities
	lower        []Level       // the levels of the ranks from 1 on, if any: see priority.go
	bytes        uint64        // total size of the messages' contents
	messages     table[record] // key: the message's id
	touched      uint64        // index of the last entry that touched the queue
	lastExpiring uint64        // index of the last entry with a message that expires
	// expirations maps ids to expiry times that override the queue's TTL. It is nil until needed.
	expirations *table[int64]
	// bodySizes maps ids to body size + 1 (a table can't store 0) if the queue has a byte limit. It is nil until
	// needed. bodyBytes is the sum of the body sizes.
	bodySizes *table[uint32]
	bodyBytes uint64
	// orderKeys maps ids to the hashes of their keys, if the queue is ordered by key. It is nil until needed.
	orderKeys *table[uint64]
	// A queue that refuses publishes when it is full must count its ready messages, so it needs two numbers that the
	// leader reports: see overflow.go. "unacked" holds the totals of the messages that are not ready. "capacity" is how
	// many more messages the consumers could receive.
	unacked  totals
	capacity uint64
	// raised holds the limits of a drop-head queue that a tool has filled beyond its own: see limit_rule.go.
	raised raisedLimits

	arrival  *arrival // nil unless the queue was relocated here from another group
	dropped  bool     // some message might have the count droppedCount; stays true if the settings change
	departed bool     // the queue was relocated, and its messages are copied to its next group
	fence    fence    // the epoch of the queue's latest relocation, and whether it is sealed: see handover.go
	// ages says since when the messages from the queue's former group have been ready. Each key stands for the ids up
	// to the next key. It is nil unless the op HandOver has brought messages.
	ages *table[int64]
	// deaths holds each dead message's Death and Cause, by message id. It is nil while there are none.
	deaths   *table[loggedDeath]
	received [origins]received // remembers dead letters and tracked publishes, so that a retry adds no copy
	retries  *retries          // nil unless a message has a RetryState
	delayed  *delayedMessages  // nil until a message is delayed
	keys     *knownKeys        // for deduplication; nil until needed
	stream   *streamState      // nil unless the queue is a stream

	annotations *annotations // nil unless a message has some
	pools       *tablePools  // shared by all queues of the group
}

// record is a message in a queue. Its id is its key in the table.
type record struct {
	place  uint64 // the entry's index << 16 | deliveries
	offset uint32 // where the message's content begins in that entry's payload
	size   uint32 // of the content
}

// maxIndex is the highest index that a record can hold. At 100,000 entries a second, a log reaches
// this index in 89 years.
const maxIndex = 1<<48 - 1

// maxMessage is the highest message id that a checkpoint may contain. No real queue comes near
// this id.
const maxMessage = 1 << 62

// maxDeliveries is the highest delivery count that a record has room for. Real counts are at most maxDeliveries-1,
// because the highest value (droppedCount) marks a message that no leader may deliver.
const maxDeliveries = 1<<16 - 1

// packPlace returns the field "place" of a record.
func packPlace(index, deliveries uint64) uint64 { return index<<16 | deliveries }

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

// updateRecords lets a callback change the records of a range of messages, until the callback returns false. It
// keeps mostDeliveries up to date.
func (q *queueState) updateRecords(in entry.Range, change func(id uint64, r *record) bool) {
	q.messages.update(uint64(in.First), uint64(in.Last), func(id uint64, r *record) bool {
		result := change(id, r)
		q.mostDeliveries = max(q.mostDeliveries, r.deliveries())
		return result
	})
}

// Info describes a queue. An epoch is a number that is higher for each later relocation of the queue.
type Info struct {
	ID              entry.QueueID
	Settings        Settings
	Messages        uint64  // includes unacked messages
	Bytes           uint64  // total size of the messages' contents
	Number          uint64  // identifies the relocation that brought the queue to this group; 0 if it was created here
	Epoch           uint64  // the epoch of the latest relocation that the group knows of: see handover.go
	Sealed          bool    // being relocated: delivers nothing, and refuses numbered or deduplicated publishes
	Frozen          bool    // changing its group: it is sealed, and changes nothing by itself: see move.go
	GetsDeadLetters bool    // the queue has received a dead letter
	Arriving        bool    // more messages will arrive from its former group
	Level                   // the level of rank 0: the highest priority, or the default one of a quorum queue
	Lower           []Level // the levels of the other priorities, highest first
	// Delayed counts two kinds of message, which Messages omits: those that were published with a delay and are not
	// due, and those that pause for a retry. The contents of the first kind count in DelayedBytes, and those of the
	// second kind in Bytes.
	Delayed, DelayedBytes uint64
	AwaitsDelayed         bool // more delayed messages will arrive from its former group
	// NextDue covers all messages that Delayed counts.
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
	m := new(Machine)
	m.queues = newQueueSet(&m.pools)
	m.entries = newLiveEntries(&m.current, &m.pools)
	m.sessions = newSessionTable(&m.current)
	m.producers = newProducers(&m.current, &m.queues, &m.sessions)
	m.receipts = receipts{current: &m.current, queues: &m.queues}
	m.keys = deduplicator{current: &m.current, entries: &m.entries}
	m.retrier = retrier{current: &m.current}
	m.delays = delayer{current: &m.current, entries: &m.entries, keys: &m.keys, retrier: &m.retrier}
	m.streams = streamWriter{current: &m.current, queues: &m.queues, sessions: &m.sessions, trimDue: math.MaxInt64}
	m.copies = copies{current: &m.current, entries: &m.entries, held: newQueueSet(&m.pools)}
	m.enqueuer = enqueuer{
		current: &m.current, queues: &m.queues, entries: &m.entries, sessions: &m.sessions, producers: &m.producers,
		receipts: &m.receipts, keys: &m.keys, retrier: &m.retrier, delays: &m.delays, streams: &m.streams,
	}
	m.deleter = deleter{
		current: &m.current, queues: &m.queues, entries: &m.entries, receipts: &m.receipts, annotator: &m.annotator,
		delays: &m.delays, streams: &m.streams,
	}
	return m
}

// Applied returns the index of the last entry applied.
func (m *Machine) Applied() uint64 { return m.current.index }

// Now returns the time that the leader put in the last batch, in Unix nanoseconds. This time never
// decreases.
func (m *Machine) Now() int64 { return m.current.now }

// Queue describes a queue. It returns false if the queue does not exist.
func (m *Machine) Queue(id entry.QueueID) (Info, bool) {
	q := m.queues.find(id)
	if q == nil {
		return Info{}, false
	}
	info := Info{
		ID: q.id, Settings: q.settings, Messages: uint64(q.messages.live), Bytes: q.bytes,
		Number: q.number(), Arriving: q.arriving(), AwaitsDelayed: q.awaitsDelayed(), Level: q.Level, Lower: slices.Clone(q.lower),
	}
	info.Epoch, info.Sealed, info.Frozen = q.fence.epoch, q.fence.sealed, q.fence.frozen
	info.GetsDeadLetters = !q.received[deadLetters].empty()
	if q.stream != nil {
		// Info.Published counts the queue's messages by their last id. A stream has no message ids, so the number of
		// its offsets takes that place.
		info.Last = entry.MessageID(q.stream.jumps.Messages(0, q.stream.Next))
	}
	q.describeDelayed(&info)
	q.describePauses(&info)
	return info, true
}

// Queues returns the ids of all queues in ascending order. It takes O(n log n) time for n queues.
func (m *Machine) Queues() []entry.QueueID { return m.queues.sortedIDs() }

// Infos describes all queues, in any order.
func (m *Machine) Infos() []Info {
	infos := make([]Info, 0, len(m.queues.byID))
	for id := range m.queues.byID {
		info, _ := m.Queue(id)
		infos = append(infos, info)
	}
	return infos
}

// UnsortedQueues yields the ids of all queues in any order.
func (m *Machine) UnsortedQueues() iter.Seq[entry.QueueID] { return maps.Keys(m.queues.byID) }

// QueuesWith is like Queues, for those whose settings meet a condition.
func (m *Machine) QueuesWith(condition func(*Settings) bool) (ids []entry.QueueID) {
	for id, q := range m.queues.byID {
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
	s := m.sessions.byID[id]
	if s == nil {
		return 0, 0, false
	}
	return s.seq, s.seen, true
}

// Recipients returns, in ascending order, the sessions of gateways that may have been given messages.
func (m *Machine) Recipients() []entry.SessionID {
	return slices.Sorted(maps.Keys(m.sessions.recipients))
}

// Message looks up a message. It returns false if the message or its queue is gone.
func (m *Machine) Message(q entry.QueueID, id entry.MessageID) (Message, bool) {
	if s := m.queues.find(q); s != nil {
		if r, ok := s.messages.get(uint64(id)); ok {
			return r.message(uint64(id)), true
		}
	}
	return Message{}, false
}

// Each calls fn for the queue's messages in id order, starting at the given id, until fn returns false.
func (m *Machine) Each(q entry.QueueID, from entry.MessageID, fn func(Message) bool) {
	if s := m.queues.find(q); s != nil {
		s.messages.each(uint64(from), func(id uint64, r record) bool { return fn(r.message(id)) })
	}
}

// Live reports whether any queue has a message whose body lies in the entry with the given index.
func (m *Machine) Live(index uint64) bool {
	_, ok := m.entries.counts.get(index)
	return ok
}
