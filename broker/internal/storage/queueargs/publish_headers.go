package queueargs

import (
	"bytes"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// An idempotent producer sends two headers: its name, and a sequence number that is unique among
// the producer's publishes. Package queue documents how duplicates are found.
const (
	producerKey = "x-producer"
	sequenceKey = "x-producer-sequence"
)

// MaxProducer is the maximum length of a producer's name in bytes.
const MaxProducer = 255

// PublishOptions holds the options that a publish sets through its headers.
type PublishOptions struct {
	// MinQuorum is the weakest quorum at which the publish may be confirmed. With QuorumLeader, the
	// queue's quorum applies.
	MinQuorum replicate.Quorum
	// Producer and Sequence identify the publish of an idempotent producer. Sequence is 0
	// for other publishes. Producer aliases the headers that were parsed.
	Producer []byte
	Sequence uint64
	// Checksum is 0 unless the producer is a link that sends entry.ChecksumHeader.
	Checksum uint32
	// Rewrites is set if the broker must rewrite the headers, because the publish has a CC, BCC or
	// x-death header. See MoreKeys and MarkDeaths.
	Rewrites bool
	// MayDelay is set if the publish has a header that ParseDelay reads. The caller then sets Delay.
	MayDelay bool
	Delay    queue.Delay
	// HasLimitHeader is set if the publish has entry.WithinLimitsHeader, which the broker must remove.
	HasLimitHeader bool
	LimitRule      queue.LimitRule
	// IsReload is set if the publish has entry.ReloadHeader, which the broker must apply and remove.
	IsReload bool
	// Restored is set for a message that was in the queue's counterpart at another broker.
	Restored *Restored
}

// ParseHeaders overwrites o with the options of a publish, in one pass over its headers. An invalid header gives
// an error with the code 406. ParseHeaders allocates only for an error.
func (k AckQuorums) ParseHeaders(properties amqp.RawProperties, o *PublishOptions) (err error) {
	*o = PublishOptions{MinQuorum: replicate.QuorumLeader}
	if properties.Flags()&amqp.FlagHeaders == 0 {
		return nil
	}
	rest, _ := properties.Headers()
	var producer, sequence, checksum, quorum amqp.RawField // Type is 0 until the header is found.
	for len(rest) > 0 {
		name, field, after, ok := rest.Cut()
		if !ok {
			break
		}
		rest = after
		switch string(name) {
		case AckQuorumKey:
			quorum = firstField(quorum, field)
		case producerKey:
			producer = firstField(producer, field)
		case sequenceKey:
			sequence = firstField(sequence, field)
		case entry.ChecksumHeader:
			checksum = firstField(checksum, field)
		case CC, BCC, "x-death":
			o.Rewrites = true
		case delayKey, deliveryTimeKey:
			o.MayDelay = true
		case entry.ReloadHeader:
			o.IsReload = true
		case entry.WithinLimitsHeader:
			if err := k.parseLimitHeader(field, o); err != nil {
				return err
			}
		}
	}
	if quorum.Type != 0 {
		asked, err := k.parseHeader(quorum)
		if err != nil {
			return err
		}
		o.MinQuorum = k.Stronger(o.MinQuorum, asked)
	}
	if producer.Type == 0 && sequence.Type == 0 {
		return nil
	}
	o.Producer, o.Sequence, err = parseProducer(producer, sequence)
	if checksum.Type != 0 && IsLinkProducer(o.Producer) {
		o.Checksum, err = parseChecksum(checksum, o.Sequence)
	}
	return err
}

// parseLimitHeader reads entry.WithinLimitsHeader. The publish needs a majority, because only its commit shows
// whether the queues have room.
func (k AckQuorums) parseLimitHeader(field amqp.RawField, o *PublishOptions) error {
	if field.Type != 't' { // 't' is AMQP's type of a boolean.
		return amqp.PreconditionFailed("invalid %s header: it must be a boolean", entry.WithinLimitsHeader)
	}
	o.HasLimitHeader = true
	if field.Bytes[0] != 0 {
		o.LimitRule, o.MinQuorum = queue.RefuseIfFull, k.Stronger(o.MinQuorum, replicate.QuorumMajority)
	}
	return nil
}

// firstField returns its first argument if that field is set, and otherwise its second. So if a
// header is repeated, the first occurrence wins.
func firstField(found, next amqp.RawField) amqp.RawField {
	if found.Type != 0 {
		return found
	}
	return next
}

// parseProducer reads the two headers of an idempotent producer. Both are required.
func parseProducer(producer, sequence amqp.RawField) ([]byte, uint64, error) {
	switch {
	case producer.Type == 0:
		return nil, 0, amqp.PreconditionFailed("%s header without %s", sequenceKey, producerKey)
	case sequence.Type == 0:
		return nil, 0, amqp.PreconditionFailed("%s header without %s", producerKey, sequenceKey)
	}
	name, ok := producer.Text()
	if !ok || len(name) == 0 || len(name) > MaxProducer {
		return nil, 0, amqp.PreconditionFailed("invalid %s header: it must be a string of 1 to %d bytes", producerKey, MaxProducer)
	}
	n, ok := sequence.Integer()
	if !ok || n < 1 {
		return nil, 0, amqp.PreconditionFailed("invalid %s header: it must be a positive integer", sequenceKey)
	}
	return name, uint64(n), nil
}

// IsLinkProducer reports whether a producer's name is one of a link.
func IsLinkProducer(name []byte) bool { return bytes.HasPrefix(name, []byte(entry.LinkProducerPrefix)) }

// parseChecksum accepts only what queue.AppendChecked can encode.
func parseChecksum(checksum amqp.RawField, sequence uint64) (uint32, error) {
	n, ok := checksum.Integer()
	if !ok || n < 1 || n > math.MaxUint32 || sequence > queue.ProducerWindow {
		return 0, amqp.PreconditionFailed("invalid %s header: it must be a positive integer of 32 bits, and %s must be at most %d",
			entry.ChecksumHeader, sequenceKey, queue.ProducerWindow)
	}
	return uint32(n), nil
}

// AppendWithoutProducer appends the properties without the headers of an idempotent producer.
func AppendWithoutProducer(dst []byte, properties amqp.RawProperties) []byte {
	return properties.AppendWithout(dst, producerKey, sequenceKey, entry.ChecksumHeader)
}

// WithoutProducer returns a stored message's properties without the headers of an idempotent producer. Only releases
// before 0.8.0 have stored those, so WithoutProducer allocates only for their messages.
func WithoutProducer(properties amqp.RawProperties) amqp.RawProperties {
	if !bytes.Contains(properties, []byte(sequenceKey)) {
		return properties
	}
	return AppendWithoutProducer(nil, properties)
}

// AppendProducerSequence appends the op that makes the following enqueue op idempotent. It appends
// nothing for a publish without a producer.
func (o *PublishOptions) AppendProducerSequence(ops []byte, vhost, user string) []byte {
	if o.Sequence == 0 {
		return ops
	}
	return queue.AppendProducerSequence(ops, vhost, user, o.Producer, o.Sequence)
}
