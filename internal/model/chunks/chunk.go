package chunks

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"sync"
)

const (
	// HeaderSize is the size of a chunk's header in bytes.
	HeaderSize = 48
	// Magic is the first byte of a chunk.
	Magic = 0x50
)

var (
	// ErrShort is returned for bytes that end within a chunk.
	ErrShort = errors.New("the chunk is cut off")
	// ErrChecksum is returned for a chunk whose bytes have changed.
	ErrChecksum = errors.New("the chunk's checksum is wrong")
)

// Chunk is an encoded chunk that Cut has verified, or that a Builder has made.
type Chunk []byte

// First returns the offset of the first message.
func (c Chunk) First() uint64 { return binary.BigEndian.Uint64(c[24:]) }

// Records returns the number of messages.
func (c Chunk) Records() uint32 { return binary.BigEndian.Uint32(c[4:]) }

// Next returns the offset after the last message.
func (c Chunk) Next() uint64 { return c.First() + uint64(c.Records()) }

// Time returns when the leader stored the messages, in milliseconds of the Unix epoch.
func (c Chunk) Time() int64 { return int64(binary.BigEndian.Uint64(c[8:])) }

// SetTime changes the chunk's time.
func (c Chunk) SetTime(millis int64) {
	binary.BigEndian.PutUint64(c[8:], uint64(millis))
	binary.BigEndian.PutUint32(c[16:], c.headerSum())
}

// Delivered returns the chunk as the stream protocol delivers it.
func (c Chunk) Delivered() []byte { return c[:HeaderSize+int(binary.BigEndian.Uint32(c[36:]))] }

// Entries returns the encoded entries: see CutEntry.
func (c Chunk) Entries() []byte { return c.Delivered()[HeaderSize:] }

// trailer returns the filter and the values.
func (c Chunk) trailer() []byte { return c[len(c.Delivered()):] }

func (c Chunk) filter() []byte { return c.trailer()[:binary.BigEndian.Uint32(c[40:])] }

func (c Chunk) valuesSize() int { return int(binary.BigEndian.Uint32(c[44:])) }

func (c Chunk) size() int {
	return HeaderSize + int(binary.BigEndian.Uint32(c[36:])) + int(binary.BigEndian.Uint32(c[40:])) + c.valuesSize()
}

func (c Chunk) headerSum() uint32 {
	return crc32.Update(crc32.ChecksumIEEE(c[:16]), crc32.IEEETable, c[24:HeaderSize])
}

// Size verifies the header at the start of b, and returns the size of its chunk in bytes.
//
// Errors: ErrShort, ErrChecksum.
func Size(b []byte) (int, error) {
	switch {
	case len(b) < HeaderSize:
		return 0, ErrShort
	case b[0] != Magic || Chunk(b).headerSum() != binary.BigEndian.Uint32(b[16:]) || Chunk(b).size() < HeaderSize:
		return 0, ErrChecksum
	}
	return Chunk(b).size(), nil
}

// Cut verifies the chunk at the start of b, and returns it and the bytes after it.
//
// Errors: ErrShort, ErrChecksum.
func Cut(b []byte) (c Chunk, rest []byte, err error) {
	size, err := Size(b)
	if err != nil {
		return nil, b, err
	}
	if size > len(b) {
		return nil, b, ErrShort
	}
	c = Chunk(b[:size])
	if crc32.ChecksumIEEE(c.Entries()) != binary.BigEndian.Uint32(c[32:]) || crc32.ChecksumIEEE(c.trailer()) != binary.BigEndian.Uint32(c[20:]) {
		return nil, b, ErrChecksum
	}
	return c, b[size:], nil
}

// Split is like Cut, for bytes that are verified already.
func Split(b []byte) (c Chunk, rest []byte) {
	size := Chunk(b).size()
	return Chunk(b[:size]), b[size:]
}

// buffers holds the memory of recycled chunks, as *[]byte.
var buffers sync.Pool

// maxRecycled is the largest capacity that is kept for reuse.
const maxRecycled = 1 << 20

// Recycle lets a Builder reuse the memory of a chunk that it has made.
func (c Chunk) Recycle() {
	if cap(c) <= maxRecycled {
		buffers.Put(new([]byte(c)))
	}
}

// Builder collects the entries of one chunk. The zero value is empty.
type Builder struct {
	data       []byte // begins with room for the header
	entries    int
	records    uint32
	filter     []byte
	unfiltered bool
	values     keptValues
}

// Empty reports whether the builder has no entry.
func (b *Builder) Empty() bool { return b.entries == 0 }

// Entries returns the number of entries.
func (b *Builder) Entries() int { return b.entries }

// Size returns the bytes that Seal would return now, or 0 if the chunk is empty.
func (b *Builder) Size() int { return len(b.data) + len(b.filter) + len(b.values.encoded) }

// KeepsValues reports whether AddAndKeep has got a value.
func (b *Builder) KeepsValues() bool { return len(b.values.encoded) > 0 }

// Fits reports whether the chunk stays within the limit if it gets about this many more bytes. An
// empty chunk takes any entry.
func (b *Builder) Fits(bytes, limit int) bool {
	return b.Empty() || (b.entries < math.MaxUint16 && len(b.data)+len(b.values.encoded)+bytes <= limit)
}

func (b *Builder) begin(records uint32, kept Value) {
	if b.Empty() {
		if spare, ok := buffers.Get().(*[]byte); ok {
			b.data = (*spare)[:0]
		}
		b.data = append(b.data, make([]byte, HeaderSize)...)
	}
	b.values.add(b.entries, kept)
	b.entries++
	b.records += records
}

// Add adds an entry. The filter has the given size in bytes, which must not change within a chunk.
func (b *Builder) Add(e Entry, value Value, filterBytes int) {
	b.begin(e.Records(), nil)
	b.data = append(b.data, e...)
	b.addValue(value, filterBytes)
}

// AddAndKeep is like Add, and also keeps the value for Chunk.Values.
func (b *Builder) AddAndKeep(e Entry, value Value, filterBytes int) {
	b.begin(e.Records(), value)
	b.data = append(b.data, e...)
	b.addValue(value, filterBytes)
}

// AddMessage is like Add for one message. The callback appends the message, and returns its filter value.
func (b *Builder) AddMessage(encode func(dst []byte) ([]byte, Value), filterBytes int) {
	b.begin(1, nil)
	start := len(b.data)
	var value Value
	b.data, value = encode(append(b.data, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(b.data[start:], uint32(len(b.data)-start-4))
	b.addValue(value, filterBytes)
}

// Seal returns the chunk, and empties the builder. REQUIRES: the builder is not empty.
func (b *Builder) Seal(first uint64, millis int64) Chunk {
	if b.filter != nil && b.unfiltered {
		b.filter[0] |= 1
	}
	c := Chunk(append(b.data, b.filter...))
	c = append(c, b.values.encoded...)
	c[0] = Magic
	binary.BigEndian.PutUint16(c[2:], uint16(b.entries))
	binary.BigEndian.PutUint32(c[4:], b.records)
	binary.BigEndian.PutUint64(c[8:], uint64(millis))
	binary.BigEndian.PutUint64(c[24:], first)
	binary.BigEndian.PutUint32(c[36:], uint32(len(b.data)-HeaderSize))
	binary.BigEndian.PutUint32(c[40:], uint32(len(b.filter)))
	binary.BigEndian.PutUint32(c[44:], uint32(len(b.values.encoded)))
	binary.BigEndian.PutUint32(c[32:], crc32.ChecksumIEEE(c.Entries()))
	binary.BigEndian.PutUint32(c[16:], c.headerSum())
	binary.BigEndian.PutUint32(c[20:], crc32.ChecksumIEEE(c.trailer()))
	*b = Builder{}
	return c
}
