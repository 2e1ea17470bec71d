package queue

import (
	"encoding/binary"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A byte limit counts the bodies of messages. A queue records their sizes only while it has such a limit, because that
// costs 8 bytes for each message. So a new limit meets messages of which only the log knows the bodies. With
// Settings.Revised, these are "unmeasured", and count as empty:
//
//  1. The op Configure leaves them unmeasured (Machine.applyConfigure).
//  2. The leader lists them (Unmeasured), reads them from the log, and proposes their sizes (AppendBodySizes).
//
// Meanwhile the queue counts too few bytes, so it neither drops nor refuses a message without need. Without
// Settings.Revised, each of those messages counts with its whole content. That is called an estimate.

// unmeasuredDelayed is the value of delayDetails.bodySize for an unmeasured message. A ready message is unmeasured if
// queueState.bodySizes lacks it.
const unmeasuredDelayed = math.MaxUint32

// followByteLimit makes the recorded sizes fit the next settings. It takes O(messages) time if the byte limit is
// added or removed, or if the queue becomes Revised. REQUIRES: q still has its old settings.
func followByteLimit(q *queueState, next *Settings) {
	before := &q.settings
	switch {
	case !next.LimitsBytes:
		q.removeBodySizes(0, math.MaxUint64)
		q.bodySizes = nil
	case before.LimitsBytes && before.Revised == next.Revised:
	case next.Revised:
		forgetEstimates(q)
	default:
		q.messages.each(0, func(id uint64, r record) bool {
			q.addBodySize(id, r.size)
			return true
		})
	}
}

// forgetEstimates makes each message unmeasured whose size may be an estimate. A move may have added an origin to the
// content since the estimate.
func forgetEstimates(q *queueState) {
	if q.bodySizes != nil {
		q.messages.each(0, func(id uint64, r record) bool {
			if head := r.size - q.bodySizeOf(id); head == 0 || head == uint32(entry.OriginSize) {
				q.removeBodySizes(id, id)
			}
			return true
		})
	}
	if d := q.delayed; d != nil {
		d.messages.each(0, func(id uint64, r delayedRecord) bool {
			if details, _ := d.details.get(id); details.bodySize == 0 {
				d.bodyBytes -= uint64(r.size)
				d.unmeasured++
				details.bodySize = unmeasuredDelayed
				d.details.put(id, details)
			}
			return true
		})
	}
}

// HasUnmeasured reports whether a queue exists, and its byte limit counts too few bytes.
func HasUnmeasured(m *Machine, id entry.QueueID) bool {
	q := m.queues.find(id)
	return q != nil && hasUnmeasured(q)
}

func hasUnmeasured(q *queueState) bool {
	measured := 0
	if q.bodySizes != nil {
		measured = q.bodySizes.live
	}
	hasSome := measured < q.messages.live || (q.delayed != nil && q.delayed.unmeasured > 0)
	return hasSome && q.settings.LimitsBytes
}

// contentBytes returns the size of the contents of all messages, including the delayed ones.
func contentBytes(q *queueState) uint64 {
	if q.delayed == nil {
		return q.bytes
	}
	return q.bytes + q.delayed.bytes
}

// isUnmeasured reports whether the queue has this message, and it is unmeasured. REQUIRES: the queue has a byte limit.
func isUnmeasured(q *queueState, id uint64) bool {
	if id < uint64(FirstDelayed) {
		return q.has(id) && (q.bodySizes == nil || q.bodySizes.lacks(id))
	}
	if q.delayed == nil {
		return false
	}
	details, _ := q.delayed.details.get(id)
	return details.bodySize == unmeasuredDelayed
}

// Unmeasured is one pass over the messages of a queue whose body sizes its byte limit doesn't know yet.
type Unmeasured struct {
	Queue entry.QueueID
	// The pass takes the delayed messages first, because each may become a ready one with a new id.
	isAtReady bool
	from      entry.MessageID
}

// These constants bound one step of a pass: the messages that it looks at, and the contents that it returns.
const maxMeasured, maxMeasuredBytes = 4096, 4 << 20

// Next returns the next unmeasured messages, which may be none. It returns false once the pass has ended. Before each
// further call, the sizes of the returned messages must be applied.
func (u *Unmeasured) Next(m *Machine) (list []Message, more bool) {
	q := m.queues.find(u.Queue)
	if q == nil || !hasUnmeasured(q) {
		return nil, false
	}
	looked, bytes := 0, uint64(0)
	look := func(one Message) bool {
		if isUnmeasured(q, uint64(one.ID)) {
			list = append(list, one)
			bytes += uint64(one.Ref.Size)
		}
		looked++
		u.from = one.ID + 1
		return looked < maxMeasured && bytes < maxMeasuredBytes
	}
	if u.isAtReady {
		m.Each(q.id, u.from, look)
		return list, looked > 0
	}
	m.eachDelayed(q.id, u.from, func(d DelayedMessage) bool { return look(d.Message) })
	if looked == 0 {
		u.isAtReady, u.from = true, 0
	}
	return list, true
}

// BodySize is the size of a message's body in bytes.
type BodySize struct {
	Message entry.MessageID
	Size    uint32
}

// Measure returns the size that counts for a message with the given encoded content.
func Measure(id entry.MessageID, content []byte) BodySize { return BodySize{id, bodySize(content)} }

// AppendBodySizes appends an op that records the sizes of unmeasured messages, and ignores all other messages. Brokers
// understand it from format level 8 on. REQUIRES: the ids ascend.
func AppendBodySizes(dst []byte, q entry.QueueID, sizes []BodySize) []byte {
	dst = binary.AppendUvarint(appendOp(dst, BodySizes, q), uint64(len(sizes)))
	var previous entry.MessageID
	for _, s := range sizes {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.Message-previous)), uint64(s.Size))
		previous = s.Message
	}
	return dst
}

func readBodySizes(r *varint.Reader) (sizes []BodySize) {
	var id uint64
	for n := r.Count(2); n > 0 && !r.Failed(); n-- {
		id += r.AtMost(maxDelayedID - id)
		sizes = append(sizes, BodySize{entry.MessageID(id), uint32(r.AtMost(math.MaxUint32 - 2))})
	}
	return sizes
}

// applyBodySizes applies the op BodySizes.
func applyBodySizes(q *queueState, sizes []BodySize) {
	for _, s := range sizes {
		switch id := uint64(s.Message); {
		case !q.settings.LimitsBytes || !isUnmeasured(q, id):
		case s.Message < FirstDelayed:
			q.addBodySize(id, s.Size)
		default:
			q.delayed.details.ref(id).setBodySize(s.Size)
			q.delayed.bodyBytes += uint64(s.Size)
			q.delayed.unmeasured--
		}
	}
}
