package amqp

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// propertyKind is the elementary type of a property.
type propertyKind uint8

const (
	kindShortstr propertyKind = iota
	kindOctet
	kindTable
	kindTimestamp
)

// RawProperties holds encoded properties: flags and values. Each accessor reads one property
// without decoding the others, in O(bytes before the property), and allocates nothing. The accessors
// expect input that ParseHeader accepted. They report a malformed property as absent.
type RawProperties []byte

// Flags returns the flags of the properties that are present.
func (p RawProperties) Flags() uint16 {
	if len(p) < 2 {
		return 0
	}
	return binary.BigEndian.Uint16(p)
}

// Headers returns the headers' entries. As with all accessors, the result aliases p.
func (p RawProperties) Headers() (RawTable, bool) {
	v, ok := p.value(FlagHeaders)
	if !ok {
		return nil, false
	}
	return RawTable(v[4:]), true
}

// Priority returns the priority, or 0 if it is not set.
func (p RawProperties) Priority() uint8 {
	if v, ok := p.value(FlagPriority); ok {
		return v[0]
	}
	return 0
}

// IsPersistent reports whether the delivery mode is 2.
func (p RawProperties) IsPersistent() bool {
	v, ok := p.value(FlagDeliveryMode)
	return ok && v[0] == 2
}

// ReplyTo returns the reply_to property.
func (p RawProperties) ReplyTo() ([]byte, bool) { return p.Text(FlagReplyTo) }

// Expiration returns the expiration property: milliseconds in decimal digits, not validated.
func (p RawProperties) Expiration() ([]byte, bool) { return p.Text(FlagExpiration) }

// MessageID returns the message_id property.
func (p RawProperties) MessageID() ([]byte, bool) { return p.Text(FlagMessageID) }

// CorrelationID returns the correlation_id property.
func (p RawProperties) CorrelationID() ([]byte, bool) { return p.Text(FlagCorrelationID) }

// Timestamp returns the timestamp property, in seconds since 1970.
func (p RawProperties) Timestamp() (uint64, bool) {
	v, ok := p.value(FlagTimestamp)
	if !ok {
		return 0, false
	}
	return binary.BigEndian.Uint64(v), true
}

// UserID returns the user_id property.
func (p RawProperties) UserID() ([]byte, bool) { return p.Text(FlagUserID) }

// AppendWithInteger appends p to dst, with the given header set to n (field type l). It replaces any
// header of that name. A broker can thus add a header to a delivery without decoding the other
// headers, which keep their order. A malformed p is appended unchanged.
// REQUIRES: len(key) ≤ 255.
func (p RawProperties) AppendWithInteger(dst []byte, key string, n int64) []byte {
	return p.appendEdited(dst, []string{key}, func(dst []byte) []byte {
		return binary.BigEndian.AppendUint64(append(appendShort(dst, key), 'l'), uint64(n))
	})
}

// AppendWithInteger32 is like AppendWithInteger, for the field type I.
func (p RawProperties) AppendWithInteger32(dst []byte, key string, n int32) []byte {
	return p.appendEdited(dst, []string{key}, func(dst []byte) []byte {
		return binary.BigEndian.AppendUint32(append(appendShort(dst, key), 'I'), uint32(n))
	})
}

// AppendWithBytes is like AppendWithInteger, for a byte array (field type x).
func (p RawProperties) AppendWithBytes(dst []byte, key string, value []byte) []byte {
	return p.appendEdited(dst, []string{key}, func(dst []byte) []byte {
		return append(binary.BigEndian.AppendUint32(append(appendShort(dst, key), 'x'), uint32(len(value))), value...)
	})
}

// AppendWithText is like AppendWithInteger, for a long string (field type S).
func (p RawProperties) AppendWithText(dst []byte, key, value string) []byte {
	return p.appendEdited(dst, []string{key}, func(dst []byte) []byte {
		return append(binary.BigEndian.AppendUint32(append(appendShort(dst, key), 'S'), uint32(len(value))), value...)
	})
}

// AppendWithout appends p to dst, without the given headers. If no header is left, the result has no
// table of headers. A malformed p is appended unchanged.
func (p RawProperties) AppendWithout(dst []byte, keys ...string) []byte {
	return p.appendEdited(dst, keys, func(dst []byte) []byte { return dst })
}

// appendEdited appends p to dst, without the removed headers and with the headers that add appends.
func (p RawProperties) appendEdited(dst []byte, removed []string, add func([]byte) []byte) []byte {
	start, ok := p.offset(FlagHeaders)
	if !ok || !p.Valid() {
		return append(dst, p...)
	}
	old, _ := p.value(FlagHeaders)
	flags := len(dst)
	dst = binary.BigEndian.AppendUint16(dst, p.Flags()|FlagHeaders)
	dst = append(dst, p[2:start]...)
	table := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	if len(old) > 4 {
		for b := old[4:]; len(b) > 0; {
			name, _, _, rest, _ := cutEntry(b)
			if !slices.ContainsFunc(removed, func(key string) bool { return key == string(name) }) {
				dst = append(dst, b[:len(b)-len(rest)]...)
			}
			b = rest
		}
	}
	if dst = add(dst); len(dst) > table+4 {
		binary.BigEndian.PutUint32(dst[table:], uint32(len(dst)-table-4))
	} else {
		binary.BigEndian.PutUint16(dst[flags:], p.Flags()&^FlagHeaders)
		dst = dst[:table]
	}
	return append(dst, p[start+len(old):]...)
}

// AppendWithReplyTo appends p to dst, with reply_to set to the given name, for direct reply-to. A
// malformed p is appended unchanged.
// REQUIRES: len(name) ≤ 255.
func (p RawProperties) AppendWithReplyTo(dst []byte, name string) []byte {
	start, ok := p.offset(FlagReplyTo)
	if !ok || !p.Valid() {
		return append(dst, p...)
	}
	old, _ := p.value(FlagReplyTo)
	dst = binary.BigEndian.AppendUint16(dst, p.Flags()|FlagReplyTo)
	dst = appendShort(append(dst, p[2:start]...), name)
	return append(dst, p[start+len(old):]...)
}

// Text returns the property with the given flag. REQUIRES: that property is a short string.
func (p RawProperties) Text(flag uint16) ([]byte, bool) {
	v, ok := p.value(flag)
	if !ok {
		return nil, false
	}
	return v[1:], true
}

// value returns a property as it is encoded, its length included.
func (p RawProperties) value(flag uint16) ([]byte, bool) {
	if p.Flags()&flag == 0 {
		return nil, false
	}
	start, ok := p.offset(flag)
	if !ok {
		return nil, false
	}
	n, ok := propertySize(flag, p[start:])
	if !ok {
		return nil, false
	}
	return p[start : start+n], true
}

// offset returns the position of the property, or where it would be inserted if it is absent.
func (p RawProperties) offset(flag uint16) (int, bool) {
	at := 2
	// The higher flags belong to the properties that come first.
	for before := p.Flags() &^ (flag<<1 - 1); before != 0; {
		next := uint16(1) << (15 - bits.LeadingZeros16(before))
		before &^= next
		n, ok := propertySize(next, p[at:])
		if !ok {
			return 0, false
		}
		at += n
	}
	return at, true
}

// Valid reports whether p can be decoded. It rejects unknown flags and trailing bytes, which no
// client sends. RabbitMQ 3.10 rejects them too, but accepts an unknown flag in bit 1. This method
// rejects even that flag, because a consumer's library might not tolerate it.
func (p RawProperties) Valid() bool {
	if len(p) < 2 || p.Flags()&^allFlags != 0 {
		return false
	}
	b := p[2:]
	for flags := p.Flags(); flags != 0; {
		next := uint16(1) << (15 - bits.LeadingZeros16(flags))
		flags &^= next
		n, ok := propertySize(next, b)
		if !ok || (next == FlagHeaders && !validTable(b[4:n], 0)) {
			return false
		}
		b = b[n:]
	}
	return len(b) == 0
}

// propertySize returns the encoded size of the property that b begins with.
func propertySize(flag uint16, b []byte) (n int, ok bool) {
	index := bits.LeadingZeros16(flag)
	if index >= len(propertyKinds) {
		return 0, false
	}
	switch propertyKinds[index] {
	case kindOctet:
		n = 1
	case kindTimestamp:
		n = 8
	case kindShortstr:
		s, _, ok := cutShort(b)
		return 1 + len(s), ok
	case kindTable:
		s, _, ok := cutLong(b)
		return 4 + len(s), ok
	}
	return n, len(b) >= n
}
