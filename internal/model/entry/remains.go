package entry

// Marker learns where the messages of a file begin, and keeps the first such place of each sector. A tag has at most 38
// bits, and holds what a reader needs to go on from there.
type Marker interface {
	Mark(position int64, tag uint64)
}

// Remains tells which of some damaged bytes are right, and what a Marker has learnt about those.
type Remains interface {
	// FirstLost returns the offset of the first byte from the given one on that may be wrong, or the bytes' length.
	FirstLost(from int) int
	// NextMark returns the first mark from an offset on.
	NextMark(from int) (at int, tag uint64, found bool)
}
