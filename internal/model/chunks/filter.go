package chunks

import "slices"

// Value is an entry's filter value. It is nil if the entry has none. Some clients send an empty value for
// none. A filter holds that like any other value, because all releases must write the same bytes.
type Value = []byte

// bits returns the two bits of a filter that stand for a value. They come from the halves of the value's
// FNV-1a hash, and are never bit 0.
func bits[T string | []byte](value T, filterBytes int) [2]uint64 {
	hash := uint64(14695981039346656037)
	for i := range len(value) {
		hash = (hash ^ uint64(value[i])) * 1099511628211
	}
	n := uint64(8*filterBytes - 1)
	return [2]uint64{1 + hash>>32%n, 1 + hash&(1<<32-1)%n}
}

func (b *Builder) addValue(value Value, filterBytes int) {
	if value == nil {
		b.unfiltered = true
		return
	}
	if b.filter == nil {
		b.filter = make([]byte, filterBytes)
	}
	for _, bit := range bits(value, len(b.filter)) {
		b.filter[bit/8] |= 1 << (bit % 8)
	}
}

// Filter selects a reader's messages. The zero value selects all.
type Filter struct {
	Values     []string
	Unfiltered bool // also select the messages without a value
}

// MayMatch returns false if the filter selects none of the chunk's messages. It may return true even so.
func (f *Filter) MayMatch(c Chunk) bool {
	if len(f.Values) == 0 {
		return true
	}
	filter := c.filter()
	if len(filter) == 0 || (f.Unfiltered && filter[0]&1 != 0) {
		return f.Unfiltered
	}
	has := func(value string) bool {
		b := bits(value, len(filter))
		return filter[b[0]/8]&(1<<(b[0]%8)) != 0 && filter[b[1]/8]&(1<<(b[1]%8)) != 0
	}
	return (f.Unfiltered && has("")) || slices.ContainsFunc(f.Values, has)
}
