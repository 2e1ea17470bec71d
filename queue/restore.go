package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// Restore reads a checkpoint, up to the end of r. Invalid input returns an error that wraps
// ErrMalformed, and uses memory of at most a few times its size.
func Restore(r io.Reader) (*Machine, error) {
	in := &blockReader{r: r, block: make([]byte, 0, checkpointBuffer)}
	m := NewMachine()
	m.restore(in)
	if in.err == nil && in.more(1) {
		in.fail("bytes after the end")
	}
	if in.err != nil {
		return nil, in.err
	}
	return m, nil
}

func (m *Machine) restore(in *blockReader) {
	if string(in.take(len(checkpointMagic))) != checkpointMagic {
		in.fail("magic")
		return
	}
	version := in.uvarint()
	if version < oldestCheckpointVersion || version > checkpointVersion {
		in.fail("version")
		return
	}
	m.applied = in.uvarint()
	m.now = int64(in.uint64())
	if m.applied > maxIndex {
		in.fail("applied index")
	}
	previous := uint64(0)
	for range in.uvarint() {
		id := in.uint64()
		one := &session{seq: in.uvarint(), seen: int64(in.uint64())}
		one.refused.restore(in, one.seq)
		if in.err != nil || id <= previous {
			in.fail("session")
			return
		}
		m.sessions[entry.SessionID(id)], previous = one, id
	}
	m.restoreRecipients(in)
	any := false
	for range in.uvarint() {
		id := in.uint64()
		if in.err != nil || any && id <= previous {
			in.fail("queue")
			return
		}
		q := m.restoreQueue(in, entry.QueueID(id), version)
		m.restoreExpirations(in, q)
		m.restoreBodySizes(in, q)
		if version > 8 {
			q.departed = in.uvarint() == 1
			m.restoreDeaths(in, q)
			q.received.restore(in)
			m.streamRuns += q.received.countRuns()
		}
		any, previous = true, id
	}
	readTable(in, &m.entryTimes, m.Live, in.time)
	m.restoreProducers(in, version)
	if string(in.take(len(checkpointEnd))) != checkpointEnd {
		in.fail("end")
	}
}

// restoreQueue reads a queue. After an error it returns the partly read queue.
func (m *Machine) restoreQueue(in *blockReader, id entry.QueueID, version uint64) *queueState {
	q := m.newQueue(id, Settings{})
	size := in.uvarint()
	if size > maxSettings {
		in.fail("size of settings")
		return q
	}
	settings, err := parseSettings(in.take(int(size)))
	if err != nil {
		in.fail(err.Error())
		return q
	}
	q.settings = settings
	q.addLowerLevels()
	if version > 7 {
		if came := in.take(1); came != nil && came[0] == 1 {
			q.arrival = q.restoreArrival(in)
		}
		if in.err != nil {
			return q
		}
	}
	q.restoreLevels(in)

	count := in.uvarint()
	var message, index uint64 // of the previous message
	var run uint32            // messages of entry index not yet counted
	for range count {
		b := in.peek(maxMessageSize)
		var f [5]uint64
		size := 0
		for i := range f {
			v, w := binary.Uvarint(b[size:])
			if w <= 0 {
				in.fail("message")
				return q
			}
			f[i], size = v, size+w
		}
		in.skip(size)
		at, next := q.indexAfter(index, f[1]), message+f[0]
		if f[0] == 0 || f[0] > math.MaxUint64-message || !q.assigned(next) || at == 0 || at > m.applied || at < index && q.inLogOrder() ||
			f[2] > math.MaxUint32 || f[3] > math.MaxUint32 || f[4] > maxDeliveries {
			in.fail("message")
			return q
		}
		if at != index && run > 0 {
			m.retain(index, run)
			run = 0
		}
		message, index, run, q.dropped = next, at, run+1, q.dropped || f[4] == droppedCount
		q.messages.put(message, record{place: index<<16 | f[4], offset: uint32(f[2]), size: uint32(f[3])})
		q.bytes += f[3]
	}
	if run > 0 {
		m.retain(index, run)
	}
	return q
}

func (q *queueState) restoreLevels(in *blockReader) {
	most := uint64(maxMessage)
	if q.lower != nil {
		most = 1<<rankShift - 1
	}
	q.eachLevel(func(l *Level, base uint64) {
		last, mark, redeliverTo := in.uvarint(), in.uvarint(), in.uvarint()
		if last > most {
			in.fail("last id")
			last = 0
		}
		l.Last, l.HighWater, l.RedeliverTo = entry.MessageID(base+last), entry.MessageID(base+mark), entry.MessageID(base+redeliverTo)
	})
}

func (m *Machine) restoreRecipients(in *blockReader) {
	previous := entry.SessionID(0)
	for i := range in.uvarint() {
		id := entry.SessionID(in.uint64())
		if in.err != nil || i > 0 && id <= previous {
			in.fail("recipient")
			return
		}
		m.recipients[id], previous = struct{}{}, id
	}
}

func (m *Machine) restoreExpirations(in *blockReader, q *queueState) {
	var t table[int64]
	t.pool = &m.times
	readTable(in, &t, q.has, in.time)
	if t.live > 0 {
		q.expirations = &t
	}
}

func (q *queueState) has(id uint64) bool {
	_, ok := q.messages.get(id)
	return ok
}

// restoreBodySizes reads the body sizes and the reported unacked count.
func (m *Machine) restoreBodySizes(in *blockReader, q *queueState) {
	t := table[uint32]{pool: &m.counts}
	readTable(in, &t, q.has, func() uint32 {
		w := in.uvarint()
		if w > math.MaxUint32 {
			in.fail("body size")
			return 0
		}
		q.bodyBytes += w - min(w, 1)
		return uint32(w)
	})
	if t.live > 0 {
		q.bodySizes = &t
	}
	q.unacked = totals{in.uvarint(), in.uvarint()}
	if q.capacity = in.uvarint(); q.capacity > math.MaxUint32 || q.unacked.messages > math.MaxInt64 || q.unacked.bytes > math.MaxInt64 {
		in.fail("unacked count")
	}
}

// restore reads the refusals of a session whose last submission was seq.
func (r *refusals) restore(in *blockReader, seq uint64) {
	r.floor = in.uvarint()
	n := in.uvarint()
	if n > maxRefusals || r.floor > seq && r.floor-seq > 1 {
		in.fail("refusals")
		return
	}
	previous := refusal{seq: r.floor}
	for i := range n {
		run := refusal{seq: in.uvarint()}
		first, more := in.uvarint(), in.uvarint()
		run.first, run.last = uint32(first), uint32(first+more)
		if in.err != nil || run.seq > seq || run.seq < previous.seq || i > 0 && run.seq == previous.seq && first <= uint64(previous.last) ||
			first > math.MaxUint32 || more > math.MaxUint32-first {
			in.fail("refusal")
			return
		}
		r.runs = append(r.runs, run)
		previous = run
	}
}

func (m *Machine) restoreProducers(in *blockReader, version uint64) {
	ps := &m.producers
	for range in.uvarint() {
		key, hasUser := in.producerKey(version)
		p := &producer{key: string(key), hasUser: hasUser, seen: int64(in.uint64())}
		p.window.restore(in)
		if in.err != nil || ps.byKey[p.key] != nil || p.seen > m.now || ps.newest != nil && p.seen < ps.newest.seen {
			in.fail("producer")
			return
		}
		ps.add(p)
		ps.count(p)
	}
}

// restore reads what append wrote.
func (w *dedupWindow) restore(in *blockReader) {
	w.highest = in.uvarint()
	w.first = w.highest - in.uvarint()
	n := in.uvarint()
	if in.err != nil || n > ProducerWindow/64+1 {
		in.fail("producer's window")
		return
	}
	for range n {
		w.words = append(w.words, in.uint64())
	}
	if in.err == nil && !w.valid() {
		in.fail("producer's window")
	}
}

// producerKey reads a producer's key: see splitProducer. It is valid until the next call.
func (in *blockReader) producerKey(version uint64) (key []byte, hasUser bool) {
	least := []uint64{0, 1, 0} // minimum lengths of vhost, name and user
	if version < 7 {
		least = least[:2]
	}
	b := in.peek(3 * (2 + maxProducerName))
	var part, end int // the last part's start, and its end
	for _, least := range least {
		n, w := binary.Uvarint(b[end:])
		if w <= 0 || n < least || n > maxProducerName || n > uint64(len(b)-end-w) {
			in.fail("producer's name")
			return nil, false
		}
		part, end = end, end+w+int(n)
	}
	if version < 7 {
		return in.take(end), false
	}
	if end-part > 1 {
		return in.take(end), true
	}
	key = in.take(part)
	in.skip(end - part)
	return key, false
}

func (in *blockReader) time() int64 { return int64(in.uint64()) }

// readTable decodes the output of tableImage.append into an empty table. It rejects keys for which
// known returns false.
func readTable[V comparable](in *blockReader, t *table[V], known func(key uint64) bool, value func() V) {
	var zero V
	key := uint64(0)
	for range in.uvarint() {
		more := in.uvarint()
		v := value()
		if in.err != nil || more == 0 || more > math.MaxUint64-key || v == zero || !known(key+more) {
			in.fail("table")
			return
		}
		key += more
		t.put(key, v)
	}
}

// blockReader reads large blocks and keeps the first error.
type blockReader struct {
	r     io.Reader
	block []byte // the backing buffer
	buf   []byte // the unconsumed part of block
	at    int64  // bytes taken
	eof   bool
	err   error
}

// more reports whether n more bytes are available. REQUIRES: n ≤ maxSettings.
func (in *blockReader) more(n int) bool {
	for len(in.buf) < n && !in.eof && in.err == nil {
		if cap(in.buf) < n || len(in.buf) == cap(in.buf) {
			in.buf = append(in.block[:0], in.buf...)
		}
		got, err := in.r.Read(in.buf[len(in.buf):cap(in.buf)])
		in.buf = in.buf[:len(in.buf)+got]
		if errors.Is(err, io.EOF) {
			in.eof = true
		} else if err != nil {
			in.err = fmt.Errorf("queue: reading a checkpoint at byte %d: %w", in.at+int64(len(in.buf)), err)
		}
	}
	return len(in.buf) >= n
}

// peek returns the next n bytes, fewer at the end.
func (in *blockReader) peek(n int) []byte {
	if !in.more(n) {
		n = len(in.buf)
	}
	return in.buf[:n]
}

func (in *blockReader) skip(n int) {
	in.buf = in.buf[n:]
	in.at += int64(n)
}

// take returns the next n bytes, nil if there are fewer. They are valid until the next call.
func (in *blockReader) take(n int) []byte {
	if !in.more(n) {
		in.fail("truncated")
		return nil
	}
	b := in.buf[:n]
	in.skip(n)
	return b
}

func (in *blockReader) uint64() uint64 {
	if b := in.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// uvarint returns 0 after an error, so that loops over a count end.
func (in *blockReader) uvarint() uint64 {
	v, w := binary.Uvarint(in.peek(binary.MaxVarintLen64))
	if w <= 0 || in.err != nil {
		in.fail("varint")
		return 0
	}
	in.skip(w)
	return v
}

func (in *blockReader) fail(what string) {
	if in.err == nil {
		in.err = fmt.Errorf("%w checkpoint: %s at byte %d", ErrMalformed, what, in.at)
	}
}
