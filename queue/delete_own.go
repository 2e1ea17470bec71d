package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The op DeleteOwn lets the creator of a queue undo its work, for example after a failed restore. Other clients may
// have published to the queue meanwhile, and their messages must not be deleted with it.

// AppendDeleteOwn appends the removal of a queue that the caller has created, and in which it has stored the
// given number of messages. If the queue has received more messages than that, the queue stays, and the result is
// NotEmpty. Brokers understand the op from format level 5 on.
func AppendDeleteOwn(dst []byte, q entry.QueueID, stored uint64) []byte {
	return binary.AppendUvarint(appendOp(dst, DeleteOwn, q), stored)
}

// everEnqueued returns how many messages the queue has received, including the settled ones. It omits delayed
// messages that were removed before they became due. For a stream, it returns the next offset.
func (q *queueState) everEnqueued() uint64 {
	if q.stream != nil {
		return q.stream.Next
	}
	n := q.delayedTotals().messages
	// Each priority level numbers its messages from base+1 on. A delayed message gets such a number only when it is
	// due.
	q.eachLevel(func(l *Level, base uint64) { n += uint64(l.Last) - base })
	return n
}
