package streamproto

import (
	"encoding/binary"
	"math"
)

// scanner reads fields. After a failure it returns zeros.
type scanner struct {
	rest   []byte
	failed bool
}

func (s *scanner) take(n uint64) (b []byte) {
	if s.failed = s.failed || n > uint64(len(s.rest)); !s.failed {
		b, s.rest = s.rest[:n:n], s.rest[n:]
	}
	return b
}

// number reads a number of the given size in bytes.
func (s *scanner) number(size uint64) uint64 {
	var b [8]byte
	copy(b[8-size:], s.take(size))
	return binary.BigEndian.Uint64(b[:])
}

// text reads a string. It returns nil for null.
func (s *scanner) text() []byte {
	if n := s.number(2); n != math.MaxUint16 {
		s.failed = s.failed || n > math.MaxInt16
		return s.take(n)
	}
	return nil
}

// list calls item for each item of a list.
func (s *scanner) list(item func()) {
	n := s.number(4)
	for s.failed = s.failed || n > MaxItems; n > 0 && !s.failed; n-- {
		item()
	}
}

// Scan decodes the beginning of b into pointers to the types that Append takes. A []byte and a Raw alias b.
// Null becomes empty. A map may be missing at the end of b.
//
// Errors: errMalformed.
func Scan(b []byte, fields ...any) error {
	s := scanner{rest: b}
	for _, field := range fields {
		switch v := field.(type) {
		case *uint8:
			*v = uint8(s.number(1))
		case *uint16:
			*v = uint16(s.number(2))
		case *Code:
			*v = Code(s.number(2))
		case *uint32:
			*v = uint32(s.number(4))
		case *uint64:
			*v = s.number(8)
		case *string:
			*v = string(s.text())
		case *[]byte:
			if n := s.number(4); n != math.MaxUint32 {
				*v = s.take(n)
			}
		case *Raw:
			*v, s.rest = s.rest, nil
		case *Offset:
			*v = (Offset{Kind: uint16(s.number(2))})
			if v.Kind >= AtOffset {
				v.Value = s.number(8)
			}
			s.failed = s.failed || v.Kind > AtTime
		case *[]string:
			s.list(func() { *v = append(*v, string(s.text())) })
		case *map[string]string:
			*v = map[string]string{}
			if len(s.rest) > 0 {
				s.list(func() {
					key := string(s.text())
					(*v)[key] = string(s.text())
				})
			}
		case *[]Versions:
			s.list(func() { *v = append(*v, Versions{Key(s.number(2)), uint16(s.number(2)), uint16(s.number(2))}) })
		default:
			panic("streamproto: Scan got a field of an unknown type")
		}
	}
	if s.failed {
		return errMalformed
	}
	return nil
}
