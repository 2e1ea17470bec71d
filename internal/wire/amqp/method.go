package amqp

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// MethodID identifies a method. The upper 16 bits are its class, and the lower 16 bits are its
// number within the class.
type MethodID uint32

// Class returns the id of the method's class.
func (id MethodID) Class() uint16 { return uint16(id >> 16) }

// Method returns the method's id within its class.
func (id MethodID) Method() uint16 { return uint16(id) }

// Method is implemented by pointers to the generated method structs.
type Method interface {
	ID() MethodID
	// Parse decodes the arguments, which must take up all of b. Any error is an *Error.
	Parse(b []byte) error
	// Append appends the encoded arguments.
	// REQUIRES: no short string exceeds 255 bytes, and every table can be encoded by AppendTable.
	Append(dst []byte) []byte
}

// CutMethod splits a method frame's payload into the method's id and its arguments. It is for
// callers that switch on the id and parse the arguments in place, with a type such as PublishView.
// It returns an *Error if the payload is too short to hold an id.
func CutMethod(payload []byte) (id MethodID, arguments []byte, err error) {
	if len(payload) < 4 {
		return 0, nil, FrameError("method frame of %d octets", len(payload))
	}
	return MethodID(binary.BigEndian.Uint32(payload)), payload[4:], nil
}

// ParseMethod decodes a method frame's payload. The error is an *Error: 503
// for a method that doesn't exist, 501 for arguments that are too short or
// too long, 502 for a malformed table.
func ParseMethod(payload []byte) (Method, error) {
	id, arguments, err := CutMethod(payload)
	if err != nil {
		return nil, err
	}
	m := newMethod(id)
	if m == nil {
		return nil, unknownMethod(id)
	}
	if err := m.Parse(arguments); err != nil {
		return nil, err
	}
	return m, nil
}

// unknownMethod returns the error for an id that names no method.
func unknownMethod(id MethodID) *Error {
	return CommandInvalid("unknown method %d of class %d", id.Method(), id.Class()).At(id)
}

// decoder reads a method's arguments or the properties. Once the input runs out, all further reads
// return zero values.
type decoder struct {
	rest     []byte
	octets   byte  // the octet that bits are read from
	ended    bool  // the input ended early
	tableErr error // the input had a malformed table
}

func (d *decoder) cut(n int) []byte {
	if len(d.rest) < n {
		d.ended, d.rest = true, nil
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) octet() uint8 {
	if b := d.cut(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) short() uint16 {
	if b := d.cut(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (d *decoder) long() uint32 {
	if b := d.cut(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) longlong() uint64 {
	if b := d.cut(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) timestamp() time.Time { return time.Unix(int64(d.longlong()), 0).UTC() }

func (d *decoder) shortstr() string { return string(d.shortBytes()) }

func (d *decoder) longstr() string { return string(d.longBytes()) }

// shortBytes is like shortstr, but does not copy the bytes.
func (d *decoder) shortBytes() []byte {
	s, rest, ok := cutShort(d.rest)
	if !ok {
		d.ended, d.rest = true, nil
		return nil
	}
	d.rest = rest
	return s
}

func (d *decoder) longBytes() []byte {
	s, rest, ok := cutLong(d.rest)
	if !ok {
		d.ended, d.rest = true, nil
		return nil
	}
	d.rest = rest
	return s
}

func (d *decoder) table() Table {
	content := d.longBytes()
	if d.ended || d.tableErr != nil {
		return nil
	}
	t, err := parseTable(content, 0)
	if err != nil {
		d.tableErr = err
	}
	return t
}

// bits reads the octet from which the following calls of d.bit take their values.
func (d *decoder) bits() { d.octets = d.octet() }

func (d *decoder) bit(n uint) bool { return d.octets>>n&1 != 0 }

// finish returns the decoding error, if any. Trailing input is an error.
func (d *decoder) finish(id MethodID) error {
	switch {
	case d.tableErr != nil:
		return SyntaxError("%v in %v", d.tableErr, id).At(id)
	case d.ended:
		return FrameError("cannot decode %v: arguments cut short", id).At(id)
	case len(d.rest) > 0:
		return FrameError("cannot decode %v: %d octets too many", id, len(d.rest)).At(id)
	}
	return nil
}

// bit returns 1<<n if set is true, and 0 otherwise.
func bit(set bool, n uint) byte {
	if set {
		return 1 << n
	}
	return 0
}

func appendShort[T string | []byte](dst []byte, s T) []byte {
	if len(s) > math.MaxUint8 {
		panic(fmt.Sprintf("amqp: short string of %d bytes: %.32q…", len(s), string(s)))
	}
	return append(append(dst, byte(len(s))), s...)
}

func appendLong[T string | []byte](dst []byte, s T) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(s))), s...)
}

// appendMustTable appends a table that the caller built or parsed. It panics if the table can't be
// encoded.
func appendMustTable(dst []byte, t Table) []byte {
	dst, err := AppendTable(dst, t)
	if err != nil {
		panic(fmt.Sprintf("amqp: a table that was made or parsed here can't be encoded: %v", err))
	}
	return dst
}
