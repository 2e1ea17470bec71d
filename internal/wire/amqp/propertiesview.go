package amqp

import (
	"encoding/binary"
	"math/bits"
)

// PropertiesView holds each property as encoded bytes, without a length prefix. It serves code that
// reads or writes all properties and must not allocate. The zero value has no properties.
type PropertiesView struct {
	// Present has the flags of the properties that are there.
	Present uint16
	values  [len(propertyKinds)][]byte
}

// prefixSizes has the size of the length that precedes a property of each kind.
var prefixSizes = [...]int{kindShortstr: 1, kindTable: 4, kindOctet: 0, kindTimestamp: 0}

// Load makes v a view of p. It reports a malformed property, and all that follow it, as absent.
func (v *PropertiesView) Load(p RawProperties) {
	v.Present = 0
	at := 2
	for flags := p.Flags(); flags != 0; {
		i := bits.LeadingZeros16(flags)
		flag := uint16(1) << (15 - i)
		flags &^= flag
		n, ok := propertySize(flag, p[at:])
		if !ok {
			return
		}
		v.Set(flag, p[at+prefixSizes[propertyKinds[i]]:at+n])
		at += n
	}
}

// Get returns the property with the given flag.
func (v *PropertiesView) Get(flag uint16) (value []byte, ok bool) {
	if v.Present&flag == 0 {
		return nil, false
	}
	return v.values[bits.LeadingZeros16(flag)], true
}

// Set sets the property with the given flag. The view aliases value.
// REQUIRES: value is a valid encoding of that property, such as at most 255 bytes of a short string.
func (v *PropertiesView) Set(flag uint16, value []byte) {
	v.Present |= flag
	v.values[bits.LeadingZeros16(flag)] = value
}

// Append appends flags and values.
func (v *PropertiesView) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, v.Present)
	for flags := v.Present; flags != 0; {
		i := bits.LeadingZeros16(flags)
		flags &^= 1 << (15 - i)
		switch propertyKinds[i] {
		case kindShortstr:
			dst = appendShort(dst, v.values[i])
		case kindTable:
			dst = appendLong(dst, v.values[i])
		default:
			dst = append(dst, v.values[i]...)
		}
	}
	return dst
}
