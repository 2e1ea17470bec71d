package amqpserver

import (
	"bytes"
	"crypto/sha256"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// appendProducer appends the producer and sequence of the next publish to t, if the producer is
// idempotent.
//
// A group keeps one record of a producer for all its queues. Suppose that one group stored a publish
// and another did not. If the second group's queue is then relocated to the first group, the retry
// must not count as a duplicate there. So a publish to several queues uses a new name after each
// arrival of one of them, and the queues that have the message may get it twice. A name for each set
// of queues would also work, but a topic exchange could then need a producer for each message.
//
// Until a queue arrives, a client keeps its plain name, so that its retry is recognized after an
// upgrade or a new binding. A link does not: its retry may come days later, when the other queues are
// unbound and the publish has the plain name again.
func (c *connection) appendProducer(ops []byte, o *queueargs.PublishOptions, r *route, t *target) []byte {
	if o.Sequence == 0 {
		return ops
	}
	user := c.user
	if c.server.metadata.FormatLevel() < 1 {
		user = "" // At format level 0, a producer's identity does not include the user.
	}
	if r.movable > 1 && (t.arrival != 0 || isLinkProducer(o.Producer)) {
		var name [queueargs.MaxProducer]byte
		return queue.AppendProducerSequence(ops, c.vhost, user, appendArrivalName(name[:0], o.Producer, t.arrival), o.Sequence)
	}
	return o.AppendProducerSequence(ops, c.vhost, user)
}

// appendArrivalName appends a producer's name with an arrival as its suffix. The zero byte keeps the
// result apart from the names that clients choose. A name that leaves no room is replaced by its hash.
func appendArrivalName(dst, producer []byte, arrival uint64) []byte {
	const maxSuffix = 1 + 16
	if len(producer) > queueargs.MaxProducer-maxSuffix {
		sum := sha256.Sum256(producer)
		producer = sum[:]
	}
	return strconv.AppendUint(append(append(dst, producer...), 0), arrival, 16)
}

func isLinkProducer(name []byte) bool { return bytes.HasPrefix(name, []byte(entry.LinkProducerPrefix)) }

// withoutLinkProducer returns a publish's properties without the producer headers, if a link set
// those headers. A consumer that publishes such a message again with all its headers would otherwise
// lose the message as a duplicate, although that consumer never chose to use producers. The result
// is valid until the next call. REQUIRES: the publish has a producer.
func (c *connection) withoutLinkProducer(properties amqp.RawProperties, producer []byte) amqp.RawProperties {
	if !isLinkProducer(producer) {
		return properties
	}
	c.linkProperties = queueargs.AppendWithoutProducer(c.linkProperties[:0], properties)
	return c.linkProperties
}
