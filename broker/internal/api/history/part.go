package history

import (
	"encoding/binary"
	"math/bits"
)

// chunkRows limits a chunk: once it has this many rows, the next changed row starts a new chunk.
const chunkRows = 60

// chunkSize is the approximate overhead of a chunk, in bytes.
const chunkSize = 64

// part holds one row of values for each tick (sampling interval) in a run of consecutive ticks.
type part struct {
	chunks []chunk // the oldest first
	last   []uint64
}

type chunk struct {
	first int64 // tick of its first row
	rows  int64
	idle  int64 // trailing unchanged rows that are not yet encoded in data
	data  []byte
}

func (c *chunk) end() int64 { return c.first + c.rows }

// add appends the row of a tick. If ticks were skipped, the previous row is repeated for each one.
func (p *part) add(tick int64, row []uint64) {
	if len(p.chunks) == 0 {
		p.begin(tick, row)
		return
	}
	c := &p.chunks[len(p.chunks)-1]
	if tick < c.end() {
		return // The clock was set back.
	}
	missing := tick - c.end()
	c.rows, c.idle = c.rows+missing, c.idle+missing
	changed := uint64(0)
	for i, n := range row {
		if n != p.last[i] {
			changed |= 1 << i
		}
	}
	switch {
	case changed == 0:
		c.rows++
		c.idle++
	case c.rows >= chunkRows:
		p.begin(tick, row)
	default:
		if c.idle > 0 {
			c.data = binary.AppendUvarint(append(c.data, 0), uint64(c.idle))
			c.idle = 0
		}
		c.data = binary.AppendUvarint(c.data, changed)
		for rest := changed; rest != 0; rest &= rest - 1 {
			i := bits.TrailingZeros64(rest)
			c.data = binary.AppendVarint(c.data, int64(row[i]-p.last[i]))
		}
		c.rows++
		copy(p.last, row)
	}
}

func (p *part) begin(tick int64, row []uint64) {
	c := chunk{first: tick, rows: 1}
	for _, n := range row {
		c.data = binary.AppendUvarint(c.data, n)
	}
	p.chunks = append(p.chunks, c)
	p.last = append(p.last[:0], row...)
}

// end returns the tick after the last row.
func (p *part) end() int64 { return p.chunks[len(p.chunks)-1].end() }

// dropBefore drops the chunks that lie entirely before tick, but keeps the newest chunk.
func (p *part) dropBefore(tick int64) {
	n := 0
	for n < len(p.chunks)-1 && p.chunks[n].end() <= tick {
		n++
	}
	if n > 0 {
		p.chunks = append([]chunk(nil), p.chunks[n:]...)
	}
}

func (p *part) size() (size int) {
	for i := range p.chunks {
		size += chunkSize + cap(p.chunks[i].data)
	}
	return size
}

// each calls fn for every row, starting at the given tick. fn must not keep the row.
func (p *part) each(from int64, fn func(tick int64, row []uint64)) {
	row := make([]uint64, len(p.last))
	for i := range p.chunks {
		if c := &p.chunks[i]; c.end() > from {
			c.each(row, from, func(tick int64) { fn(tick, row) })
		}
	}
}

// each decodes the chunk's rows one at a time into the given slice. It calls fn for every row,
// starting at the given tick.
func (c *chunk) each(row []uint64, from int64, fn func(tick int64)) {
	data, tick := c.data, c.first
	next := func() (n uint64) {
		n, w := binary.Uvarint(data)
		data = data[w:]
		return n
	}
	for i := range row {
		row[i] = next()
	}
	repeat := func(n int64) {
		if before := min(n, from-tick); before > 0 { // Skip in one step: a run of unchanged rows may span days.
			tick, n = tick+before, n-before
		}
		for range n {
			fn(tick)
			tick++
		}
	}
	repeat(1)
	for len(data) > 0 {
		changed := next()
		if changed == 0 {
			repeat(int64(next()))
			continue
		}
		for ; changed != 0; changed &= changed - 1 {
			difference, w := binary.Varint(data)
			data = data[w:]
			row[bits.TrailingZeros64(changed)] += uint64(difference)
		}
		repeat(1)
	}
	repeat(c.idle)
}
