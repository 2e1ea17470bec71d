package convert

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// original is a decoded Message.Sections. The bare message is before, Message.Body and after.
type original struct {
	annotations   amqp10.Value
	before, after []byte
}

// original returns false if the message has no sections, or if they belong to another body.
func (m *Message) original() (o original, ok bool) {
	if len(m.Sections) == 0 {
		return o, false
	}
	r := varint.NewReader(m.Sections)
	size := r.Uvarint()
	o.annotations, _, ok = amqp10.Cut(r.Bytes())
	o.before, o.after = r.Bytes(), r.Rest()
	return o, ok && !r.Failed() && size == uint64(len(m.Body))
}

// Publish converts a message that a client of AMQP 1.0 sends, and keeps its sections. The sections must have
// been parsed from that message. The result is valid as that of Decode is.
func (d *Decoder) Publish(sections *amqp10.Message) Message {
	m := d.convert(sections, -1, false)
	m.Sections = d.keep(sections, m.Body)
	return m
}

// DecodeWhole is like Decode, and keeps the sections.
func (d *Decoder) DecodeWhole(encoded []byte, offset int64) Message {
	var sections amqp10.Message
	if !sections.Parse(encoded) || !sections.Ordered {
		return d.Decode(encoded, offset)
	}
	m := d.convert(&sections, offset, true)
	m.Sections = d.keep(&sections, m.Body)
	return m
}

// keep encodes Message.Sections. REQUIRES: the body is nil, or lies within the bare message.
func (d *Decoder) keep(sections *amqp10.Message, body []byte) []byte {
	b := binary.AppendUvarint(d.sections[:0], uint64(len(body)))
	if b = varint.AppendBytes(b, sections.EncodedAnnotations); sections.EncodedAnnotations == nil {
		b = amqp10.AppendNull(append(b[:len(b)-1], 1))
	}
	bare, end := sections.Bare, len(sections.Bare)
	if sections.IsData {
		end -= len(sections.AfterData)
	}
	d.sections = append(varint.AppendBytes(b, bare[:end-len(body)]), bare[end:]...)
	return d.sections
}
