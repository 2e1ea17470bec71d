package log

const (
	chunkEntries = 128
	// A chunk with few entries is stored as a short list. Without the list, an old live entry that is
	// alone in its chunk would take the 2 KiB of a full array.
	sparseMax = 16
	sparseMin = 8
)

// place is the location of an entry's record. It takes 16 bytes; segment 0 means no record.
type place struct {
	segment  uint32 // segment.id
	offset   uint32 // offset of the record; fits in 32 bits because a full segment gets no new records
	size     uint32 // size of the record in bytes
	released bool   // the state machine no longer needs the body
}

func (p place) same(q place) bool { return p.segment == q.segment && p.offset == q.offset }

// index maps the raft indexes of a group's entries to their places. Consecutive entries take 16
// bytes each. The type is not safe for concurrent use.
type index struct {
	chunks map[uint64]*chunk // the key is the entry's index divided by chunkEntries; no chunk is empty
}

// chunk has the places of chunkEntries consecutive indexes: in an array, or in an
// unordered list if there are few.
type chunk struct {
	count  int
	dense  *[chunkEntries]place
	sparse []sparsePlace
}

type sparsePlace struct {
	slot uint8
	place
}

func newIndex() index { return index{chunks: make(map[uint64]*chunk)} }

// find returns the place of entry i, or nil. The pointer is valid until the index
// changes.
func (x *index) find(i uint64) *place {
	c := x.chunks[i/chunkEntries]
	if c == nil {
		return nil
	}
	return c.find(uint8(i % chunkEntries))
}

func (c *chunk) find(slot uint8) *place {
	if c.dense != nil {
		if p := &c.dense[slot]; p.segment != 0 {
			return p
		}
		return nil
	}
	for k := range c.sparse {
		if c.sparse[k].slot == slot {
			return &c.sparse[k].place
		}
	}
	return nil
}

// within appends to dst the indexes in chunk n that have a place and lie in the interval
// (after, upto]. It appends them in ascending order.
func (x *index) within(dst []uint64, n, after, upto uint64) []uint64 {
	c := x.chunks[n]
	if c == nil {
		return dst
	}
	for slot := range uint64(chunkEntries) {
		if i := n*chunkEntries + slot; i > after && i <= upto && c.find(uint8(slot)) != nil {
			dst = append(dst, i)
		}
	}
	return dst
}

// put sets the place of entry i. REQUIRES: find(i) == nil.
func (x *index) put(i uint64, p place) {
	c := x.chunks[i/chunkEntries]
	if c == nil {
		c = &chunk{}
		x.chunks[i/chunkEntries] = c
	}
	slot := uint8(i % chunkEntries)
	if c.dense == nil && c.count == sparseMax {
		c.dense = new([chunkEntries]place)
		for _, s := range c.sparse {
			c.dense[s.slot] = s.place
		}
		c.sparse = nil
	}
	if c.dense != nil {
		c.dense[slot] = p
	} else {
		c.sparse = append(c.sparse, sparsePlace{slot, p})
	}
	c.count++
}

// remove removes entry i. REQUIRES: find(i) != nil.
func (x *index) remove(i uint64) {
	c := x.chunks[i/chunkEntries]
	slot := uint8(i % chunkEntries)
	c.count--
	if c.count == 0 {
		delete(x.chunks, i/chunkEntries)
		return
	}
	if c.dense == nil {
		for k := range c.sparse {
			if c.sparse[k].slot == slot {
				c.sparse[k] = c.sparse[c.count]
				c.sparse = c.sparse[:c.count]
				return
			}
		}
		panic("log: cannot remove an entry that the index does not hold")
	}
	c.dense[slot] = place{}
	if c.count > sparseMin {
		return
	}
	c.sparse = make([]sparsePlace, 0, sparseMin)
	for k := range c.dense {
		if c.dense[k].segment != 0 {
			c.sparse = append(c.sparse, sparsePlace{uint8(k), c.dense[k]})
		}
	}
	c.dense = nil
}
