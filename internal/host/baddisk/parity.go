package baddisk

import (
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// The parity of a file restores its damaged sectors, and names those that it can't restore. The file is cut into
// stripes of 512 sectors. Each stripe has a guard, with little-endian integers:
//
//	bytes covered 4 | CRC-32 of each sector 512 × 4 | columns 16 × 512
//
// Column c is the XOR of the sectors c, c+16, c+32 and so on. The checksums say which sectors are damaged, and a column
// restores one of its sectors. So any 16 consecutive sectors can be restored, at 4 % of the file's size.
//
// A guard has no checksum of its own. If it is damaged, sound sectors look damaged, but never the reverse.

const (
	// StripeBytes is how much of a file one guard covers, and GuardBytes the size of that guard.
	StripeBytes = 512 * sectorBytes
	GuardBytes  = columnsOffset + columns*sectorBytes

	columns       = 16
	sumsOffset    = 4
	columnsOffset = sumsOffset + 4*StripeBytes/sectorBytes
)

type guard []byte

func (g guard) covered() int          { return int(min(binary.LittleEndian.Uint32(g), StripeBytes)) }
func (g guard) sum(sector int) []byte { return g[sumsOffset+4*sector:][:4] }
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
		seed = binary.LittleEndian.Uint32(g.sum(sector))
	}
	binary.LittleEndian.PutUint32(g.sum(sector), crc32.Update(seed, crc32.IEEETable, b))
	column := g.column(sector)[within:]
	subtle.XORBytes(column, column, b)
	binary.LittleEndian.PutUint32(g, uint32(at+len(b)))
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
	lost  []span // ascending; no checksum vouches for these bytes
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
		for _, sector := range g.restore(r.Bytes[at:end], seed) {
			r.lose(at+sector*sectorBytes, at+(sector+1)*sectorBytes)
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

// restore mends a stripe in place. It returns the sectors that stay damaged, in ascending order.
func (g guard) restore(stripe []byte, seed uint32) (lost []int) {
	sectors := slices.Collect(slices.Chunk(stripe, sectorBytes))
	fits := func(sector int, b []byte) bool {
		return crc32.Update(seed, crc32.IEEETable, b) == binary.LittleEndian.Uint32(g.sum(sector))
	}
	var damaged []int
	rest := slices.Clone(g[:GuardBytes]) // Its columns keep only the damaged sectors.
	for i, b := range sectors {
		if fits(i, b) {
			subtle.XORBytes(rest.column(i), rest.column(i), b)
		} else {
			damaged = append(damaged, i)
		}
	}
	for _, i := range damaged {
		if guess := rest.column(i)[:len(sectors[i])]; fits(i, guess) {
			copy(sectors[i], guess)
		} else {
			lost = append(lost, i)
		}
	}
	return lost
}

// FirstLost returns the offset of the first byte from the given one on that may be wrong, or the length of Bytes.
func (r Restored) FirstLost(from int) int {
	i, _ := slices.BinarySearchFunc(r.lost, from+1, func(s span, end int) int { return s.to - end })
	if i == len(r.lost) {
		return len(r.Bytes)
	}
	return min(max(r.lost[i].from, from), len(r.Bytes))
}
