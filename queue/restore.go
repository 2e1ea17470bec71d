package queue

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file reads a checkpoint. "Checkpoint" in doc.go has the layout, and says which version added which fields. A
// blockReader keeps its first error, so the code checks for errors only where it must not go on.

// Restore reads a checkpoint, up to the end of r. For invalid input it returns an error that wraps
// ErrMalformed. Even then, its memory use is at most a few times the size of the input.
func Restore(r io.Reader) (*Machine, error) {
	in := &blockReader{source: bufio.NewReaderSize(r, checkpointBuffer)}
	m := NewMachine()
	m.restore(in)
	if err := in.done(); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Machine) restore(in *blockReader) {
	if string(in.take(uint64(len(checkpointMagic)))) != checkpointMagic {
		in.fail("magic")
		return
	}
	version := in.uvarint()
	if version < oldestCheckpointVersion || version > checkpointVersion {
		in.fail("version")
		return
	}
	m.current.index, m.current.now = in.atMost(maxIndex), in.time()
	m.sessions.restore(in)
	if in.failed() {
		return
	}
	m.sessions.restoreRecipients(in)
	previous := uint64(0)
	for i := range in.uvarint() {
		id := in.uint64()
		if in.failed() || (i > 0 && id <= previous) {
			in.fail("queue")
			return
		}
		q := m.restoreQueue(in, entry.QueueID(id), version)
		q.restoreExpirations(in)
		q.restoreBodySizes(in)
		if version > 8 {
			q.departed = in.flag()
			q.restoreDeaths(in)
			q.received[deadLetters].restore(in)
		}
		if version > 9 {
			m.restoreSections(in, q)
		}
		// Add the queue's records of dead letters and tracked publishes to the group's total.
		m.receipts.count(q, 1)
		previous = id
	}
	if version >= copiesVersion {
		m.copies.restore(in)
	}
	if version >= movedAwayVersion {
		m.queues.restoreMovedAway(in)
	}
	// Read the times of the log entries, from which a queue's TTL counts. Each of those entries must still hold a
	// message (m.Live).
	readTable(in, &m.entries.times, m.Live, in.time)
	m.producers.restore(in, version)
	if string(in.take(uint64(len(checkpointEnd)))) != checkpointEnd {
		in.fail("end")
	}
}

// restoreQueue reads a queue. After an error it returns the partly read queue.
func (m *Machine) restoreQueue(in *blockReader, id entry.QueueID, version uint64) *queueState {
	// Add the queue before its settings are read, so that there is a queue to return after an error. The priority
	// levels and a stream's state depend on the settings, so they are created below.
	q := m.queues.add(id, Settings{})
	settings, err := parseSettings(in.take(in.atMost(maxSettings)))
	if err != nil {
		in.fail(err.Error())
		return q
	}
	q.settings = settings
	q.addLowerLevels()
	q.initStream()
	if version > 7 && in.flag() {
		q.arrival = q.restoreArrival(in)
	}
	q.restoreLevels(in)
	m.entries.restoreMessages(in, q, version)
	return q
}

// restoreMessages reads a queue's messages, and counts each as a reference to its log entry.
func (es *liveEntries) restoreMessages(in *blockReader, q *queueState, version uint64) {
	count, inLogOrder := in.uvarint(), q.inLogOrder(byte(version))
	var previousID, previousIndex uint64 // of the previous message and its log entry
	var run uint32                       // messages in that entry that es.retain has not counted yet
	for range count {
		r := in.next()
		messageID := previousID + r.Uvarint()
		index := indexAfter(previousIndex, r.Uvarint(), inLogOrder)
		offset, size, deliveries := r.AtMost(math.MaxUint32), r.AtMost(math.MaxUint32), r.AtMost(maxDeliveries)
		if r.Failed() || messageID <= previousID || !q.assigned(messageID) {
			in.fail("message")
			return
		}
		isApplied := index > 0 && index <= es.current.index
		if !isApplied || (index < previousIndex && inLogOrder) {
			in.fail("message")
			return
		}
		// Consecutive messages of one entry are counted in one call.
		if index != previousIndex && run > 0 {
			es.retain(previousIndex, run)
			run = 0
		}
		previousID, previousIndex = messageID, index
		run++
		q.dropped = q.dropped || deliveries == droppedCount
		q.putRecord(messageID, record{place: index<<16 | deliveries, offset: uint32(offset), size: uint32(size)})
		q.bytes += size
	}
	if run > 0 {
		es.retain(previousIndex, run)
	}
}

// inLogOrder reports whether id order is guaranteed to match log order in a checkpoint of the given version. Three
// things break that order: priorities (q.lower), a relocation (q.arrival), and delays, which any checkpoint from
// version 10 on may contain.
func (q *queueState) inLogOrder(version byte) bool {
	return version < 10 && q.lower == nil && q.arrival == nil
}

// indexAfter decodes what indexDelta returned.
func indexAfter(previous, delta uint64, inLogOrder bool) uint64 {
	if inLogOrder {
		return previous + delta
	}
	return previous + uint64(decodeZigzag(delta))
}

func (q *queueState) restoreLevels(in *blockReader) {
	// With several priority levels (q.lower), the top bits of an id hold the level's rank, so fewer bits count its
	// messages.
	most := uint64(maxMessage)
	if q.lower != nil {
		most = 1<<rankShift - 1
	}
	q.eachLevel(func(l *Level, base uint64) {
		last, mark, redeliverTo := in.atMost(most), in.uvarint(), in.uvarint()
		l.Last, l.HighWater, l.RedeliverTo = entry.MessageID(base+last), entry.MessageID(base+mark), entry.MessageID(base+redeliverTo)
	})
}

func (q *queueState) restoreExpirations(in *blockReader) {
	var t table[int64]
	t.pool = &q.pools.times
	readTable(in, &t, q.has, in.time)
	if t.live > 0 {
		q.expirations = &t
	}
}

func (q *queueState) has(id uint64) bool {
	_, ok := q.messages.get(id)
	return ok
}

// restoreBodySizes reads the state of a queue's length limit: the body sizes, the totals of the unacked messages, and
// how many more messages the consumers could receive (their capacity).
func (q *queueState) restoreBodySizes(in *blockReader) {
	t := table[uint32]{pool: &q.pools.counts}
	readTable(in, &t, q.has, func() uint32 {
		w := in.atMost(math.MaxUint32)
		// Each size is stored plus 1, because a table can't store 0. readTable rejects a stored 0.
		q.bodyBytes += w - min(w, 1)
		return uint32(w)
	})
	if t.live > 0 {
		q.bodySizes = &t
	}
	q.unacked = totals{in.atMost(math.MaxInt64), in.atMost(math.MaxInt64)}
	q.capacity = in.atMost(math.MaxUint32)
}

// restore reads the refusals of a session. seq is the sequence number of the session's
// last submission.
func (r *refusals) restore(in *blockReader, seq uint64) {
	r.floor = in.uvarint()
	n := in.uvarint()
	// The refusals of submissions below r.floor are forgotten, so r.floor is at most seq+1.
	if n > maxRefusals || (r.floor > seq && r.floor-seq > 1) {
		in.fail("refusals")
		return
	}
	previous := refusal{seq: r.floor}
	for i := range n {
		run := refusal{seq: in.uvarint()} // a series of refused ops in one submission
		first, more := in.uvarint(), in.uvarint()
		run.first, run.last = uint32(first), uint32(first+more)
		isOutOfOrder := run.seq > seq || run.seq < previous.seq
		overlapsPrevious := i > 0 && run.seq == previous.seq && first <= uint64(previous.last)
		overflows := first > math.MaxUint32 || more > math.MaxUint32-first
		if in.failed() || isOutOfOrder || overlapsPrevious || overflows {
			in.fail("refusal")
			return
		}
		r.runs = append(r.runs, run)
		previous = run
	}
}

func (ps *producers) restore(in *blockReader, version uint64) {
	for range in.uvarint() {
		key, hasUser := in.producerKey(version)
		// A checkpoint doesn't say which queues a producer has published to, so the set "targets" includes all
		// queues.
		p := &producer{key: key, hasUser: hasUser, seen: in.time(), targets: math.MaxUint64}
		if version > 10 {
			p.restoreWindows(in, version)
		} else {
			p.window.restore(in)
		}
		// Each producer occurs once, in the order in which they were last seen.
		if in.failed() || ps.byKey[p.key] != nil || p.seen > ps.current.now || (ps.newest != nil && p.seen < ps.newest.seen) {
			in.fail("producer")
			return
		}
		ps.add(p)
		ps.count(p)
	}
}

// restore decodes the data that dedupWindow.append wrote.
func (w *dedupWindow) restore(in *blockReader) {
	w.highest = in.uvarint()
	// No window has the highest sequence 0. That value is a marker, which says that checksums come first.
	if w.highest == 0 {
		w.restoreChecksums(in)
		w.highest = in.uvarint()
	}
	w.first = w.highest - in.uvarint()
	// The window is a bitmap in words of 64 bits. It may begin in the middle of a word, and then takes one more.
	for range in.atMost(ProducerWindow/64 + 1) {
		w.words = append(w.words, in.uint64())
	}
	if !in.failed() && !w.valid() {
		in.fail("producer's window")
	}
}

// producerKey reads a producer's key: its encoded vhost, name and user. The key omits an empty user.
func (in *blockReader) producerKey(version uint64) (key string, hasUser bool) {
	r := in.next()
	rest, start := r.Rest(), r.Offset()
	// Skip the vhost, and check the producer's name that follows it.
	if _, name := readName(r), readName(r); len(name) == 0 {
		r.Fail("producer's name")
	}
	withoutUser := rest[:r.Offset()-start]
	if version > 6 && len(readName(r)) > 0 {
		return string(rest[:r.Offset()-start]), true
	}
	return string(withoutUser), false
}

// readName reads a name of at most 255 bytes, such as one part of a producer's key.
func readName(r *varint.Reader) []byte { return r.Take(r.AtMost(maxProducerName)) }

// readTable decodes the output of tableImage.append into an empty table. It rejects a key if
// known(key) is false.
func readTable[V comparable](in *blockReader, t *table[V], known func(key uint64) bool, value func() V) {
	var zero V
	key := uint64(0)
	for range in.uvarint() {
		more := in.uvarint()
		v := value()
		if in.failed() || more == 0 || more > math.MaxUint64-key || v == zero || !known(key+more) {
			in.fail("table")
			return
		}
		key += more
		t.put(key, v)
	}
}

// maxField is the size of a checkpoint's largest field: a queue's settings with their length.
const maxField = maxSettings + binary.MaxVarintLen64

// blockReader feeds a varint.Reader from a stream, so that a checkpoint is never in memory as a
// whole.
type blockReader struct {
	fields  varint.Reader // decodes the current block
	source  *bufio.Reader // nil once the last block has been read
	start   int64         // offset of the current block in the stream
	readErr error
	shift   int64 // nanoseconds from the clock of the writing group to that of the reading one: see groupTime
}

// next returns the decoder, and ensures that it has at least maxField unread bytes unless the stream
// ends sooner. Slices that the decoder returns are valid until this method is called again.
func (in *blockReader) next() *varint.Reader {
	if in.source != nil && in.fields.Len() < maxField && !in.failed() {
		// The current block is a view of the source's buffer, which Peek has not consumed. Consume the bytes that are
		// decoded, and peek at a full buffer again. The new block then begins with the rest of the old one.
		used, _ := in.source.Discard(in.fields.Offset()) // This cannot fail: these bytes are buffered.
		block, err := in.source.Peek(in.source.Size())
		in.fields, in.start = varint.NewReader(block), in.start+int64(used)
		if err != nil {
			in.source, in.readErr = nil, err
		}
	}
	return &in.fields
}

func (in *blockReader) uvarint() uint64            { return in.next().Uvarint() }
func (in *blockReader) atMost(limit uint64) uint64 { return in.next().AtMost(limit) }
func (in *blockReader) uint64() uint64             { return in.next().Uint64() }
func (in *blockReader) time() int64                { return int64(in.uint64()) }
func (in *blockReader) flag() bool                 { return in.next().Byte() == 1 }
func (in *blockReader) take(n uint64) []byte       { return in.next().Take(n) }
func (in *blockReader) fail(what string)           { in.fields.Fail(what) }
func (in *blockReader) failed() bool               { return in.fields.Failed() }

// done checks that the stream has ended, and returns the first error.
func (in *blockReader) done() error {
	if in.next().Len() > 0 {
		in.fail("bytes after the end")
	}
	at := in.start + int64(in.fields.Offset())
	if in.readErr != nil && !errors.Is(in.readErr, io.EOF) {
		return fmt.Errorf("queue: reading a checkpoint at byte %d: %w", at, in.readErr)
	}
	if in.failed() {
		return fmt.Errorf("%w checkpoint at byte %d: %s", ErrMalformed, at, in.fields.Failure())
	}
	return nil
}
