package memdisk

import (
	"math"
	"math/rand/v2"
	"slices"
)

// sectorBytes is the unit that a disk writes atomically.
const sectorBytes = 512

// A sector never changes once it is part of a file, so an edit can keep the former one without a copy.
type sector [sectorBytes]byte

// content is a file's bytes as the page cache has them, and what is needed to undo the edits that are not synced.
type content struct {
	size int64
	// sectors lacks those that hold only zeros. Invariant: all bytes from size on are zero.
	sectors  map[int64]*sector
	unsynced []edit // the oldest first
}

// An edit is a write or a change of the length.
type edit struct {
	step       uint64 // the number of the disk's operation
	size, then int64  // the file's length before and after
	replaced   []version
}

// A version is what a sector held before an edit. Nil stands for zeros.
type version struct {
	index int64
	held  *sector
}

func (e *edit) shrinks() bool { return e.then < e.size }

// read fills b, or as much of it as the file has, and returns the count.
func (c *content) read(b []byte, at int64) int {
	b = b[:max(min(int64(len(b)), c.size-at), 0)]
	clear(b)
	for done := 0; done < len(b); {
		index, within := (at+int64(done))/sectorBytes, int((at+int64(done))%sectorBytes)
		if s := c.sectors[index]; s != nil {
			copy(b[done:], s[within:])
		}
		done += sectorBytes - within
	}
	return len(b)
}

func (c *content) write(step uint64, b []byte, at int64) {
	if len(b) == 0 {
		return
	}
	e := edit{step: step, size: c.size, then: max(c.size, at+int64(len(b)))}
	for len(b) > 0 {
		index := at / sectorBytes
		held := c.sectors[index]
		var next sector
		if held != nil {
			next = *held
		}
		n := copy(next[at%sectorBytes:], b)
		switch {
		case next != (sector{}):
			stored := next
			c.put(version{index, &stored})
			e.replaced = append(e.replaced, version{index, held})
		case held != nil:
			c.put(version{index, nil})
			e.replaced = append(e.replaced, version{index, held})
		}
		b = b[n:]
		at += int64(n)
	}
	c.size = e.then
	c.unsynced = append(c.unsynced, e)
}

func (c *content) put(v version) {
	if v.held == nil {
		delete(c.sectors, v.index)
		return
	}
	if c.sectors == nil {
		c.sectors = make(map[int64]*sector)
	}
	c.sectors[v.index] = v.held
}

func (c *content) resize(step uint64, size int64) {
	if size == c.size {
		return
	}
	e := edit{step: step, size: c.size, then: size}
	if e.shrinks() {
		e.replaced = c.clearFrom(size)
	}
	c.size = size
	c.unsynced = append(c.unsynced, e)
}

// clearFrom zeroes all bytes from a position on, and returns the former sectors in no order.
func (c *content) clearFrom(at int64) (replaced []version) {
	for index, held := range c.sectors {
		if (index+1)*sectorBytes > at {
			replaced = append(replaced, version{index, held})
		}
	}
	for _, v := range replaced {
		var kept *sector
		if start := v.index * sectorBytes; start < at {
			kept = new(sector)
			copy(kept[:at-start], v.held[:])
		}
		c.put(version{v.index, kept})
	}
	return replaced
}

// sync makes the edits up to a step durable.
func (c *content) sync(step uint64) {
	c.unsynced = slices.DeleteFunc(c.unsynced, func(e edit) bool { return e.step <= step })
}

// tear leaves what a disk may hold of the unsynced edits, and reports whether it has lost any part of them.
func (c *content) tear(random *rand.Rand) (torn bool) {
	if len(c.unsynced) == 0 {
		return false
	}
	torn = c.undoTruncation(random)
	torn = c.tearSectors(c.chooseLosses(random)) || torn
	if size := c.chooseSize(random); size != c.size {
		c.clearFrom(size)
		c.size = size
		torn = true
	}
	c.unsynced = nil
	return torn
}

// undoTruncation may undo a truncation, and then all later edits with it. File systems journal a truncation as a
// whole, and before the blocks that later writes get.
func (c *content) undoTruncation(random *rand.Rand) bool {
	for i := range c.unsynced {
		if !c.unsynced[i].shrinks() || random.IntN(2) == 0 {
			continue
		}
		for _, e := range slices.Backward(c.unsynced[i:]) {
			for _, v := range e.replaced {
				c.put(v)
			}
			c.size = e.size
		}
		c.unsynced = c.unsynced[:i]
		return true
	}
	return false
}

// chooseLosses returns a function that is asked for each written sector, the newest first, whether it is lost.
func (c *content) chooseLosses(random *rand.Rand) func() bool {
	if random.IntN(3) > 0 {
		return chooseShare(random)
	}
	written := 0
	for _, e := range c.unsynced {
		written += len(e.replaced)
	}
	newest := random.IntN(written + 1) // The disk wrote in order, and stopped somewhere.
	return func() bool {
		newest--
		return newest >= 0
	}
}

// chooseShare returns a function that loses nothing, everything, or a share in between.
func chooseShare(random *rand.Rand) func() bool {
	shares := [...]float64{0, 0.05, 0.5, 1, 1}
	share := shares[random.IntN(len(shares))]
	return func() bool { return random.Float64() < share }
}

// tearSectors takes each sector back to the newest of its versions that is not lost.
func (c *content) tearSectors(loses func() bool) (torn bool) {
	onDisk := make(map[int64]bool)
	truncated := int64(math.MaxInt64) // the first sector that a later truncation has changed
	for _, e := range slices.Backward(c.unsynced) {
		if e.shrinks() {
			truncated = min(truncated, e.then/sectorBytes)
			continue
		}
		for _, v := range slices.Backward(e.replaced) {
			if v.index >= truncated || onDisk[v.index] || !loses() {
				onDisk[v.index] = true
				continue
			}
			c.put(v)
			torn = true
		}
	}
	return torn
}

// chooseSize returns the length at the last sync or truncation, the current one, or one in between.
func (c *content) chooseSize(random *rand.Rand) int64 {
	least := c.size
	for _, e := range slices.Backward(c.unsynced) {
		if e.shrinks() {
			break
		}
		least = e.size
	}
	return [...]int64{least, least + random.Int64N(c.size-least+1), c.size, c.size}[random.IntN(4)]
}
