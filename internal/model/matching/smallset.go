package matching

import "slices"

// SmallSet is a set in insertion order. It stores a few elements inline, so a typical set allocates
// nothing. It uses linear search while it is small.
type SmallSet[T comparable] struct {
	few   [16]T
	n     int            // number of elements in s.few
	more  []T            // elements that don't fit in s.few
	index map[T]struct{} // all elements; nil while the set is small
}

// smallSetScan is the size up to which a linear search is faster than a map.
const smallSetScan = 32

// Len returns the number of elements.
func (s *SmallSet[T]) Len() int { return s.n + len(s.more) }

// At returns the i-th element that was added.
func (s *SmallSet[T]) At(i int) T {
	if i < len(s.few) {
		return s.few[i]
	}
	return s.more[i-len(s.few)]
}

// Add adds v, unless the set has it.
func (s *SmallSet[T]) Add(v T) {
	if s.index == nil {
		if slices.Contains(s.few[:s.n], v) || slices.Contains(s.more, v) {
			return
		}
	} else if _, found := s.index[v]; found {
		return
	}
	if s.n < len(s.few) {
		s.few[s.n] = v
		s.n++
		return
	}
	s.more = append(s.more, v)
	if s.index != nil {
		s.index[v] = struct{}{}
	} else if s.Len() > smallSetScan {
		s.index = make(map[T]struct{}, 2*s.Len())
		for i := range s.Len() {
			s.index[s.At(i)] = struct{}{}
		}
	}
}
