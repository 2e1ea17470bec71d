// Package mqtt decodes the packets that clients of MQTT 3.1, 3.1.1 and 5 send, and encodes those that they
// receive. Numbers in parentheses are sections of the OASIS standard for version 5.
//
//	kind << 4 | flags (1 byte) | length of the rest (1 to 4 bytes, 7 bits each) | fields | payload
//
// A text or a binary field has its length in 2 bytes. Decoded packets point into the input.
package mqtt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf8"
)

// Version is the protocol level in CONNECT.
type Version uint8

// The versions.
const (
	V31  Version = 3
	V311 Version = 4
	V5   Version = 5
)

func (v Version) String() string { return map[Version]string{V31: "3.1", V311: "3.1.1", V5: "5.0"}[v] }

// Kind is the type of a packet.
type Kind uint8

// The kinds of packets (2.1.2).
const (
	KindConnect Kind = 1 + iota
	KindConnAck
	KindPublish
	KindPubAck
	KindPubRec
	KindPubRel
	KindPubComp
	KindSubscribe
	KindSubAck
	KindUnsubscribe
	KindUnsubAck
	KindPingReq
	KindPingResp
	KindDisconnect
)

// Reason is a reason code of version 5. From Unspecified on, it is a failure.
type Reason uint8

// The reason codes (2.4).
const (
	Success             Reason = 0x00
	WithWill            Reason = 0x04
	NoSubscribers       Reason = 0x10
	NoSubscription      Reason = 0x11
	Unspecified         Reason = 0x80
	Malformed           Reason = 0x81
	ProtocolError       Reason = 0x82
	BrokerError         Reason = 0x83
	UnsupportedVersion  Reason = 0x84
	BadClientID         Reason = 0x85
	BadLogin            Reason = 0x86
	NotAuthorized       Reason = 0x87
	Unavailable         Reason = 0x88
	ShuttingDown        Reason = 0x8B
	BadAuthMethod       Reason = 0x8C
	KeepAliveTimeout    Reason = 0x8D
	TakenOver           Reason = 0x8E
	BadFilter           Reason = 0x8F
	BadTopic            Reason = 0x90
	UnknownID           Reason = 0x92
	TooManyInFlight     Reason = 0x93
	BadAlias            Reason = 0x94
	TooLarge            Reason = 0x95
	QuotaExceeded       Reason = 0x97
	AdministrativeClose Reason = 0x98
)

// Error is a reason to end a connection.
type Error struct {
	Reason Reason
	Text   string
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an Error.
func Errorf(r Reason, format string, args ...any) *Error {
	return &Error{r, fmt.Sprintf(format, args...)}
}

// Packet is a packet whose fields are not decoded yet.
type Packet struct {
	Kind  Kind
	Flags byte
	Body  []byte
}

// Cut returns the first packet of the input and its size. The size is 0 if more input is needed. A packet
// above the given size is refused as soon as its length has arrived.
func Cut(b []byte, most int) (p Packet, size int, err error) {
	if len(b) < 2 {
		return p, 0, nil
	}
	length, n := binary.Uvarint(b[1:min(len(b), 5)])
	switch size = 1 + n + int(length); {
	case n == 0 && len(b) >= 5:
		return p, 0, Errorf(Malformed, "a packet's length takes more than 4 bytes")
	case size > most:
		return p, 0, Errorf(TooLarge, "a packet has %d bytes, and the limit is %d", size, most)
	case n == 0 || size > len(b):
		return p, 0, nil
	}
	p = Packet{Kind(b[0] >> 4), b[0] & 15, b[1+n : size]}
	// In version 3.1, a repeated packet with the flags 2 has the flag DUP too.
	if want := flagsOf(p.Kind); p.Kind != KindPublish && p.Flags != want && p.Flags != want|want<<2 {
		return p, 0, Errorf(Malformed, "a packet of type %d has the flags %04b: is the client's protocol MQTT?", p.Kind, p.Flags)
	}
	return p, size, nil
}

// AnnouncedSize returns the size of the packet with which the input begins, or 0 if its length has not arrived.
// REQUIRES: Cut has no error for the input.
func AnnouncedSize(b []byte) int {
	if len(b) < 2 {
		return 0
	}
	length, n := binary.Uvarint(b[1:min(len(b), 5)])
	if n == 0 {
		return 0
	}
	return 1 + n + int(length)
}

// AnnouncedKind returns the kind of the packet with which the input begins. REQUIRES: the input is not empty.
func AnnouncedKind(b []byte) Kind { return Kind(b[0] >> 4) }

func flagsOf(k Kind) byte {
	if k == KindPubRel || k == KindSubscribe || k == KindUnsubscribe {
		return 2
	}
	return 0
}

// IsText reports whether MQTT allows b as a text (1.5.4).
func IsText(b []byte) bool { return len(b) <= 0xffff && utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }

// IsTopic reports whether a message may have the given topic (4.7.3).
func IsTopic(b []byte) bool { return len(b) > 0 && IsText(b) && !bytes.ContainsAny(b, "+#") }

// decoder reads a packet's fields. After its first error it returns zero values.
type decoder struct {
	rest []byte
	err  *Error
}

func (d *decoder) fail(r Reason, format string, args ...any) {
	d.rest = nil
	if d.err == nil {
		d.err = Errorf(r, format, args...)
	}
}

func (d *decoder) take(n int) (b []byte) {
	if n > len(d.rest) {
		d.fail(Malformed, "it ends within a field")
		return nil
	}
	b, d.rest = d.rest[:n:n], d.rest[n:]
	return b
}

// number reads a number of the given size in bytes.
func (d *decoder) number(size int) (n uint32) {
	for _, b := range d.take(size) {
		n = n<<8 | uint32(b)
	}
	return n
}

func (d *decoder) varint() uint32 {
	n, size := binary.Uvarint(d.rest[:min(len(d.rest), 4)])
	if size == 0 {
		d.fail(Malformed, "a number is cut off, or takes more than 4 bytes")
	}
	d.take(size)
	return uint32(n)
}

func (d *decoder) bytes() []byte { return d.take(int(d.number(2))) }

func (d *decoder) text() []byte {
	b := d.bytes()
	if !IsText(b) {
		d.fail(Malformed, "the text %.40q is not UTF-8, or has a zero byte", b)
	}
	return b
}

func (d *decoder) id() uint16 {
	id := d.number(2)
	if id == 0 {
		d.fail(ProtocolError, "its packet identifier is 0")
	}
	return uint16(id)
}

// end returns the first error, with the name of the packet.
func (d *decoder) end(packet string) error {
	if len(d.rest) > 0 {
		d.fail(Malformed, "%d bytes follow its last field", len(d.rest))
	}
	if d.err == nil {
		return nil
	}
	return Errorf(d.err.Reason, "%s: %s", packet, d.err.Text)
}
