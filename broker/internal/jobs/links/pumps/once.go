package pumps

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// These headers are instructions for the broker to which a message is published.
const (
	producerHeader  = "x-producer"
	sequenceHeader  = "x-producer-sequence"
	ackQuorumHeader = "x-ack-quorum"
)

// idsPerProducer is how many message ids share one producer name. It does not exceed a producer's
// window, so the destination never refuses a message as too old, however late the message comes.
const idsPerProducer = queue.ProducerWindow

// once is a set of hooks that make the publishes of one attempt idempotent. It derives each
// publish's producer and sequence number from the message's entry.Identity, so every broker that
// runs the link sends the same values. If two different messages got the same values, one would be
// lost as a duplicate. So a message without a trusted identity gets no producer, and may arrive
// twice. A checksum covers a source that reuses identities without knowing it: see once_checksum.go.
//
// The pump calls consumerArguments before it consumes. For each message it calls take before any
// rewriting, and mark just before the publish. Only one goroutine may call take and mark.
type once struct {
	// Active is set if the link passes messages exactly once.
	Active bool
	// scope holds the link's identity and its destination. A group detects duplicates across all its
	// queues, so a message that goes to another destination needs another producer.
	scope string
	// checksums is nil if the destination takes none, and would store the header.
	checksums *checksummer
	// These fields belong to the last message, and are kept for the next one.
	origin   string
	block    entry.MessageID // the id divided by idsPerProducer
	producer string
}

// stamp is a publish's producer, sequence number and checksum. The zero value means none.
type stamp struct {
	producer string
	sequence int64
	checksum uint32 // 0 for none
}

// NewOnce returns the hooks for an attempt. source and destination are the server properties of the
// two ends. If confirms is true, the link acks a message only after the destination confirmed it.
func NewOnce(a *link.Attempt, source, destination amqp091.Table, confirms bool) *once {
	var to apitypes.LinkEnd
	a.Update(func(l *apitypes.Link) { to = l.Destination })
	o := &once{
		Active: confirms && hasCapability(source, entry.IdentityCapability) && hasCapability(destination, entry.LinkProducerCapability),
		scope:  fmt.Sprintf("%q", []string{a.ID.Vhost, a.ID.Kind, a.ID.Name, a.ID.Upstream, to.Queue, to.Exchange, to.RoutingKey}),
	}
	if o.Active && hasCapability(destination, entry.LinkChecksumCapability) {
		o.checksums = new(checksummer)
	}
	return o
}

// suits reports whether the stamps are right for another broker of the destination. They are not if that
// broker takes checksums and the first one didn't, or the link would go without them after an upgrade.
func (o *once) suits(destination amqp091.Table) bool {
	takesChecksums := hasCapability(destination, entry.LinkChecksumCapability)
	return hasCapability(destination, entry.LinkProducerCapability) && takesChecksums == (o.checksums != nil)
}

func hasCapability(serverProperties amqp091.Table, name string) bool {
	capabilities, _ := serverProperties["capabilities"].(amqp091.Table)
	return capabilities[name] == true
}

// consumerArguments returns the arguments of basic.consume. It does not change the given table.
func (o *once) consumerArguments(given amqp091.Table) amqp091.Table {
	if !o.Active {
		return given
	}
	arguments := amqp091.Table{}
	maps.Copy(arguments, given)
	arguments[entry.IdentityKey] = true
	return arguments
}

// take removes the identity from a delivery's headers, and returns the stamp for its publish. Unless
// the link asked the source for identities, the header comes from a publisher and is ignored.
func (o *once) take(d *amqp091.Delivery) stamp {
	identity, _ := d.Headers[entry.IdentityKey].([]byte)
	delete(d.Headers, entry.IdentityKey)
	origin, id, ok := entry.CutIdentity(identity)
	if !o.Active || !ok {
		return stamp{}
	}
	if block := id / idsPerProducer; block != o.block || string(origin) != o.origin {
		o.origin = string(origin)
		o.block = block
		sum := sha256.Sum256([]byte(o.scope + o.origin))
		o.producer = fmt.Sprintf("%s%x/%x", entry.LinkProducerPrefix, sum[:16], uint64(block))
	}
	s := stamp{producer: o.producer, sequence: int64(id%idsPerProducer) + 1}
	if o.checksums != nil {
		s.checksum = o.checksums.of(d)
	}
	return s
}

// mover marks messages as moved, so that a deduplicating queue takes them although it knows their keys.
// The mark is a part of the producer's name.
type mover struct {
	Applies func() bool // reports whether the destination deduplicates now; nil means never
	// A message without an identity gets the next sequence number of a producer with a random name.
	last stamp
}

// mark returns the stamp for a message, in place of s.
func (m *mover) mark(s stamp) stamp {
	if m.Applies == nil || !m.Applies() {
		return s
	}
	if s.sequence == 0 {
		if m.last.sequence%idsPerProducer == 0 {
			m.last = stamp{producer: entry.LinkProducerPrefix + rand.Text()}
		}
		m.last.sequence++
		s = m.last
	}
	s.producer += entry.MovedProducerSuffix
	return s
}

// dropSourceHeaders deletes the headers that were meant for a message's source. They could make the
// destination drop the message, or refuse it for ever:
//   - The source's group knows the producer's number, so it would take the message for a repeat.
//   - All publishes of a link have one user, so the producers of different users would collide. A
//     message that comes late would also lie below its producer's window.
//   - A numeric ack quorum may exceed the destination's number of copies.
//
// K is string for headers and application properties, and any for annotations.
func dropSourceHeaders[K comparable](headers map[K]any) {
	key := func(name any) K { return name.(K) }
	switch quorum, _ := headers[key(ackQuorumHeader)].(string); quorum {
	case "leader", "majority", "all":
	default:
		delete(headers, key(ackQuorumHeader))
	}
	delete(headers, key(producerHeader))
	delete(headers, key(sequenceHeader))
	delete(headers, key(entry.ChecksumHeader))
}

// mark returns the headers to publish, and may change the given table. Every link must call mark,
// even a link that is not exactly once: see dropSourceHeaders.
func (o *once) mark(headers amqp091.Table, s stamp) amqp091.Table {
	dropSourceHeaders(headers)
	if s.sequence == 0 {
		return headers
	}
	if headers == nil {
		headers = make(amqp091.Table, 3)
	}
	headers[producerHeader], headers[sequenceHeader] = s.producer, s.sequence
	if s.checksum != 0 {
		headers[entry.ChecksumHeader] = int64(s.checksum)
	}
	return headers
}
