package chunks

import (
	"bytes"
	"encoding/binary"
	"iter"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file finds the sound entries of damaged chunks. Only an entry's predecessor tells where it begins, so a segment's
// parity keeps a mark for each sector. Its tag is:
//
//	the low 22 bits of the entry's offset << 16 + the chunk's entries from this one on

const (
	offsetShift = 16
	offsetMask  = 1<<22 - 1
)

func (c Chunk) entryCount() int { return int(binary.BigEndian.Uint16(c[2:])) }

// Mark tells a marker where the run's entries begin, from a position of the segment on.
func (r Run) Mark(from int64, to entry.Marker) {
	position := int64(r.Position)
	for c, later := Chunk(nil), r.Data; len(later) > 0; position += int64(len(c)) {
		c, later = Split(later)
		at, offset, left := position+HeaderSize, c.First(), c.entryCount()
		for e, rest, ok := CutEntry(c.Entries()); ok && left > 0; e, rest, ok = CutEntry(rest) {
			if at >= from {
				to.Mark(at, offset&offsetMask<<offsetShift|uint64(left))
			}
			at, offset, left = at+int64(len(e)), offset+uint64(e.Records()), left-1
		}
	}
}

// Sound yields new chunks with the sound entries that end after an offset, given some bytes of the gap and their position.
// Those chunks match every filter, and keep no filter values. If a chunk has lost its time, it gets that of the gap.
func (g Gap) Sound(data []byte, position uint64, remains entry.Remains, after uint64) iter.Seq[Chunk] {
	return func(yield func(Chunk) bool) {
		w := gapWalk{Remains: remains, gap: g, data: data, offset: g.From.Offset, isAtEdge: position == g.From.Position}
		for w.passHeader() || w.passDamage() {
			if c := w.readEntries(after); c != nil && !yield(c) {
				return
			}
		}
	}
}

// gapWalk goes through the bytes of a gap.
type gapWalk struct {
	entry.Remains
	gap  Gap
	data []byte

	at       int
	offset   uint64 // of the next message
	left     int    // the entries that its chunk still has
	time     int64
	isAtEdge bool // only a filter and values lie between "at" and the next header
}

// passHeader goes to the first entry of the next chunk, if no damage lies in between.
func (w *gapWalk) passHeader() bool {
	if !w.isAtEdge {
		return false
	}
	sound := w.data[w.at:w.FirstLost(w.at)]
	for at := range sound {
		header := Chunk(sound[at:])
		size, err := Size(header)
		if err != nil || header.First() != w.offset {
			continue
		}
		if _, _, err := Cut(header); err != nil && size <= len(header) { // The sectors' checksums have missed the damage.
			w.at, w.offset, w.left = w.at+at+size, header.Next(), 0
		} else {
			w.at, w.left, w.time = w.at+at+HeaderSize, header.entryCount(), header.Time()
		}
		return true
	}
	return false
}

// passDamage goes to the next mark, unless the gap is so long that a tag could stand for several offsets.
func (w *gapWalk) passDamage() bool {
	at, tag, found := w.NextMark(w.at)
	first := w.gap.From.Offset
	w.at, w.offset = at, first+(tag>>offsetShift-first)&offsetMask
	w.left, w.time = int(uint16(tag)), w.gap.Time
	return found && w.left > 0 && w.gap.To.Offset-first <= offsetMask
}

// readEntries reads up to the chunk's end or the next damage. It returns nil if no entry ends after the offset.
func (w *gapWalk) readEntries(after uint64) Chunk {
	b := Builder{filter: bytes.Repeat([]byte{0xff}, 16)}
	sound := w.data[w.at:w.FirstLost(w.at)]
	for ; w.left > 0; w.left-- {
		e, rest, ok := CutEntry(sound)
		if !ok || w.offset+uint64(e.Records()) > w.gap.To.Offset {
			w.at = min(w.at+1, len(w.data)) // This entry may have a mark.
			break
		}
		sound, w.at, w.offset = rest, w.at+len(e), w.offset+uint64(e.Records())
		if w.offset > after {
			b.begin(e.Records(), nil)
			b.data = append(b.data, e...)
		}
	}
	w.isAtEdge = w.left == 0
	if b.Empty() {
		return nil
	}
	return b.Seal(w.offset-uint64(b.records), w.time)
}
