package amqp10

import "encoding/binary"

// Kind is a type of AMQP 1.0. Most types have several encodings.
type Kind uint8

// The types of section 1.6. Decimal stands for the decimals of all three sizes.
const (
	Null Kind = iota
	Bool
	Ubyte
	Ushort
	Uint
	Ulong
	Byte
	Short
	Int
	Long
	Float
	Double
	Decimal
	Char
	Timestamp
	UUID
	Binary
	String
	Symbol
	List
	Map
	Array
	Described
)

// Value is one value. The zero Value is null.
type Value struct {
	Kind Kind
	// count is the number of elements of a list, a map, an array or a described value.
	count uint32
	// Bytes is the encoding without code, size and count. A number may be shorter than its type.
	Bytes []byte
}

// Uint returns the value of a Bool (0 is false), an unsigned integer or a Char, or the bits of a Float
// or a Double.
func (v Value) Uint() (n uint64) {
	for _, b := range v.Bytes {
		n = n<<8 | uint64(b)
	}
	return n
}

// Int returns the value of a signed integer, or of a Timestamp in milliseconds since 1970.
// REQUIRES: v has one of these types.
func (v Value) Int() int64 {
	unused := 64 - 8*len(v.Bytes)
	return int64(v.Uint()<<unused) >> unused
}

// Text returns the content of a String, a Symbol or a Binary.
func (v Value) Text() (text []byte, ok bool) {
	if v.Kind != String && v.Kind != Symbol && v.Kind != Binary {
		return nil, false
	}
	return v.Bytes, true
}

// maxDepth bounds the nesting of values. It leaves room for every field table of AMQP 0-9-1.
const maxDepth = 64

// valid reports whether all values inside v are well-formed.
func (v Value) valid(depth int) bool {
	if v.Kind < List {
		return true
	}
	if depth >= maxDepth || (v.Kind == Map && v.count%2 != 0) {
		return false
	}
	r := v.Elements()
	for r.More() {
		if element := r.Next(); element.Kind >= List && !element.valid(depth+1) {
			return false
		}
	}
	return !r.malformed && len(r.rest) == 0
}

// Cut splits the first value off b. ok is false if that value, or any value inside it, is malformed.
func Cut(b []byte) (v Value, rest []byte, ok bool) {
	if v, rest, ok = cut(b); !ok || !v.valid(0) {
		return Value{}, nil, false
	}
	return v, rest, true
}

// kinds has the type of each code. Unknown codes have Null, like codeNull.
var kinds = [256]Kind{
	codeTrue: Bool, codeFalse: Bool, codeBool: Bool,
	codeUbyte: Ubyte, codeUshort: Ushort, codeUint0: Uint, codeSmallUint: Uint, codeUint: Uint,
	codeUlong0: Ulong, codeSmallUlong: Ulong, codeUlong: Ulong,
	codeByte: Byte, codeShort: Short, codeSmallInt: Int, codeInt: Int, codeSmallLong: Long, codeLong: Long,
	codeFloat: Float, codeDouble: Double, codeDecimal32: Decimal, codeDecimal64: Decimal, codeDecimal128: Decimal,
	codeChar: Char, codeTimestamp: Timestamp, codeUUID: UUID,
	codeBinary: Binary, codeBinary + wide: Binary, codeString: String, codeString + wide: String,
	codeSymbol: Symbol, codeSymbol + wide: Symbol,
	codeList0: List, codeList: List, codeList + wide: List, codeMap: Map, codeMap + wide: Map,
	codeArray: Array, codeArray + wide: Array,
}

// widths has, by a code's upper four bits, the size of the value or of the value's size.
var widths = [16]uint8{0x5: 1, 0x6: 2, 0x7: 4, 0x8: 8, 0x9: 16, 0xa: 1, 0xb: 4, 0xc: 1, 0xd: 4, 0xe: 1, 0xf: 4}

// one is the content of the value true, whose encoding has none.
var one = []byte{1}

// cut splits the first value off b. It doesn't look inside lists, maps and arrays.
func cut(b []byte) (v Value, rest []byte, ok bool) {
	if len(b) == 0 {
		return Value{}, nil, false
	}
	// Most fields are null, a boolean or a number, and need no further call.
	switch code, width := b[0], int(widths[b[0]>>4]); {
	case code == codeNull:
		return Value{}, b[1:], true
	case code == codeDescribed:
		return cutDescribed(b)
	case code < codeBinary && code != codeTrue && kinds[code] != Null && width < len(b):
		return Value{Kind: kinds[code], Bytes: b[1 : 1+width : 1+width]}, b[1+width:], true
	}
	return cutContent(b[0], b[1:])
}

// cutDescribed splits a described value off b.
func cutDescribed(b []byte) (v Value, rest []byte, ok bool) {
	// Descriptor and value may be described too. A counter takes the place of unbounded recursion.
	rest = b[1:]
	for missing := 2; missing > 0; missing-- {
		if len(rest) == 0 {
			return Value{}, nil, false
		}
		if rest[0] == codeDescribed {
			rest, missing = rest[1:], missing+2
		} else if _, rest, ok = cutContent(rest[0], rest[1:]); !ok {
			return Value{}, nil, false
		}
	}
	return Value{Described, 2, b[1 : len(b)-len(rest)]}, rest, true
}

// cutContent splits off b the bytes that follow a value's code.
func cutContent(code byte, b []byte) (v Value, rest []byte, ok bool) {
	kind, width := kinds[code], int(widths[code>>4])
	switch {
	case kind == Null && code != codeNull, len(b) < width:
		return Value{}, nil, false
	case code == codeTrue:
		return Value{Kind: Bool, Bytes: one}, b, true
	case code < codeBinary:
		return Value{Kind: kind, Bytes: b[:width:width]}, b[width:], true
	}
	size, b := length(b, width), b[width:]
	if uint64(size) > uint64(len(b)) {
		return Value{}, nil, false
	}
	b, rest = b[:size:size], b[size:]
	if code < codeList {
		return Value{Kind: kind, Bytes: b}, rest, true
	}
	// An array of nulls could announce four billion elements in ten bytes.
	if len(b) < width || uint64(length(b, width)) > uint64(len(b)-width) {
		return Value{}, nil, false
	}
	return Value{kind, length(b, width), b[width:]}, rest, true
}

// length returns the size or count of one or four bytes that b begins with.
func length(b []byte, width int) uint32 {
	if width == 1 {
		return uint32(b[0])
	}
	return binary.BigEndian.Uint32(b)
}

// Reader reads the elements of a value.
type Reader struct {
	rest      []byte
	left      uint32
	code      byte // the code that an array's elements share; 0 outside arrays
	malformed bool
}

// Elements returns a reader of a List's or an Array's elements, of a Map's keys and values in turn, or
// of a Described's descriptor and value. It skips a descriptor that an array's elements share.
// Other values have no elements.
func (v Value) Elements() Reader {
	if v.Kind != Array {
		return Reader{rest: v.Bytes, left: v.count}
	}
	b := v.Bytes
	for len(b) > 0 && b[0] == codeDescribed {
		_, b, _ = cut(b[1:])
	}
	if len(b) == 0 {
		return Reader{malformed: true}
	}
	return Reader{rest: b[1:], left: v.count, code: b[0]}
}

// More reports whether an element is left.
func (r *Reader) More() bool { return r.left > 0 }

// Next returns the next element. After the last one it returns null, because a list of fields may
// leave out its trailing nulls.
func (r *Reader) Next() (v Value) {
	if r.left > 0 {
		v = r.next()
	}
	return v
}

// next is apart from Next, so that the compiler inlines the case of an absent field.
func (r *Reader) next() (v Value) {
	var ok bool
	if r.code == 0 {
		v, r.rest, ok = cut(r.rest)
	} else {
		v, r.rest, ok = cutContent(r.code, r.rest)
	}
	r.left--
	if !ok {
		r.left, r.malformed = 0, true
	}
	return v
}
