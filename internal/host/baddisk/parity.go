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
// sectors look damaged, but never the reverse. The marks of lost sectors can be verified too: see Restore.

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

func markOf(position int64, tag uint64) uint64 {
	return tag<<tagShift | uint64(position%sectorBytes)<<1 | 1
}

// Mark notes that a message begins at a position, unless its sector has a mark. It returns the sector's tag, which has at
// most 38 bits. REQUIRES: that byte was written since the last call of Take.
func (p *Parity) Mark(position int64, tag uint64) uint64 {
	g, sector := p.sectorAt(position)
	if g.mark(sector) == 0 {
		g.set(sector, g.crc(sector), markOf(position, tag))
	}
	return g.mark(sector) >> tagShift
}

// Retag replaces the tag of a position's sector. REQUIRES: Mark was called for that sector since the last call of Take.
func (p *Parity) Retag(position int64, tag uint64) {
	if g, sector := p.sectorAt(position); g.mark(sector) != unverified {
		g.set(sector, g.crc(sector), tag<<tagShift|g.mark(sector)%(1<<tagShift))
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
