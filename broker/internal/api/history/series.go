package history

// Span defines how far back a Series reaches.
type Span struct {
	Recent int64 // number of ticks kept at full resolution
	Every  int64 // interval of the long-term rows, in ticks
	Long   int64 // number of long-term rows
}

// Series is the history of a row of numbers.
type Series struct {
	recent, long part
	changed      int64 // the tick of the last change
}

// NewSeries returns a series whose first row is at the given tick. The long-term rows start at that
// tick, rounded down to a multiple of Span.Every.
func NewSeries(s Span, since int64, row []uint64) *Series {
	n := &Series{changed: since}
	n.recent.add(since, row)
	n.long.add(since/s.Every, row)
	return n
}

// Add appends the row of a tick, and drops rows that are older than the span.
func (s *Series) Add(span Span, tick int64, row []uint64) {
	for i, n := range row {
		if n != s.recent.last[i] {
			s.changed = tick
		}
	}
	if next, last := s.long.end(), (tick-1)/span.Every; next <= last { // Fill in the long-term rows of skipped ticks.
		s.long.add(next, s.recent.last)
		s.long.add(last, s.recent.last)
	}
	s.recent.add(tick, row)
	s.recent.dropBefore(tick - span.Recent)
	if tick%span.Every == 0 {
		s.long.add(tick/span.Every, row)
	}
	s.long.dropBefore(tick/span.Every - span.Long)
}

// Changed returns the tick of the last change.
func (s *Series) Changed() int64 { return s.changed }

// Size returns the approximate memory use of the series, in bytes.
func (s *Series) Size() int { return s.recent.size() + s.long.size() }

// Each calls fn for each stored row. The argument "from" is the starting tick, and "now" is the
// current tick. Long-term rows are Span.Every ticks apart, so the first row may lie just before the
// starting tick. fn must not keep the row.
func (s *Series) Each(span Span, from, now int64, fn func(tick int64, row []uint64)) {
	recent := now - span.Recent + 1
	if from < recent {
		s.long.each(from/span.Every, func(tick int64, row []uint64) {
			if tick *= span.Every; tick < recent {
				fn(tick, row)
			}
		})
	}
	s.recent.each(max(from, recent), fn)
}
