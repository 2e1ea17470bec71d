package entry

import "encoding/binary"

// originMark is like bccMark, for a Content that has an Origin.
const originMark = "\x00\x05"

// OriginSize is the number of bytes that an origin adds to a content.
const OriginSize = len(originMark) + 4 + 8

// Origin is the part of a message's Identity that depends on the message's log entry. A relocation stores
// it with each message that may have been delivered, so that the message keeps its Identity.
type Origin struct {
	Group   GroupID
	Session SessionID
}

// WithOrigin puts an origin in front of a content's properties field. It returns the field unchanged if the
// origin is zero.
func WithOrigin(field []byte, o Origin) []byte {
	if o == (Origin{}) {
		return field
	}
	b := append(make([]byte, 0, OriginSize+len(field)), originMark...)
	b = binary.LittleEndian.AppendUint32(b, uint32(o.Group))
	return append(binary.LittleEndian.AppendUint64(b, uint64(o.Session)), field...)
}

// cutOrigin is the reverse of WithOrigin.
func cutOrigin(field []byte) ([]byte, Origin) {
	if len(field) < OriginSize || string(field[:len(originMark)]) != originMark {
		return field, Origin{}
	}
	b := field[len(originMark):]
	return field[OriginSize:], Origin{GroupID(binary.LittleEndian.Uint32(b)), SessionID(binary.LittleEndian.Uint64(b[4:]))}
}
