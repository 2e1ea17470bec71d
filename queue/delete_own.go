package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// AppendDeleteOwn appends the removal of a queue that the caller has created, and in which it has stored the
// given number of messages. If the queue has received more, it stays, and the result is NotEmpty. So a late
// removal takes no messages of other publishers. Brokers understand the op from format level 5 on.
func AppendDeleteOwn(dst []byte, q entry.QueueID, stored uint64) []byte {
	return binary.AppendUvarint(appendOp(dst, DeleteOwn, q), stored)
}

// everEnqueued returns how many messages the queue has received, including the settled ones. It omits
// cancelled delays. For a stream, it returns the next offset.
func (q *queueState) everEnqueued() uint64 {
	if q.stream != nil {
		return q.stream.Next
	}
	n := q.delayedTotals().messages
	q.eachLevel(func(l *Level, base uint64) { n += uint64(l.Last) - base })
	return n
}
