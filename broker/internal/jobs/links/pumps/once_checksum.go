package pumps

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The destination tells a repeat from another message with the same identity by a checksum: see checked.go in
// package queue. So each delivery of a message must give the same checksum, at every broker and in every
// release. Otherwise the message would arrive twice.

// checksummer computes the checksums of deliveries. One goroutine at a time may use it.
type checksummer struct{ buffer [1024]byte }

// of returns a checksum of a message's route, properties and body, which is never 0.
// REQUIRES: the link has removed the identity, and has not changed the message otherwise.
func (c *checksummer) of(d *amqp091.Delivery) uint32 {
	b := c.buffer[:0]
	for _, text := range [...]string{
		d.Exchange, d.RoutingKey, d.ContentType, d.ContentEncoding, d.CorrelationId,
		d.ReplyTo, d.Expiration, d.MessageId, d.Type, d.UserId, d.AppId,
	} {
		b = varint.AppendBytes(b, text)
	}
	b = append(b, d.DeliveryMode, d.Priority)
	b = binary.AppendVarint(b, d.Timestamp.Unix())
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(d.Body, castagnoli))
	sum := topology.StableHash(b)
	for name, value := range d.Headers {
		switch name {
		case "x-delivery-count", "x-acquired-count": // These change with each delivery.
		case wrappedHeader: // Each process has another name for it.
			sum += hashField(c.buffer[:0], "", value)
		default:
			sum += hashField(c.buffer[:0], name, value)
		}
	}
	return max(uint32(sum), 1)
}

// hashField hashes one field of a table. The hashes of a table's fields are added, because a map has no order.
// The function may write to the capacity of scratch.
func hashField(scratch []byte, name string, value any) uint64 {
	return topology.StableHash(appendValue(varint.AppendBytes(scratch, name), value))
}

func appendValue(b []byte, value any) []byte {
	switch v := value.(type) {
	case string:
		return varint.AppendBytes(append(b, 'S'), v)
	case []byte:
		return varint.AppendBytes(append(b, 'x'), v)
	case time.Time: // Its text would depend on the broker's time zone.
		return binary.AppendVarint(append(b, 'T'), v.Unix())
	case []any:
		b = binary.AppendUvarint(append(b, 'A'), uint64(len(v)))
		for _, item := range v {
			b = appendValue(b, item)
		}
		return b
	case amqp091.Table:
		var sum uint64
		for name, item := range v {
			sum += hashField(b[len(b):], name, item)
		}
		return binary.LittleEndian.AppendUint64(append(b, 'F'), sum)
	}
	return fmt.Appendf(b, "(%v)", value) // a number, a boolean or nil
}
