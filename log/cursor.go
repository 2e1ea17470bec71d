package log

// cursor predicts the place of the next record. It mirrors (*wal.Log).writeBatch of tidwall/wal
// v1.2.1: a segment ends with the record that brings it to the segment size. After each batch the
// writer compares the prediction with the file. If the library behaves differently, the log stops
// instead of misplacing records.
type cursor struct {
	limit int64    // segment size in bytes
	first uint64   // of the newest segment
	id    uint32   // of the newest segment
	size  int64    // of the newest segment
	next  uint64   // sequence of the next record
	rolls []uint64 // first sequences of the segments that this batch begins
	// sealed is the final size of the first segment that this batch fills.
	sealed int64
}

// place returns where a record of size bytes will lie, and advances the cursor.
func (c *cursor) place(size int64) (segment uint32, first uint64, offset int64) {
	segment, first = c.id, c.first
	offset = c.size + int64(prefixLen(size))
	c.size = offset + size
	c.next++
	if c.size >= c.limit {
		if len(c.rolls) == 0 {
			c.sealed = c.size
		}
		c.first, c.size = c.next, 0
		c.id++
		c.rolls = append(c.rolls, c.first)
	}
	return segment, first, offset
}
