package streamclients

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// The first byte of a sub-batch.
const plainBatch, gzippedBatch uint8 = 0x80, 0x90

// encodeEntry encodes one body as a message, and several as a sub-batch. The compressor may be nil.
func encodeEntry(compressor *gzip.Writer, bodies ...[]byte) proto.Raw {
	var messages []byte
	for _, body := range bodies {
		messages = proto.Append(messages, streamtest.Message(string(body)))
	}
	if len(bodies) == 1 {
		return messages
	}
	if compressor == nil {
		return proto.Append(nil, plainBatch, uint16(len(bodies)), len(messages), messages)
	}
	var packed bytes.Buffer // Writes to it can't fail.
	compressor.Reset(&packed)
	_, _ = compressor.Write(messages)
	_ = compressor.Close()
	return proto.Append(nil, gzippedBatch, uint16(len(bodies)), len(messages), packed.Bytes())
}

// delivery is a frame Deliver.
type delivery struct {
	subscription uint8
	chunk        chunks.Chunk
	bodies       [][]byte // one for each offset of the chunk
}

// scanDelivery checks a frame Deliver as far as it can be checked alone.
func (c *conn) scanDelivery(f proto.Frame) (d delivery, err error) {
	var rest proto.Raw
	var committed uint64
	if f.Version == 1 {
		err = c.scan(f.Fields, &d.subscription, &rest)
	} else {
		err = c.scan(f.Fields, &d.subscription, &committed, &rest)
	}
	d.chunk = chunks.Chunk(rest)
	const sumAt, sizeAt = 32, 36
	switch {
	case err != nil:
		return d, err
	case len(rest) < chunks.HeaderSize || int(binary.BigEndian.Uint32(rest[sizeAt:])) != len(rest)-chunks.HeaderSize:
		return d, c.violation("got a chunk of %d bytes with the header %.48x", len(rest), rest)
	case binary.BigEndian.Uint32(rest[sumAt:]) != crc32.ChecksumIEEE(rest[chunks.HeaderSize:]):
		return d, c.violation("the chunk at offset %d has a wrong checksum", d.chunk.First())
	case f.Version > 1 && committed < d.chunk.First():
		return d, c.violation("got the chunk at offset %d, but the committed chunk is %d", d.chunk.First(), committed)
	}
	for _, message := range d.chunk.Messages(0) {
		d.bodies = append(d.bodies, bodyOf(message))
	}
	if len(d.bodies) != int(d.chunk.Records()) {
		return d, c.violation("the chunk at offset %d has %d messages, and counts %d", d.chunk.First(), len(d.bodies), d.chunk.Records())
	}
	return d, nil
}

// bodyOf returns the body of a message of AMQP 1.0, or nil if the message is malformed.
func bodyOf(message []byte) (body []byte) {
	for len(message) > 0 {
		section, value, rest, ok := amqp10.CutSection(message)
		if !ok {
			return nil
		}
		if section == amqp10.SectionData || section == amqp10.SectionValue {
			body = append(body, value.Bytes...)
		}
		message = rest
	}
	return body
}
