package amqp10

import "encoding/binary"

// Builder appends a described list. Each method returns the builder with one more field.
// It has four words, so the compiler keeps it in registers.
type Builder struct {
	dst    []byte
	list   uint32 // where the list begins
	fields uint16
	head   uint16 // the bytes from the frame's start to the list
}

// NewComposite begins a described list. End it with End.
func NewComposite(dst []byte, descriptor uint64) Builder {
	dst, list := BeginCompound(AppendDescriptor(dst, descriptor))
	return Builder{dst: dst, list: uint32(list)}
}

// NewFrame begins a frame with its performative. End it with EndFrame.
func NewFrame(dst []byte, kind byte, channel uint16, performative uint64) Builder {
	b := NewComposite(AppendFrameHeader(dst, kind, channel), performative)
	b.head = uint16(int(b.list) - len(dst))
	return b
}

func (b Builder) with(dst []byte) Builder {
	b.dst, b.fields = dst, b.fields+1
	return b
}

// Null adds so many absent fields.
func (b Builder) Null(n int) Builder {
	for range n {
		b = b.with(AppendNull(b.dst))
	}
	return b
}

// Bool adds a boolean. The following methods add the types of their names.
func (b Builder) Bool(v bool) Builder     { return b.with(AppendBool(b.dst, v)) }
func (b Builder) Ubyte(n uint8) Builder   { return b.with(AppendUbyte(b.dst, n)) }
func (b Builder) Ushort(n uint16) Builder { return b.with(AppendUshort(b.dst, n)) }
func (b Builder) Uint(n uint32) Builder   { return b.with(AppendUint(b.dst, n)) }
func (b Builder) Ulong(n uint64) Builder  { return b.with(AppendUlong(b.dst, n)) }
func (b Builder) Binary(v []byte) Builder { return b.with(AppendBinary(b.dst, v)) }
func (b Builder) Text(s string) Builder   { return b.with(AppendString(b.dst, s)) }
func (b Builder) Symbol(s string) Builder { return b.with(AppendSymbol(b.dst, s)) }

// Symbols adds an array of symbols. REQUIRES: none has more than 255 bytes.
func (b Builder) Symbols(symbols ...string) Builder {
	dst, start := BeginArray(b.dst, codeSymbol)
	for _, s := range symbols {
		dst = append(append(dst, byte(len(s))), s...)
	}
	return b.with(EndArray(dst, start, len(symbols)))
}

// Encoded adds a value that is encoded already, or null for nil.
func (b Builder) Encoded(value []byte) Builder {
	if value == nil {
		return b.Null(1)
	}
	return b.with(append(b.dst, value...))
}

// End ends the list, and returns all bytes.
func (b Builder) End() []byte { return EndList(b.dst, int(b.list), int(b.fields)) }

// EndFrame ends the list and its frame, which has no payload.
func (b Builder) EndFrame() []byte { return EndFrame(b.End(), int(b.list)-int(b.head)) }

// The types of an array's elements. An element has no code: it begins with a size of four bytes, and a map then has a count.
const (
	OfStrings = codeString + wide
	OfMaps    = codeMap + wide
)

// BeginArray begins an array. The caller appends the elements, and passes start to EndArray.
func BeginArray(dst []byte, of byte) (out []byte, start int) {
	return append(dst, codeArray+wide, 0, 0, 0, 0, 0, 0, 0, 0, of), len(dst)
}

// EndArray ends an array.
func EndArray(dst []byte, start, elements int) []byte {
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-5))
	binary.BigEndian.PutUint32(dst[start+5:], uint32(elements))
	return dst
}

// AppendBinaryHead appends a binary without its bytes.
func AppendBinaryHead(dst []byte, size int) []byte { return appendSize(dst, codeBinary, size) }

// Encoded returns a copy of a described value's encoding, or nil for any other value.
func (v Value) Encoded() []byte {
	if v.Kind != Described {
		return nil
	}
	return append([]byte{codeDescribed}, v.Bytes...)
}

// NextEncoded is like Next, and also returns the element's encoding. REQUIRES: r doesn't read an array.
func (r *Reader) NextEncoded() (v Value, encoded []byte) {
	before := r.rest
	v = r.Next()
	return v, before[:len(before)-len(r.rest)]
}
