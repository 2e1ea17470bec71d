package queue

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file takes a snapshot of the machine, and writes it as a checkpoint. doc.go has the layout and its versions,
// and restore.go reads it. An "image" is the unchanging copy of one part of the state in a snapshot.

const (
	checkpointMagic = "MMQC"
	// Only checkpointVersion is written. Restore also reads the earlier ones, down to oldestCheckpointVersion.
	checkpointVersion       = 14
	movedAwayVersion        = 14 // the first version with the queues that have moved away
	copiesVersion           = 13 // the first version with the contents that are copied for a move
	oldestCheckpointVersion = 6
	checkpointEnd           = "END\n"
	// checkpointBuffer is how much is written or read at once, in bytes.
	checkpointBuffer = 64 << 10
	// maxMessageSize is the largest encoded size of a message in a checkpoint, in bytes. A message has five varints.
	maxMessageSize = 5 * binary.MaxVarintLen64
)

// Snapshot is a machine's state at one index. Later entries don't change the snapshot, so another
// goroutine may write it out as a checkpoint.
type Snapshot struct {
	applied    uint64
	now        int64
	sessions   []sessionImage
	recipients []entry.SessionID
	queues     []queueImage
	copies     []queueImage
	movedAway  []entry.QueueID
	entryTimes tableImage[int64]
	producers  []producerImage
}

type sessionImage struct {
	id entry.SessionID
	session
}

type queueImage struct {
	queueState                   // a copy without the tables, whose images are in the fields below
	count       int              // the number of messages in chunks
	chunks      []*chunk[record] // the image of queueState.messages
	expirations tableImage[int64]
	sizes       tableImage[uint32]
	dead        tableImage[loggedDeath]
	sections    []section // one for each optional feature that has state in the queue, such as delayed messages
}

type producerImage struct {
	key          string
	hasUser      bool
	seen         int64
	window       dedupWindow
	epochWindows []epochWindow // the windows for relocated queues and for single queues: see producer_epochs.go
}

// tableImage is a snapshot of a table. It shares the table's chunks.
type tableImage[V comparable] struct {
	count  int
	chunks []*chunk[V]
}

func imageOf[V comparable](t *table[V]) tableImage[V] {
	if t == nil || t.live == 0 {
		return tableImage[V]{}
	}
	return tableImage[V]{t.live, t.snapshot()}
}

// Snapshot returns the machine's current state. It costs O(queues + sessions + producers + streams + messages/256):
// 1,000,000 messages take less than 0.1 ms. The snapshot shares the messages with the machine. The machine copies a
// chunk of up to 256 messages when it next changes that chunk, and does the same for a producer's deduplication
// window. A large purge releases its messages' log entries only gradually (see Machine.Free), so Snapshot first
// finishes that work.
func (m *Machine) Snapshot() *Snapshot {
	m.entries.freeAll()
	s := &Snapshot{
		applied: m.current.index, now: m.current.now, recipients: m.Recipients(),
		entryTimes: imageOf(&m.entries.times), producers: m.producers.snapshot(), copies: m.copies.snapshot(),
		movedAway: m.queues.movedAway.snapshot(),
	}
	for id, one := range m.sessions.byID {
		image := sessionImage{id, *one}
		image.refused.runs = slices.Clone(one.refused.runs)
		s.sessions = append(s.sessions, image)
	}
	for _, q := range m.queues.byID {
		image := queueImage{count: q.messages.live, chunks: q.messages.snapshot(), expirations: imageOf(q.expirations), sizes: imageOf(q.bodySizes)}
		image.id, image.settings, image.Level, image.lower = q.id, q.settings, q.Level, slices.Clone(q.lower)
		image.unacked, image.capacity, image.bytes = q.unacked, q.capacity, q.bytes
		image.departed, image.dead, image.received[deadLetters] = q.departed, imageOf(q.deaths), q.received[deadLetters].clone()
		image.sections = q.snapshotSections()
		if q.arrival != nil {
			copied := *q.arrival
			copied.arrivedIDs = q.arrival.arrivedIDs.Clone()
			image.arrival = &copied
		}
		s.queues = append(s.queues, image)
	}
	return s
}

// Applied returns the index of the last entry in the snapshot.
func (s *Snapshot) Applied() uint64 { return s.applied }

// Checkpoint writes the state in the format described in doc.go. It takes O(messages) time and
// writes about 8 bytes per message. It fails only if w fails.
func (m *Machine) Checkpoint(w io.Writer) error { return m.Snapshot().Checkpoint(w) }

// Checkpoint writes the snapshot, as Machine.Checkpoint does.
func (s *Snapshot) Checkpoint(w io.Writer) error {
	// Sort to make the output deterministic: the lists were filled from maps, in random order.
	slices.SortFunc(s.sessions, func(a, b sessionImage) int { return cmp.Compare(a.id, b.id) })
	slices.SortFunc(s.queues, func(a, b queueImage) int { return cmp.Compare(a.id, b.id) })

	out := &blockWriter{w: w, buf: make([]byte, 0, checkpointBuffer)}
	b := append(append(out.buf, checkpointMagic...), checkpointVersion)
	b = binary.AppendUvarint(b, s.applied)
	b = binary.LittleEndian.AppendUint64(b, uint64(s.now))
	b = binary.AppendUvarint(b, uint64(len(s.sessions)))
	for _, one := range s.sessions {
		b = out.flush(b)
		b = binary.LittleEndian.AppendUint64(b, uint64(one.id))
		b = binary.AppendUvarint(b, one.seq)
		b = binary.LittleEndian.AppendUint64(b, uint64(one.seen))
		b = one.refused.append(out, b)
	}
	b = binary.AppendUvarint(b, uint64(len(s.recipients)))
	for _, id := range s.recipients {
		b = binary.LittleEndian.AppendUint64(out.flush(b), uint64(id))
	}
	b = binary.AppendUvarint(out.flush(b), uint64(len(s.queues)))
	for i := range s.queues {
		b = s.queues[i].append(out, b)
	}
	b = appendCopies(out, b, s.copies)
	b = appendMovedAway(out, b, s.movedAway)
	b = s.entryTimes.append(out, b, appendTime)
	b = binary.AppendUvarint(out.flush(b), uint64(len(s.producers)))
	for i := range s.producers {
		b = s.producers[i].append(out, b)
	}
	b = append(b, checkpointEnd...)
	out.write(b)
	return out.err
}

func (q *queueImage) append(out *blockWriter, b []byte) []byte {
	b = out.flush(b)
	b = binary.LittleEndian.AppendUint64(b, uint64(q.id))
	b = varint.AppendBytes(b, q.settings.append(nil))
	b = varint.AppendFlags(b, q.arrival != nil)
	if q.arrival != nil {
		b = q.arrival.append(out, b)
	}
	// Each priority level has its own range of ids, which starts just above the level's base.
	q.eachLevel(func(l *Level, base uint64) {
		b = out.flush(b)
		for _, id := range [...]entry.MessageID{l.Last, l.HighWater, l.RedeliverTo} {
			b = binary.AppendUvarint(b, uint64(id)-base)
		}
	})
	b = q.appendMessages(out, b)
	b = q.expirations.append(out, b, appendTime)
	b = q.sizes.append(out, b, appendUvarint32)
	b = binary.AppendUvarint(out.flush(b), q.unacked.messages)
	b = binary.AppendUvarint(b, q.unacked.bytes)
	b = binary.AppendUvarint(b, q.capacity)
	b = q.dead.append(out, varint.AppendFlags(b, q.departed), appendLoggedDeath)
	b = q.received[deadLetters].append(out, b)
	return appendSections(out, b, q.sections)
}

// appendMessages writes a message's id and log index as differences from the previous message's. The difference of
// the indexes is signed.
func (q *queueImage) appendMessages(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(q.count))
	var previousID, previousIndex uint64
	for id, r := range pairs(q.chunks) {
		b = out.flush(b)
		b = binary.AppendUvarint(b, id-previousID)
		b = binary.AppendVarint(b, int64(r.index()-previousIndex))
		b = binary.AppendUvarint(b, uint64(r.offset))
		b = binary.AppendUvarint(b, uint64(r.size))
		b = binary.AppendUvarint(b, uint64(r.deliveries()))
		previousID, previousIndex = id, r.index()
	}
	return b
}

func appendTime(b []byte, at int64) []byte { return binary.LittleEndian.AppendUint64(b, uint64(at)) }

func appendUvarint32(b []byte, size uint32) []byte { return binary.AppendUvarint(b, uint64(size)) }

// append appends the refusals of a session.
func (r *refusals) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(out.flush(b), r.floor)
	b = binary.AppendUvarint(b, uint64(len(r.runs)))
	for _, run := range r.runs {
		b = binary.AppendUvarint(out.flush(b), run.seq)
		b = binary.AppendUvarint(b, uint64(run.first))
		b = binary.AppendUvarint(b, uint64(run.last-run.first))
	}
	return b
}

// append appends the number of keys, and then each key, as a difference from the previous one, with its value.
func (t *tableImage[V]) append(out *blockWriter, b []byte, value func([]byte, V) []byte) []byte {
	var zero V
	b = binary.AppendUvarint(out.flush(b), uint64(t.count))
	previous := uint64(0)
	for _, c := range t.chunks {
		for slot := c.first; slot < len(c.keys); slot++ {
			if c.vals[slot] == zero {
				continue
			}
			key := c.key(slot)
			b = binary.AppendUvarint(out.flush(b), key-previous)
			b = value(b, c.vals[slot])
			previous = key
		}
	}
	return b
}

// snapshot returns the producers in the order of their last publishes.
func (ps *producers) snapshot() []producerImage {
	// The images share the producers' windows. Raising this count makes each producer copy its windows before it
	// changes them.
	ps.snapshots++
	images := make([]producerImage, 0, len(ps.byKey))
	for p := ps.oldest; p != nil; p = p.next {
		images = append(images, producerImage{p.key, p.hasUser, p.seen, p.window, p.epochWindows})
	}
	return images
}

func (p *producerImage) append(out *blockWriter, b []byte) []byte {
	// The key is already encoded: it holds the vhost, the name and the user, if any, each after its size.
	b = append(out.flush(b), p.key...)
	// A producer without a user is written with an empty user.
	if !p.hasUser {
		b = append(b, 0)
	}
	b = binary.LittleEndian.AppendUint64(out.flush(b), uint64(p.seen))
	return p.appendWindows(out, b)
}

func (w *dedupWindow) append(out *blockWriter, b []byte) []byte {
	if len(w.checksums) > 0 {
		b = w.appendChecksums(out, b)
	}
	b = binary.AppendUvarint(out.flush(b), w.highest)
	b = binary.AppendUvarint(b, w.highest-w.first)
	b = binary.AppendUvarint(b, uint64(len(w.words)))
	for _, word := range w.words {
		b = binary.LittleEndian.AppendUint64(out.flush(b), word)
	}
	return b
}

// blockWriter writes large blocks and keeps the first error. It replaces bufio.Writer, which would
// need one call per byte or per field.
type blockWriter struct {
	w   io.Writer
	buf []byte
	err error
}

// flush writes b out if fewer than maxMessageSize bytes of its capacity are free. It returns the buffer to append to.
func (o *blockWriter) flush(b []byte) []byte {
	if cap(b)-len(b) >= maxMessageSize {
		return b
	}
	o.write(b)
	return b[:0]
}

func (o *blockWriter) write(b []byte) {
	if o.err == nil {
		_, o.err = o.w.Write(b)
	}
}
