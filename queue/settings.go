package queue

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// Settings is the configuration of a queue in the machine. The encoding is a list of
// tagged fields; empty fields are not written. A version that doesn't know a tag keeps the
// field and passes it on, so brokers of two versions keep equal states.
type Settings struct {
	Vhost     string // for diagnostics
	Name      string // for diagnostics
	AckQuorum string // leader, a number, majority or all; empty: the broker's default
	// Expires says that a message expires after MessageTTL: a whole number of milliseconds
	// from 0, at most maxTTL.
	Expires    bool
	MessageTTL time.Duration
	// LimitsDeliveries says that a message leaves the queue when it was requeued more than
	// DeliveryLimit times.
	LimitsDeliveries bool
	DeliveryLimit    uint32
	// LimitsLength and LimitsBytes say that at most MaxLength messages, and MaxBytes
	// bytes of bodies, may be ready. Overflow selects how the excess is handled.
	LimitsLength, LimitsBytes bool
	MaxLength, MaxBytes       uint64
	Overflow                  Overflow
	// UnusedFor is how long the queue may be unused before it is deleted (x-expires), a whole
	// number of milliseconds, at most maxTTL; 0 means forever. The machine ignores it: only the
	// leader knows whether a queue is used.
	UnusedFor    time.Duration
	MaxPriority  uint8  // the highest priority of a message; 0: no priorities
	SingleActive bool   // only one of its consumers at a time gets messages
	Extra        []byte // encoded fields with tags that this version doesn't know
}

// maxSettings is the most bytes that a queue's settings may take.
const maxSettings = 16 << 10

// Tags of the fields. Never reuse one.
const (
	tagVhost         = 1
	tagName          = 2
	tagAckQuorum     = 3
	tagTTL           = 4  // milliseconds(v)
	tagDeliveryLimit = 5  // the delivery limit(v)
	tagLength        = 6  // (v)
	tagBytes         = 7  // (v)
	tagOverflow      = 8  // (v)
	tagUnusedFor     = 9  // milliseconds(v)
	tagPriority      = 10 // the highest(v)
	tagSingle        = 11 // 1(v)
)

func (s *Settings) fields() [3]struct {
	tag   byte
	value *string
} {
	return [3]struct {
		tag   byte
		value *string
	}{{tagVhost, &s.Vhost}, {tagName, &s.Name}, {tagAckQuorum, &s.AckQuorum}}
}

// numbers returns the numeric fields, and whether each is set.
func (s *Settings) numbers() [8]struct {
	tag   byte
	given bool
	value uint64
} {
	return [8]struct {
		tag   byte
		given bool
		value uint64
	}{
		{tagTTL, s.Expires, milliseconds(s.MessageTTL)}, {tagDeliveryLimit, s.LimitsDeliveries, uint64(s.DeliveryLimit)},
		{tagLength, s.LimitsLength, s.MaxLength}, {tagBytes, s.LimitsBytes, s.MaxBytes},
		{tagOverflow, s.Overflow != DropHead, uint64(s.Overflow)}, {tagUnusedFor, s.UnusedFor > 0, milliseconds(s.UnusedFor)},
		{tagPriority, s.MaxPriority > 0, uint64(s.MaxPriority)},
		{tagSingle, s.SingleActive, 1},
	}
}

func (s *Settings) size() int {
	n := len(s.Extra)
	for _, f := range s.fields() {
		if v := len(*f.value); v > 0 {
			n += 1 + uvarintSize(uint64(v)) + v
		}
	}
	for _, f := range s.numbers() {
		if f.given {
			n += 1 + 1 + uvarintSize(f.value)
		}
	}
	return n
}

func (s *Settings) append(dst []byte) []byte {
	for _, f := range s.fields() {
		if *f.value != "" {
			dst = append(dst, f.tag)
			dst = binary.AppendUvarint(dst, uint64(len(*f.value)))
			dst = append(dst, *f.value...)
		}
	}
	for _, f := range s.numbers() {
		if f.given {
			dst = binary.AppendUvarint(append(dst, f.tag, byte(uvarintSize(f.value))), f.value)
		}
	}
	return append(dst, s.Extra...)
}

// number decodes a numeric field.
func (s *Settings) number(tag uint64, value []byte) error {
	n, w := binary.Uvarint(value)
	most := map[uint64]uint64{
		tagTTL: maxTTLMillis, tagDeliveryLimit: math.MaxUint32, tagLength: math.MaxInt64, tagBytes: math.MaxInt64, tagOverflow: uint64(RejectPublishDLX),
		tagUnusedFor: maxTTLMillis, tagPriority: HighestPriority, tagSingle: 1,
	}[tag]
	if w <= 0 || w != len(value) || n > most {
		return fmt.Errorf("%w settings: number in field %d", ErrMalformed, tag)
	}
	switch tag {
	case tagTTL:
		s.Expires, s.MessageTTL = true, time.Duration(n)*time.Millisecond
	case tagDeliveryLimit:
		s.LimitsDeliveries, s.DeliveryLimit = true, uint32(n)
	case tagLength:
		s.LimitsLength, s.MaxLength = true, n
	case tagBytes:
		s.LimitsBytes, s.MaxBytes = true, n
	case tagOverflow:
		s.Overflow = Overflow(n)
	case tagUnusedFor:
		s.UnusedFor = time.Duration(n) * time.Millisecond
	case tagPriority:
		s.MaxPriority = uint8(n)
	case tagSingle:
		s.SingleActive = n == 1
	}
	return nil
}

// parseSettings decodes b. The result does not alias b.
func parseSettings(b []byte) (Settings, error) {
	var s Settings
	previous := uint64(0)
	for len(b) > 0 {
		tag, w := binary.Uvarint(b)
		if w <= 0 || tag <= previous {
			return Settings{}, fmt.Errorf("%w settings: tag", ErrMalformed)
		}
		size, v := binary.Uvarint(b[w:])
		if v <= 0 || size > uint64(len(b)-w-v) {
			return Settings{}, fmt.Errorf("%w settings: size of field %d", ErrMalformed, tag)
		}
		field, value := b[:w+v+int(size)], b[w+v:w+v+int(size)]
		b, previous = b[len(field):], tag
		switch tag {
		case tagVhost:
			s.Vhost = string(value)
		case tagName:
			s.Name = string(value)
		case tagAckQuorum:
			s.AckQuorum = string(value)
		case tagTTL, tagDeliveryLimit, tagLength, tagBytes, tagOverflow, tagUnusedFor, tagPriority, tagSingle:
			if err := s.number(tag, value); err != nil {
				return Settings{}, err
			}
		default:
			s.Extra = append(s.Extra, field...)
		}
	}
	return s, nil
}
