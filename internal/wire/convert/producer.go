package convert

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// An idempotent producer of AMQP 1.0 sends its name and sequence number as annotations or as application properties.
// A delivery has neither, because a receiver that passed them on would be taken for a producer that retries.
const (
	headerProducer = "x-producer"
	headerSequence = "x-producer-sequence"
)

// namesProducer reports whether a key is one of an idempotent producer's two.
func namesProducer(key []byte) bool {
	return string(key) == headerProducer || string(key) == headerSequence
}

// appendWithoutProducer appends the beginning of a bare message, without a producer's application properties.
func appendWithoutProducer(dst, bare []byte) []byte {
	if !bytes.Contains(bare, []byte(headerSequence)) {
		return append(dst, bare...)
	}
	section, v, rest, ok := amqp10.CutSection(bare)
	if ok && section == amqp10.SectionProperties {
		dst = append(dst, bare[:len(bare)-len(rest)]...)
		bare = rest
		section, v, rest, ok = amqp10.CutSection(bare)
	}
	if !ok || section != amqp10.SectionApplicationProperties {
		return append(dst, bare...)
	}
	dst, start := amqp10.BeginCompound(amqp10.AppendDescriptor(dst, section))
	keys := 0
	for r := v.Elements(); r.More(); {
		name, key := r.NextEncoded()
		_, value := r.NextEncoded()
		if !namesProducer(name.Bytes) {
			dst = append(append(dst, key...), value...)
			keys++
		}
	}
	return append(amqp10.EndMap(dst, start, keys), rest...)
}
