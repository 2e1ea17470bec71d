// Package streamproto is the codec of RabbitMQ's stream protocol. All numbers are big-endian.
//
//	frame      size:4 key:2 version:2 fields        the size counts the bytes after it
//	request    correlation:4 …                      unless the command has no answer
//	response   correlation:4 code:2 …               its key is the request's, with the bit Response
//	string     size:2 bytes                         the size -1 means null
//	bytes      size:4 bytes
//	list       count:4 items
//
// Append and Scan encode and decode fields by their Go types. Request has the fields of all that clients send.
package streamproto

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Key identifies a command.
type Key uint16

// The commands.
const (
	DeclarePublisher Key = iota + 1
	Publish
	PublishConfirm
	PublishError
	QuerySequence
	DeletePublisher
	Subscribe
	Deliver
	Credit
	StoreOffset
	QueryOffset
	Unsubscribe
	Create
	Delete
	Metadata
	MetadataUpdate
	PeerProperties
	SASLHandshake
	SASLAuthenticate
	Tune
	Open
	Close
	Heartbeat
	Route
	Partitions
	ConsumerUpdate
	CommandVersions
	Stats
	CreateSuperStream
	DeleteSuperStream

	// Response is set in the key of an answer.
	Response Key = 1 << 15
)

// MaxVersion returns the highest version of a command.
func (k Key) MaxVersion() uint16 {
	if k == Publish || k == Deliver {
		return 2
	}
	return 1
}

// Code is the result of a request. As an error, it says why the request is refused.
type Code uint16

// The codes.
const (
	OK Code = iota + 1
	NoStream
	SubscriptionExists
	NoSubscription
	StreamExists
	StreamUnavailable
	UnknownMechanism
	LoginRefused
	SASLError
	SASLChallenge
	OnlyLoopback
	VhostRefused
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	NoPublisher
	NoOffset
	MechanismChanged
	UserChanged
)

func (c Code) Error() string { return fmt.Sprintf("response code %d", uint16(c)) }

// Offset says where a consumer begins.
type Offset struct {
	Kind  uint16
	Value uint64 // only for AtOffset, and for AtTime in Unix milliseconds
}

// The values of Offset.Kind.
const (
	AsSubscribed = iota // only in the answer to ConsumerUpdate
	AtFirst
	AtLast
	AtNext
	AtOffset
	AtTime
)

// Versions is the range of a command's versions that a peer speaks.
type Versions struct {
	Key      Key
	Min, Max uint16
}

// Raw is the rest of a frame. It has no size before it.
type Raw []byte

// MaxItems bounds the lists that Scan decodes, because an item needs more memory than input.
const MaxItems = 1 << 14

var (
	// errMalformed is returned for input that can't be decoded.
	errMalformed = errors.New("malformed frame")
	// ErrTooLarge is returned for a frame above the limit.
	ErrTooLarge = errors.New("frame too large")
)

// Frame is a frame whose fields are still encoded.
type Frame struct {
	Key     Key
	Version uint16
	Fields  []byte
}

// Cut returns the first frame of b, which it aliases, and the frame's length. The length is 0 if the frame
// is incomplete. The limit applies to the size that the frame states.
func Cut(b []byte, limit int) (f Frame, used int, err error) {
	if len(b) < 4 {
		return f, 0, nil
	}
	switch size := int64(binary.BigEndian.Uint32(b)); {
	case size > int64(limit):
		return f, 0, fmt.Errorf("%w: %d bytes, and the limit is %d", ErrTooLarge, size, limit)
	case size < 4:
		return f, 0, fmt.Errorf("%w: %d bytes can't hold a key and a version", errMalformed, size)
	case int64(len(b)-4) >= size:
		used = 4 + int(size)
		f = Frame{Key(binary.BigEndian.Uint16(b[4:])), binary.BigEndian.Uint16(b[6:]), b[8:used]}
	}
	return f, used, nil
}

// AnnouncedSize returns the size of the frame with which b begins, or 0 if its length has not arrived.
func AnnouncedSize(b []byte) int {
	if len(b) < 4 {
		return 0
	}
	return 4 + int(binary.BigEndian.Uint32(b))
}

// AnnouncedKey returns the key of the frame with which b begins, or false if it has not arrived.
func AnnouncedKey(b []byte) (Key, bool) {
	if len(b) < 6 {
		return 0, false
	}
	return Key(binary.BigEndian.Uint16(b[4:])), true
}

// AppendFrame appends a frame of version 1.
func AppendFrame(dst []byte, key Key, fields ...any) []byte {
	from := len(dst)
	return End(Append(Begin(dst, key, 1), fields...), from, 0)
}

// Begin appends the beginning of a frame. End completes it.
func Begin(dst []byte, key Key, version uint16) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(key)<<16|uint64(version))
}

// End sets the size of the frame at dst[from:], of which the given number of bytes will follow later.
func End(dst []byte, from, later int) []byte {
	binary.BigEndian.PutUint32(dst[from:], uint32(len(dst)-from-4+later))
	return dst
}

// Append appends fields. An int is the count of a list. It cuts off strings after 32,767 bytes, and panics
// for a type that the protocol lacks.
func Append(dst []byte, fields ...any) []byte {
	order := binary.BigEndian
	for _, field := range fields {
		switch v := field.(type) {
		case uint8:
			dst = append(dst, v)
		case uint16:
			dst = order.AppendUint16(dst, v)
		case Code:
			dst = order.AppendUint16(dst, uint16(v))
		case uint32:
			dst = order.AppendUint32(dst, v)
		case int:
			dst = order.AppendUint32(dst, uint32(v))
		case uint64:
			dst = order.AppendUint64(dst, v)
		case string:
			v = v[:min(len(v), math.MaxInt16)]
			dst = append(order.AppendUint16(dst, uint16(len(v))), v...)
		case []byte:
			dst = append(order.AppendUint32(dst, uint32(len(v))), v...)
		case Raw:
			dst = append(dst, v...)
		case Offset:
			dst = order.AppendUint16(dst, v.Kind)
			if v.Kind >= AtOffset {
				dst = order.AppendUint64(dst, v.Value)
			}
		case []string:
			dst = Append(dst, len(v))
			for _, s := range v {
				dst = Append(dst, s)
			}
		case map[string]string:
			dst = Append(dst, len(v))
			for key, value := range base.InKeyOrder(v) {
				dst = Append(dst, key, value)
			}
		case []Versions:
			dst = Append(dst, len(v))
			for _, one := range v {
				dst = Append(dst, uint16(one.Key), one.Min, one.Max)
			}
		default:
			panic("streamproto: Append got a field of an unknown type")
		}
	}
	return dst
}
