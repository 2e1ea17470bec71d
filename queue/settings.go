package queue

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Settings is the configuration of a queue in the state machine. The encoding is a list of tagged
// fields; empty fields are not written. A broker that doesn't know a tag keeps the field and passes
// it on, so brokers that run different releases keep equal states.
type Settings struct {
	Vhost     string // for diagnostics, and to choose the producers that a relocated queue takes along
	Name      string // for diagnostics
	AckQuorum string // "leader", a number, "majority" or "all"; empty for the broker's default
	// Expires is true if messages expire after MessageTTL, which is a whole number of milliseconds from 0 to
	// maxTTL. The expiry of the queue itself (x-expires) is UnusedFor.
	Expires    bool
	MessageTTL time.Duration
	// LimitsDeliveries is true if a message leaves the queue once it has been requeued more than
	// DeliveryLimit times.
	LimitsDeliveries bool
	DeliveryLimit    uint32
	// If LimitsLength is true, at most MaxLength messages may be ready. If LimitsBytes is true, their
	// bodies may have at most MaxBytes bytes in total. Overflow selects how the excess is handled.
	LimitsLength, LimitsBytes bool
	MaxLength, MaxBytes       uint64
	Overflow                  Overflow
	// UnusedFor is how long the queue may be unused before it is deleted (x-expires), a whole
	// number of milliseconds, at most maxTTL; 0 means forever. The machine ignores it: only the
	// leader knows whether a queue is used.
	UnusedFor    time.Duration
	MaxPriority  uint8  // the highest priority of a message; 0: no priorities
	SingleActive bool   // only one of the queue's consumers at a time gets messages
	Extra        []byte // encoded fields with tags that this version doesn't know

	// The next four fields need format level 3.

	// Retry makes a requeued message wait before it is delivered again.
	Retry Retry

	// QuorumPriorities gives the queue the priorities of RabbitMQ's quorum queues. The machine then sets
	// MaxPriority itself: see quorum_priority.go.
	QuorumPriorities bool

	// Deduplication makes the queue ignore a message whose key it has seen.
	Deduplication Deduplication

	// GroupHeader makes the queue ordered by key, and names the header that holds a message's key. Messages with the
	// same key go to one consumer at a time, in order. "Group" here has nothing to do with queue groups.
	GroupHeader string

	// Stream needs format level 4. A stream has none of the settings above, except Vhost, Name and AckQuorum. From
	// level 8 on, it may also have a Deduplication with a window.
	Stream StreamSettings

	// The next two fields need format level 6.

	// AutoDelete makes the group's leader delete the queue once it has lost its last consumer. It is always false for
	// an in-memory queue: only the topology knows whether such a queue is auto-delete. HadConsumer records that a queue
	// with AutoDelete has had a consumer, so that a new leader knows it too: see auto_delete.go.
	AutoDelete, HadConsumer bool

	// Revised needs format level 8, and selects that level's rules. A byte limit then counts only bodies, also those of
	// earlier messages: see body_sizes.go. A stream forgets no stored offset, and knows the jumps in a backup.
	Revised bool

	// Paused needs format level 8. The queue then delivers nothing, neither to consumers nor for a Get. This is an
	// operator's pause of the whole queue, and has nothing to do with the pause of a message before its retry.
	Paused bool
}

// maxSettings is the maximum size of a queue's encoded settings, in bytes.
const maxSettings = 16 << 10

// These constants are the tags of the fields. Never reuse a tag. A field is its tag, the size of its value, and the
// value. The value is a varint for the tags from tagTTL through tagSingle, for tagQuorumPriority, and from
// tagAutoDelete on.
const (
	tagVhost         = 1
	tagName          = 2
	tagAckQuorum     = 3
	tagTTL           = 4 // in milliseconds
	tagDeliveryLimit = 5
	tagLength        = 6
	tagBytes         = 7
	tagOverflow      = 8
	tagUnusedFor     = 9  // in milliseconds
	tagPriority      = 10 // the highest priority
	tagSingle        = 11 // the value is always 1

	tagRetry = 12

	tagQuorumPriority = 13 // the value is always 1

	tagDeduplication = 14

	tagGroupHeader = 15

	tagStream = 16

	tagAutoDelete = 17 // the value is 1 if the queue has had a consumer, and otherwise 0

	tagRevised = 18 // the value is always 1

	tagPaused = 19 // the value is always 1
)

func (s *Settings) append(dst []byte) []byte {
	text := func(tag byte, value string) {
		if value != "" {
			dst = varint.AppendBytes(append(dst, tag), value)
		}
	}
	number := func(tag byte, given bool, value uint64) {
		if given {
			dst = binary.AppendUvarint(append(dst, tag, byte(uvarintSize(value))), value)
		}
	}
	text(tagVhost, s.Vhost)
	text(tagName, s.Name)
	text(tagAckQuorum, s.AckQuorum)
	number(tagTTL, s.Expires, milliseconds(s.MessageTTL))
	number(tagDeliveryLimit, s.LimitsDeliveries, uint64(s.DeliveryLimit))
	number(tagLength, s.LimitsLength, s.MaxLength)
	number(tagBytes, s.LimitsBytes, s.MaxBytes)
	number(tagOverflow, s.Overflow != DropHead, uint64(s.Overflow))
	number(tagUnusedFor, s.UnusedFor > 0, milliseconds(s.UnusedFor))
	number(tagPriority, s.MaxPriority > 0, uint64(s.MaxPriority))
	number(tagSingle, s.SingleActive, 1)
	dst = s.Retry.append(dst)
	number(tagQuorumPriority, s.QuorumPriorities, 1)
	if s.Deduplication.Header != "" {
		text(tagDeduplication, string(s.Deduplication.append(nil)))
	}
	text(tagGroupHeader, s.GroupHeader)
	dst = s.Stream.append(dst)
	number(tagAutoDelete, s.AutoDelete && !s.HadConsumer, 0)
	number(tagAutoDelete, s.AutoDelete && s.HadConsumer, 1)
	number(tagRevised, s.Revised, 1)
	number(tagPaused, s.Paused, 1)
	return append(dst, s.Extra...)
}

var errSettings = fmt.Errorf("%w settings", ErrMalformed)

// parseSettings decodes b. The result does not alias b.
func parseSettings(b []byte) (s Settings, err error) {
	r := varint.NewReader(b)
	number := func(limit uint64) uint64 {
		value := varint.NewReader(r.Bytes())
		n := value.AtMost(limit)
		if value.Failed() || value.Len() > 0 {
			r.Fail("number")
		}
		return n
	}
	for previous := uint64(0); r.Len() > 0; {
		start, tag := r.Offset(), r.Uvarint()
		if tag <= previous {
			r.Fail("tag")
		}
		previous = tag
		switch tag {
		case tagVhost:
			s.Vhost = r.Text()
		case tagName:
			s.Name = r.Text()
		case tagAckQuorum:
			s.AckQuorum = r.Text()
		case tagTTL:
			s.Expires, s.MessageTTL = true, time.Duration(number(maxTTLMillis))*time.Millisecond
		case tagDeliveryLimit:
			s.LimitsDeliveries, s.DeliveryLimit = true, uint32(number(math.MaxUint32))
		case tagLength:
			s.LimitsLength, s.MaxLength = true, number(math.MaxInt64)
		case tagBytes:
			s.LimitsBytes, s.MaxBytes = true, number(math.MaxInt64)
		case tagOverflow:
			s.Overflow = Overflow(number(uint64(RejectPublishDLX)))
		case tagUnusedFor:
			s.UnusedFor = time.Duration(number(maxTTLMillis)) * time.Millisecond
		case tagPriority:
			s.MaxPriority = uint8(number(HighestPriority))
		case tagSingle:
			s.SingleActive = number(1) == 1
		case tagRetry:
			s.Retry = readRetry(&r)
		case tagQuorumPriority:
			s.QuorumPriorities = number(1) == 1
			// Such a queue has either one priority level, or all levels of a quorum queue.
			if s.MaxPriority != 0 && s.MaxPriority != highestQuorumPriority {
				r.Fail("priorities")
			}
		case tagDeduplication:
			s.Deduplication = readDeduplicationSetting(&r)
		case tagGroupHeader:
			s.GroupHeader = r.Text()
		case tagStream:
			s.Stream = readStreamSettings(&r)
		case tagAutoDelete:
			s.AutoDelete, s.HadConsumer = true, number(1) == 1
		case tagRevised:
			s.Revised = number(1) == 1
		case tagPaused:
			s.Paused = number(1) == 1
		default:
			r.Bytes()
			s.Extra = append(s.Extra, b[start:r.Offset()]...)
		}
	}
	return s, r.Err(errSettings)
}
