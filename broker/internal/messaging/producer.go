package messaging

import (
	"bytes"
	"crypto/sha256"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// appendProducer appends an op with the producer's name and sequence number for the next publish to
// target t. It appends nothing unless the producer is idempotent.
//
// The rest concerns relocations below topology.HoldEpochLevel. After later ones, the group itself tells
// which queues have a publish: see producer_epochs.go in package queue.
//
// A group keeps one record per producer name, shared by all the group's queues. Suppose that one group
// stored a publish and another did not. If the second group's queue is then relocated to the first
// group (an "arrival"), the retry must not count as a duplicate there. So a publish to several queues
// uses a new producer name after each arrival of one of those queues. As a result, the queues that
// already have the message may get it twice. A separate name for each set of queues would also work,
// but a topic exchange could then need a new producer for each message.
//
// Before the first arrival, a client keeps its plain producer name, so that its retry is recognized
// after an upgrade or a new binding. A link never uses its plain name for a publish to several queues.
// A link's retry may come days later, when the other queues have been unbound. That retry goes to a
// single queue, so it has the plain name, and it must not count as a duplicate.
//
// The same holds for an MQTT client. But its publishes are tracked, so each queue recognizes a retry
// under any name.
func (c *Connection) appendProducer(ops []byte, o *queueargs.PublishOptions, r *route, t *target) []byte {
	if o.Sequence == 0 {
		return ops
	}
	user := c.user
	if c.service.metadata.FormatLevel() < 1 {
		user = "" // At format level 0, a producer's identity does not include the user.
	}
	if isLinkProducer(o.Producer) && bytes.HasSuffix(o.Producer, []byte(entry.MovedProducerSuffix)) && c.localLink {
		user = queue.MoveUser
	}
	if c.isTracked(o) {
		ops = queue.AppendTracked(ops, topology.StableHash(o.Producer), c.settled)
	}
	if r.movable > 1 && (t.arrival != 0 || c.isTracked(o) || isLinkProducer(o.Producer)) {
		var name [queueargs.MaxProducer]byte
		return queue.AppendProducerSequence(ops, c.vhost, user, appendArrivalName(name[:0], o.Producer, t.arrival), o.Sequence)
	}
	return o.AppendProducerSequence(ops, c.vhost, user)
}

// isTracked reports whether the queues record a publish themselves: see queue.AppendTracked.
func (c *Connection) isTracked(o *queueargs.PublishOptions) bool {
	return o.Sequence > 0 && c.clientID != ""
}

// refuseLate refuses a publish of a closing connection, which can't wait for a relocation. The queue's next
// group may have taken the queue's records already, and would then not recognize the retry. A sealed queue
// refuses such a publish too, but a weak ack quorum would have confirmed it by then.
func (ch *Channel) refuseLate(tag uint64) {
	o := &ch.conn.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.failed = true
	if tag != 0 {
		ch.confirms.failed.Store(true)
		o.putConfirms(ch, tag, tag, true)
	}
}

// cameLate reports whether a sealed queue has refused a publish: see queue.AppendSeal.
func cameLate(r queue.OpResult) bool { return r.Code == queue.Relocating }

// SetSettled says that an MQTT client will never repeat a publish with a sequence number up to the given one,
// unless that publish is stored. This keeps the queues' records small.
func (c *Connection) SetSettled(sequence uint64) { c.settled = sequence }

// appendArrivalName appends a producer's name with an arrival (see topology.Queue.Arrival) as its
// suffix. A zero byte before the suffix keeps the result distinct from the names that clients choose.
// A name that is too long to take the suffix is replaced by its hash.
func appendArrivalName(dst, producer []byte, arrival uint64) []byte {
	const maxSuffix = 1 + 16
	if len(producer) > queueargs.MaxProducer-maxSuffix {
		sum := sha256.Sum256(producer)
		producer = sum[:]
	}
	return strconv.AppendUint(append(append(dst, producer...), 0), arrival, 16)
}

func isLinkProducer(name []byte) bool { return bytes.HasPrefix(name, []byte(entry.LinkProducerPrefix)) }

// withoutLinkProducer returns a publish's properties without the producer headers, if a link or
// the MQTT server set those headers. A consumer that publishes such a message again with all its headers would otherwise
// lose the message as a duplicate, although that consumer never chose to use producers. The result
// is valid until the next call. REQUIRES: the publish has a producer.
func (c *Connection) withoutLinkProducer(properties amqp.RawProperties, producer []byte) amqp.RawProperties {
	if !isLinkProducer(producer) && c.clientID == "" {
		return properties
	}
	c.linkProperties = queueargs.AppendWithoutProducer(c.linkProperties[:0], properties)
	return c.linkProperties
}
