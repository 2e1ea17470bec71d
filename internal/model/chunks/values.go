package chunks

import (
	"bytes"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A chunk keeps the filter values of the stream protocol. That protocol gives a value beside its message, and a
// shovel can't get it back from the Bloom filter.

// keptValues collects a chunk's values.
type keptValues struct {
	encoded []byte
	last    Value // a part of encoded
}

func (k *keptValues) add(entry int, value Value) {
	if !bytes.Equal(value, k.last) {
		k.encoded = varint.AppendBytes(binary.BigEndian.AppendUint16(k.encoded, uint16(entry)), value)
		k.last = k.encoded[len(k.encoded)-len(value):]
	}
}

// Values reads the filter values that a chunk keeps.
type Values struct {
	rest  []byte
	entry uint16
	value Value
}

// Values returns a reader that is at the first entry.
func (c Chunk) Values() Values { return Values{rest: c.trailer()[len(c.filter()):]} }

// Next returns the value of the next entry. It is empty if the chunk keeps none.
func (v *Values) Next() Value {
	if len(v.rest) >= 2 && binary.BigEndian.Uint16(v.rest) == v.entry {
		r := varint.NewReader(v.rest[2:])
		v.value = r.Bytes()
		v.rest = r.Rest()
	}
	v.entry++
	return v.value
}
