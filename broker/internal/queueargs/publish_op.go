package queueargs

import (
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// AppendPublish appends the op that enqueues a message in queues of one group. The argument "body"
// is the size of the message's body. The caller must append the body next. The properties may
// include BCC keys (entry.WithBCC).
func AppendPublish(ops []byte, queues []entry.QueueID, exchange, key, properties []byte, body int) []byte {
	size := entry.ContentSize(len(exchange), len(key), len(properties), body)
	visible, _ := entry.CutBCC(properties)
	return entry.AppendContentHead(appendEnqueue(ops, queues, visible, size), exchange, key, properties)
}

// appendEnqueue appends an enqueue op with the priority and expiration from the message's
// properties. The caller appends the content, which is size bytes long.
func appendEnqueue(ops []byte, queues []entry.QueueID, properties amqp.RawProperties, size int) []byte {
	if priority := properties.Priority(); priority > 0 {
		ops = queue.AppendPriority(ops, priority)
	}
	if properties.Flags()&amqp.FlagExpiration != 0 {
		if text, ok := properties.Expiration(); ok {
			// The error can be ignored: amqpserver has already refused publishes with an invalid expiration.
			if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
				return queue.AppendEnqueueExpiring(ops, time.Duration(n)*time.Millisecond, queues, size)
			}
		}
	}
	return queue.AppendEnqueue(ops, queues, size)
}
