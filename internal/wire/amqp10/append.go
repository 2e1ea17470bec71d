package amqp10

import (
	"encoding/binary"
	"math"
)

// The codes of section 1.6.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBool       = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wide is added to the codes from codeBinary on if size and count take four bytes.
	wide = 0x10
)

// AppendNull appends null.
func AppendNull(dst []byte) []byte { return append(dst, codeNull) }

// AppendWideBool appends a boolean in its encoding of two bytes. rhea reads that as 0 or 1, and RabbitMQ's client
// for JavaScript takes only the 1 for true.
func AppendWideBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, codeBool, 1)
	}
	return append(dst, codeBool, 0)
}

// AppendBool appends a boolean.
func AppendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, codeTrue)
	}
	return append(dst, codeFalse)
}

// AppendUbyte appends a ubyte.
func AppendUbyte(dst []byte, n uint8) []byte { return append(dst, codeUbyte, n) }

// AppendUshort appends a ushort.
func AppendUshort(dst []byte, n uint16) []byte { return append(dst, codeUshort, byte(n>>8), byte(n)) }

// AppendUint appends a uint.
func AppendUint(dst []byte, n uint32) []byte {
	switch {
	case n == 0:
		return append(dst, codeUint0)
	case n <= math.MaxUint8:
		return append(dst, codeSmallUint, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeUint), n)
}

// AppendUlong appends a ulong.
func AppendUlong(dst []byte, n uint64) []byte {
	switch {
	case n == 0:
		return append(dst, codeUlong0)
	case n <= math.MaxUint8:
		return append(dst, codeSmallUlong, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, codeUlong), n)
}

// AppendByte appends a byte, which is signed.
func AppendByte(dst []byte, n int8) []byte { return append(dst, codeByte, byte(n)) }

// AppendShort appends a short.
func AppendShort(dst []byte, n int16) []byte { return append(dst, codeShort, byte(n>>8), byte(n)) }

// AppendInt appends an int.
func AppendInt(dst []byte, n int32) []byte {
	if n == int32(int8(n)) {
		return append(dst, codeSmallInt, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeInt), uint32(n))
}

// AppendLong appends a long.
func AppendLong(dst []byte, n int64) []byte {
	if n == int64(int8(n)) {
		return append(dst, codeSmallLong, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, codeLong), uint64(n))
}

// AppendFloat appends a float. It takes the number's bits, because processors may change those of a NaN.
func AppendFloat(dst []byte, bits uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, codeFloat), bits)
}

// AppendDouble appends a double. It takes the number's bits.
func AppendDouble(dst []byte, bits uint64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, codeDouble), bits)
}

// AppendTimestamp appends a time in milliseconds since 1970.
func AppendTimestamp(dst []byte, milliseconds int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, codeTimestamp), uint64(milliseconds))
}

// AppendUUID appends a UUID.
func AppendUUID(dst []byte, id [16]byte) []byte { return append(append(dst, codeUUID), id[:]...) }

// AppendBinary appends a binary.
func AppendBinary(dst, b []byte) []byte { return append(appendSize(dst, codeBinary, len(b)), b...) }

// AppendString appends a string. REQUIRES: s is UTF-8.
func AppendString[T string | []byte](dst []byte, s T) []byte {
	return append(appendSize(dst, codeString, len(s)), s...)
}

// AppendSymbol appends a symbol. REQUIRES: s is ASCII.
func AppendSymbol[T string | []byte](dst []byte, s T) []byte {
	return append(appendSize(dst, codeSymbol, len(s)), s...)
}

func appendSize(dst []byte, code byte, size int) []byte {
	if size <= math.MaxUint8 {
		return append(dst, code, byte(size))
	}
	return binary.BigEndian.AppendUint32(append(dst, code+wide), uint32(size))
}

// AppendDescriptor begins a described value. The caller appends the value.
func AppendDescriptor(dst []byte, descriptor uint64) []byte {
	return AppendUlong(append(dst, codeDescribed), descriptor)
}

// BeginCompound begins a list or a map. The caller appends the elements, and passes start to EndList or EndMap.
func BeginCompound(dst []byte) (out []byte, start int) { return append(dst, 0, 0, 0), len(dst) }

// EndList ends a list with the given number of elements.
func EndList(dst []byte, start, elements int) []byte {
	if elements == 0 {
		return append(dst[:start], codeList0)
	}
	return end(dst, start, codeList, elements)
}

// EndMap ends a map with the given number of keys.
func EndMap(dst []byte, start, keys int) []byte { return end(dst, start, codeMap, 2*keys) }

// end fills in code, size and count. BeginCompound left room for the short form, so the elements of a long
// value move by six bytes.
func end(dst []byte, start int, code byte, count int) []byte {
	size := len(dst) - start - 3
	if size < math.MaxUint8 {
		dst[start], dst[start+1], dst[start+2] = code, byte(size+1), byte(count)
		return dst
	}
	dst = append(dst, 0, 0, 0, 0, 0, 0)
	copy(dst[start+9:], dst[start+3:])
	dst[start] = code + wide
	binary.BigEndian.PutUint32(dst[start+1:], uint32(size+4))
	binary.BigEndian.PutUint32(dst[start+5:], uint32(count))
	return dst
}
