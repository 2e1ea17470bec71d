package queue

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file applies the sound ops of a damaged entry, and counts its lost messages. Both rely on marks.go.

const batchHeadBytes = 9

// DamagedBatch is the payload of a damaged entry.
type DamagedBatch struct {
	entry.Remains
	Index    uint64
	Payload  []byte
	Position int64 // as for Tally.AddSound
}

// ApplyRemains is like Apply for a damaged batch, whose payload it may change. The messages refer to their places in that
// payload. If the batch has lost its time, it gets the one from the callback, which must not be too early.
func (t *Tail) ApplyRemains(d DamagedBatch, tally *Tally, guessTime func() int64, fx *Effects) error {
	fx.Reset()
	if len(d.Payload) < batchHeadBytes || (d.FirstLost(0) > 0 && d.Payload[0] != batchVersion) {
		return nil // It is no batch, and so has no messages.
	}
	if d.FirstLost(0) < batchHeadBytes {
		copy(d.Payload, AppendBatch(nil, guessTime()))
	}
	if err := t.machine.beginEntry(d.Index, d.Payload); err != nil {
		return err
	}
	t.machine.current.batch.Session = 0 // No gateway will ask for these results again.
	w := remainsWalk{
		DamagedBatch: d, tail: t, fx: fx, tally: tally, hit: tally.begin(d.Index),
		found: marking{to: &tally.found, position: d.Position}, at: batchHeadBytes,
	}
	for at := d.FirstLost(0); at < len(d.Payload); {
		at = d.FirstLost(w.doubt(at))
	}
	for w.at < len(d.Payload) {
		if err := w.step(); err != nil {
			return err
		}
	}
	w.found.flush()
	t.endEntry(fx)
	return nil
}

// remainsWalk goes through a damaged batch.
type remainsWalk struct {
	DamagedBatch
	tail  *Tail
	fx    *Effects
	tally *Tally
	hit   *openHit
	found marking // gets the messages that are applied or named

	at      int  // the next part
	end     int  // of its submission, if that is known
	isEnded bool // an op has made the rest of that submission void

	// Behind damage, only the tags tell what begins next, until that is a submission.
	followsTags bool
	sectorEnd   int
	left        sectorTag // the entries and ops that are left before sectorEnd
	streams     map[uint64]*queueState
}

func (w *remainsWalk) step() error {
	if w.followsTags && w.at >= w.sectorEnd {
		end, tag, _ := w.Sector(w.at)
		w.sectorEnd, w.left = end, parseTag(tag)
		if mark, _, found := w.NextMark(w.at); !found || mark != w.at {
			w.left.entries = 0 // They were read with their op.
		}
	}
	switch {
	case w.FirstLost(w.at) == w.at:
		w.passDamage()
	case w.at < w.end:
		return w.nextOp(w.end)
	case w.followsTags && w.left.entries > 0:
		return w.applyWithoutHead()
	case w.followsTags && w.left.ops > 0:
		w.left.ops--
		return w.nextOp(len(w.Payload))
	default:
		w.beginSubmission()
	}
	return nil
}

// reader returns a reader of the bytes between two offsets, which counts from the payload's beginning.
func (w *remainsWalk) reader(from, to int) varint.Reader {
	r := varint.NewReader(w.Payload[:to])
	r.Take(uint64(from))
	return r
}

// beginSubmission skips a repeated submission. One whose head is lost counts as new, so its messages may come twice.
func (w *remainsWalk) beginSubmission() {
	r := w.reader(w.at, w.FirstLost(w.at))
	session, seq, size := entry.SessionID(r.Uint64()), r.Uvarint(), r.AtMost(uint64(len(w.Payload)))
	if r.Failed() || r.Offset()+int(size) > len(w.Payload) {
		w.passDamage()
		return
	}
	w.at, w.end = r.Offset(), r.Offset()+int(size)
	w.followsTags, w.isEnded = false, false
	if !w.tail.machine.sessions.accept(session, seq) {
		w.at = w.end
	}
}

// passDamage gives up the next part, and goes to the first mark after it.
func (w *remainsWalk) passDamage() {
	w.doubt(w.at)
	at, _, found := w.NextMark(w.at + 1)
	if !found {
		at = len(w.Payload)
	}
	w.at, w.end, w.sectorEnd = at, 0, 0
	w.followsTags, w.isEnded = true, false
}

// doubt tells the tally that messages may be missing which begin in the sector of a byte. It returns that sector's end.
func (w *remainsWalk) doubt(at int) int {
	end, tag, isTagKnown := w.Sector(at)
	if isTagKnown && !entry.IsThinTag(tag) {
		w.tally.doubt(w.hit, w.Position+int64(at), parseTag(tag))
	} else {
		w.hit.hasUnknown = true
	}
	return end
}

// nextOp applies an op that ends by the given offset, or what is left of it.
func (w *remainsWalk) nextOp(limit int) error {
	b, op := &w.tail.machine.current.batch, &w.tail.machine.op
	b.ops = w.reader(w.at, limit)
	b.readAhead()
	kind, sound := b.nextKind, w.FirstLost(w.at)
	isRead := b.NextOp(op) // It may read wrong bytes.
	switch start, end := w.at, b.ops.Offset(); {
	case isRead && end <= sound:
		w.found.addMessages(op, start, end)
		w.at = end
		if w.isEnded {
			return nil
		}
		err := w.tail.applyOp(0, op, w.fx)
		w.isEnded = b.ops.Offset() > end
		return err
	case isRead && op.enqueues() && int(op.Offset) <= sound:
		w.found.addMessages(op, start, end)
		for i := range op.Queues() {
			id, lost := op.QueueAt(i), Message{Ref: entry.Ref{Index: w.Index, Offset: op.Offset, Size: op.Size}}
			base.Put(&w.hit.named, id, append(w.hit.named[id], lost))
		}
		w.at = end
	case kind == Append || kind == AppendClaimed:
		return w.applyHitAppend()
	default:
		w.passDamage()
	}
	return nil
}

// applyHitAppend applies the entries of an op Append or AppendClaimed that lie before the damage.
func (w *remainsWalk) applyHitAppend() error {
	r := w.reader(w.at, w.FirstLost(w.at))
	op := Op{Kind: Kind(r.Byte()), Queue: entry.QueueID(r.Uint64()), name: r.Take(r.AtMost(MaxStreamName))}
	if op.Kind == AppendClaimed {
		op.Number = r.Uvarint()
	}
	count := r.Uvarint()
	if r.Failed() {
		w.passDamage()
		return nil
	}
	w.at = r.Offset()
	return w.applyEntries(&op, count)
}

// applyWithoutHead applies the entries that a sector has of an earlier op. They lack their producer, so no stream drops
// them as repeats.
func (w *remainsWalk) applyWithoutHead() error {
	if w.streams == nil {
		w.streams = byShortID(w.tail.machine, func(q *queueState) bool { return q.settings.Stream.Enabled() })
	}
	count, stream := w.left.entries, w.streams[w.left.queue]
	w.left.entries = 0
	if stream == nil {
		return w.applyEntries(nil, count)
	}
	return w.applyEntries(&Op{Kind: Append, Queue: stream.id}, count)
}

// applyEntries applies the next entries with an op, as far as they are sound. It only passes them if the op is nil.
func (w *remainsWalk) applyEntries(op *Op, count uint64) error {
	start, r := w.at, w.reader(w.at, w.FirstLost(w.at))
	for ; count > 0; count-- {
		readPublished(&r)
		if r.Failed() {
			break
		}
		w.at = r.Offset()
	}
	end := w.at
	if count > 0 {
		w.passDamage()
	}
	if op == nil {
		w.doubt(start)
		return nil
	}
	op.published = w.Payload[start:end]
	w.found.addMessages(op, start, end)
	return w.tail.applyOp(0, op, w.fx)
}

// byShortID finds some queues by the ids that tags have. An id that several share has the value nil.
func byShortID(m *Machine, isWanted func(*queueState) bool) map[uint64]*queueState {
	found := make(map[uint64]*queueState)
	for id, q := range m.queues.byID {
		if !isWanted(q) {
			continue
		}
		if _, isShared := found[shortID(id)]; isShared {
			q = nil
		}
		found[shortID(id)] = q
	}
	return found
}

// Tally counts the messages that a group's damaged entries have lost: those that a sector's tag has, less those that
// were found in it. Entries share sectors, so a Tally must get the sound ones too. The zero value is ready for use.
type Tally struct {
	found   foundTags
	doubted map[int64]bool // the sectors that belong to a hit
	hits    []*openHit
}

// foundTags is an entry.Marker that keeps the tag of each sector.
type foundTags map[int64]uint64

func (f *foundTags) Mark(position int64, _ uint64) uint64 { return (*f)[position/entry.SectorBytes] }

func (f *foundTags) Retag(position int64, tag uint64) {
	base.Put((*map[int64]uint64)(f), position/entry.SectorBytes, tag)
}

// openHit collects what a damaged entry may have lost.
type openHit struct {
	index      uint64
	named      map[entry.QueueID][]Message // the lost messages whose ops have kept their heads
	sectors    map[int64]sectorTag
	hasUnknown bool
}

func (t *Tally) begin(index uint64) *openHit {
	t.hits = append(t.hits, &openHit{index: index})
	return t.hits[len(t.hits)-1]
}

// doubt gives a sector to the first entry that may have lost messages in it.
func (t *Tally) doubt(h *openHit, position int64, tag sectorTag) {
	h.hasUnknown = h.hasUnknown || tag.hasOthers
	if sector := position / entry.SectorBytes; !t.doubted[sector] {
		base.Put(&t.doubted, sector, true)
		base.Put(&h.sectors, sector, tag)
	}
}

// AddSound notes the messages of a sound entry, given its position in the log.
func (t *Tally) AddSound(payload []byte, position int64) {
	MarkBatch(payload, position, &t.found)
	last := (position + int64(len(payload)) - 1) / entry.SectorBytes
	for sector := position/entry.SectorBytes + 1; sector < last; sector++ {
		delete(t.found, sector) // No other entry shares it.
	}
}

// Hit describes the messages that a damaged entry has lost.
type Hit struct {
	Index   uint64
	Holders []Holder // by ascending queue
	// HasUnknown says that the entry may have lost further messages, which nobody can count.
	HasUnknown bool
}

// Hits returns the entries that may have lost messages. REQUIRES: the machine has applied all entries.
func (t *Tally) Hits(m *Machine) (hits []Hit) {
	queues := byShortID(m, func(*queueState) bool { return true })
	for _, h := range t.hits {
		hit, counts := Hit{Index: h.index, HasUnknown: h.hasUnknown}, make(map[entry.QueueID]uint64)
		for id, messages := range h.named {
			counts[id] = uint64(len(messages))
		}
		for sector, tag := range h.sectors {
			lost := tag.without(parseTag(t.found[sector]))
			if q, isOurs := queues[tag.queue]; lost > 0 && q != nil {
				counts[q.id] += lost
			} else if lost > 0 && isOurs {
				hit.HasUnknown = true
			}
		}
		for id, count := range base.InKeyOrder(counts) {
			if q := m.queues.find(id); q != nil {
				hit.Holders = append(hit.Holders, Holder{id, q.settings.Vhost, q.settings.Name, count, h.named[id]})
			}
		}
		if hit.HasUnknown || len(hit.Holders) > 0 {
			hits = append(hits, hit)
		}
	}
	return hits
}

// without returns how many of a tag's messages are certainly not among the found ones.
func (t sectorTag) without(found sectorTag) uint64 {
	switch {
	case found.queue == t.queue:
		return t.messages - min(found.messages, t.messages)
	case found.hasOthers:
		return 0
	}
	return t.messages
}
