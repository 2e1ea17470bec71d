package chunks

import "slices"

// From returns the run without the entries that end at the offset or earlier. An entry with several messages stays
// whole, because it may be compressed. The result has the same Tail. REQUIRES: the first chunk ends after the offset.
func (r Run) From(offset uint64) Run {
	whole, rest := Split(r.Data)
	if whole.First() >= offset {
		return r
	}
	shorter := whole.from(offset)
	r.Position += uint64(len(whole) - len(shorter))
	r.Data = append(shorter, rest...)
	return r
}

func (c Chunk) from(offset uint64) Chunk {
	if c.IsLost() {
		return Lost(offset, uint32(c.Next()-offset), c.Time())
	}
	b := Builder{filter: slices.Clone(c.filter())}
	next, values := c.First(), c.Values()
	for rest := c.Entries(); len(rest) > 0; {
		var e Entry
		e, rest, _ = CutEntry(rest)
		value := values.Next()
		next += uint64(e.Records())
		if next > offset {
			b.begin(e.Records(), value)
			b.data = append(b.data, e...)
		}
	}
	return b.Seal(next-uint64(b.records), c.Time())
}
