package baddisk

import (
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
)

// The parity of a file restores its damaged sectors, and names those that it can't restore. The file is cut into
// stripes of 512 sectors. Each stripe has a guard, with little-endian integers:
//
//	bytes covered 4 | { checksum 4 | mark 6 } for each sector | columns 16 × 512
//
// Column c is the XOR of the sectors c, c+16, c+32 and so on. The checksums say which sectors are damaged, and a column
// restores one of its sectors. So any 16 consecutive sectors can be restored, at 5 % of the file's size.
//
// A mark says where the first message of its sector begins, so that a reader can go on behind lost sectors. No search
// could replace it, because a body may hold bytes that look like messages.
//
//	0                                   the sector has no mark
//	2                                   nobody has verified the sector's bytes
//	tag << 10 + offset << 1 + 1         the offset counts from the sector's beginning; the file's owner defines the tag
//
// A checksum is the sector's CRC-32, XOR a hash of its mark. A guard has no checksum of its own. If it is damaged, sound
// sectors look damaged, but never the reverse.

const (
	// StripeBytes is how much of a file one guard covers, and GuardBytes the size of that guard.
	StripeBytes = 512 * sectorBytes
	GuardBytes  = columnsOffset + columns*sectorBytes

	columns       = 16
	sumsOffset    = 4
	rowBytes      = 10
	columnsOffset = sumsOffset + rowBytes*StripeBytes/sectorBytes

	unverified = 2
	tagShift   = 10
)

type guard []byte

func (g guard) covered() int           { return int(min(binary.LittleEndian.Uint32(g), StripeBytes)) }
func (g guard) row(sector int) []byte  { return g[sumsOffset+rowBytes*sector:][:rowBytes] }
func (g guard) mark(sector int) uint64 { return binary.LittleEndian.Uint64(g.row(sector)[2:]) >> 16 }
func (g guard) crc(sector int) uint32 {
	return binary.LittleEndian.Uint32(g.row(sector)) ^ hashOf(g.mark(sector))
}

func (g guard) set(sector int, crc uint32, mark uint64) {
	binary.LittleEndian.PutUint64(g.row(sector)[2:], mark<<16)
	binary.LittleEndian.PutUint32(g.row(sector), crc^hashOf(mark))
}

func hashOf(mark uint64) uint32 { return uint32(mark * 0x9e3779b97f4a7c15 >> 32) }

func (g guard) column(sector int) []byte {
	return g[columnsOffset+sector%columns*sectorBytes:][:sectorBytes]
}

// Parity computes the guards of a file that grows at its end.
type Parity struct {
	seed   uint32
	length int64  // bytes of the file so far
	guards []byte // the last ones, from the first that Take has not returned complete
}

// Reset begins an empty file, and keeps the buffer. The seed makes the guards useless for any other file.
func (p *Parity) Reset(seed uint32) { *p = Parity{seed: seed, guards: p.guards[:0]} }

// Resume continues a file from its last stripe, given with its guard. With a nil guard, it continues at the stripe's
// beginning. It takes over the guard's buffer.
func (p *Parity) Resume(seed uint32, stripe int64, last []byte) {
	*p = Parity{seed: seed, length: stripe * StripeBytes}
	if last != nil {
		p.length += int64(guard(last).covered())
	}
	if p.length%StripeBytes != 0 {
		p.guards = last
	}
}

// Len returns the size of the file so far.
func (p *Parity) Len() int64 { return p.length }

// Write adds the file's next bytes. It never fails, and allocates only to grow its buffer.
func (p *Parity) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		at := int(p.length % StripeBytes)
		if at == 0 {
			p.guards = slices.Grow(p.guards, GuardBytes)[:len(p.guards)+GuardBytes]
			clear(p.last())
		}
		n := min(len(rest), sectorBytes-at%sectorBytes)
		p.last().add(at, rest[:n], p.seed)
		p.length, rest = p.length+int64(n), rest[n:]
	}
	return len(b), nil
}

func (p *Parity) last() guard { return p.guards[len(p.guards)-GuardBytes:] }

// add covers the next bytes of a stripe, which lie in one sector.
func (g guard) add(at int, b []byte, seed uint32) {
	sector, within := at/sectorBytes, at%sectorBytes
	if within > 0 {
		seed = g.crc(sector)
	}
	g.set(sector, crc32.Update(seed, crc32.IEEETable, b), g.mark(sector))
	column := g.column(sector)[within:]
	subtle.XORBytes(column, column, b)
	binary.LittleEndian.PutUint32(g, uint32(at+len(b)))
}

// sectorAt returns the sector of a byte. REQUIRES: the byte was written since the last call of Take.
func (p *Parity) sectorAt(position int64) (_ guard, sector int) {
	later := int((p.length-1)/StripeBytes - position/StripeBytes)
	return p.guards[len(p.guards)-(later+1)*GuardBytes:], int(position % StripeBytes / sectorBytes)
}

// Mark notes that a message begins at a position, unless its sector has a mark. The tag has at most 38 bits.
// REQUIRES: that byte was written since the last call of Take.
func (p *Parity) Mark(position int64, tag uint64) {
	if g, sector := p.sectorAt(position); g.mark(sector) == 0 {
		g.set(sector, g.crc(sector), tag<<tagShift|uint64(position%sectorBytes)<<1|1)
	}
}

// Doubt says that the bytes between two positions may have been damaged before they were written. Restore then brings
// them back as they were, but doesn't vouch for them. REQUIRES: they were written since the last call of Take.
func (p *Parity) Doubt(from, to int64) {
	for ; from < to; from += sectorBytes - from%sectorBytes {
		g, sector := p.sectorAt(from)
		g.set(sector, g.crc(sector), unverified)
	}
}

// WriteRestored is like Write, and keeps the marks and the doubts.
func (p *Parity) WriteRestored(r Restored) {
	start := p.length
	_, _ = p.Write(r.Bytes) // It never fails.
	for at, tag, found := r.NextMark(0); found; at, tag, found = r.NextMark(at + 1) {
		p.Mark(start+int64(at), tag)
	}
	for _, s := range r.lost {
		p.Doubt(start+int64(max(s.from-r.start, 0)), start+int64(min(s.to-r.start, len(r.Bytes))))
	}
}

// Covered returns how many bytes of a stripe the guard in a parity file covers. It returns 0 if it can't read that guard.
func Covered(guards io.ReaderAt, stripe int64) int64 {
	g := make(guard, GuardBytes)
	if n, _ := guards.ReadAt(g, stripe*GuardBytes); n < len(g) {
		return 0
	}
	return int64(g.covered())
}

// Covers reports whether a parity file covers the first and the last stripe of a file with the given size.
func Covers(guards io.ReaderAt, size int64) bool {
	last := max(size-1, 0) / StripeBytes
	return Covered(guards, last) >= size-last*StripeBytes && (last == 0 || Covered(guards, 0) == StripeBytes)
}

// Take passes the guards that may have changed since the last call to the callback, with their offset among all guards.
func (p *Parity) Take(save func(guards []byte, offset int64)) {
	stripes := (p.length + StripeBytes - 1) / StripeBytes
	save(p.guards, stripes*GuardBytes-int64(len(p.guards)))
	if p.length%StripeBytes == 0 {
		p.guards = p.guards[:0]
	} else {
		p.guards = append(p.guards[:0], p.last()...)
	}
}

// Restored is a part of a file after Restore.
type Restored struct {
	Bytes []byte
	start int      // of Bytes, in what Restore has returned; the other fields count from that beginning
	lost  []span   // ascending; no checksum vouches for these bytes
	marks []uint64 // of each sector; 0 for a lost one
}

type span struct{ from, to int }

// Restore returns a copy of a file's bytes in which it has restored what it can. The bytes and the guards must begin at
// the same stripe, and both may be cut short.
func Restore(damaged, guards []byte, seed uint32) Restored {
	r := Restored{Bytes: slices.Clone(damaged)}
	at := 0
	for ; len(guards) >= GuardBytes; at, guards = at+StripeBytes, guards[GuardBytes:] {
		g := guard(guards)
		end := at + g.covered()
		r.Bytes = append(r.Bytes, make([]byte, max(end-len(r.Bytes), 0))...) // This also reaches the stripe's beginning.
		r.marks = append(r.marks, make([]uint64, StripeBytes/sectorBytes)...)
		for sector, isRight := range g.restore(r.Bytes[at:end], seed) {
			if isRight && g.mark(sector) != unverified {
				r.marks[at/sectorBytes+sector] = g.mark(sector)
			} else {
				r.lose(at+sector*sectorBytes, at+(sector+1)*sectorBytes)
			}
		}
		r.lose(end, at+StripeBytes)
	}
	r.lose(at, len(r.Bytes))
	return r
}

func (r *Restored) lose(from, to int) {
	if from < to {
		r.lost = append(r.lost, span{from, to})
	}
}

// restore mends a stripe in place. It reports for each sector whether it has its checksum now.
func (g guard) restore(stripe []byte, seed uint32) (isRight []bool) {
	sectors := slices.Collect(slices.Chunk(stripe, sectorBytes))
	fits := func(sector int, b []byte) bool {
		return crc32.Update(seed, crc32.IEEETable, b) == g.crc(sector)
	}
	isRight = make([]bool, len(sectors))
	rest := slices.Clone(g[:GuardBytes]) // Its columns keep only the damaged sectors.
	for i, b := range sectors {
		isRight[i] = fits(i, b)
		if isRight[i] {
			subtle.XORBytes(rest.column(i), rest.column(i), b)
		}
	}
	for i, b := range sectors {
		if guess := rest.column(i)[:len(b)]; !isRight[i] && fits(i, guess) {
			copy(b, guess)
			isRight[i] = true
		}
	}
	return isRight
}

// Part returns the bytes between two offsets. Its methods count from the first one.
func (r Restored) Part(from, to int) Restored {
	r.Bytes, r.start = r.Bytes[from:to], r.start+from
	return r
}

// FirstLost returns the offset of the first byte from the given one on that may be wrong, or the length of Bytes.
func (r Restored) FirstLost(from int) int {
	i, _ := slices.BinarySearchFunc(r.lost, r.start+from+1, func(s span, end int) int { return s.to - end })
	if i == len(r.lost) {
		return len(r.Bytes)
	}
	return min(max(r.lost[i].from-r.start, from), len(r.Bytes))
}

// NextMark returns the first mark of a sound sector from an offset on.
func (r Restored) NextMark(from int) (at int, tag uint64, found bool) {
	for sector := (r.start + from) / sectorBytes; sector < len(r.marks); sector++ {
		mark := r.marks[sector]
		at = sector*sectorBytes + int(mark>>1%sectorBytes) - r.start
		if mark != 0 && at >= from {
			return at, mark >> tagShift, at < len(r.Bytes)
		}
	}
	return 0, 0, false
}
