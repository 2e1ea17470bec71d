package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// AppendDeleteOwn appends the removal of a queue that the caller has created, and to which it has sent the
// given number of messages. If the queue has received more, it stays, and the result is NotEmpty. So a late
// removal takes no messages of other publishers. Brokers understand the op from format level 5 on.
func AppendDeleteOwn(dst []byte, q entry.QueueID, sent uint64) []byte {
	return binary.AppendUvarint(appendOp(dst, DeleteOwn, q), sent)
}

// everEnqueued returns how many messages the queue has received, including the settled ones. It omits
// cancelled delays, and the messages that a stream no longer retains.
func (q *queueState) everEnqueued() uint64 {
	if q.stream != nil {
		return q.retained()
	}
	n := q.delayedTotals().messages
	q.eachLevel(func(l *Level, base uint64) { n += uint64(l.Last) - base })
	return n
}
