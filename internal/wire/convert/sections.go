package convert

import (
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// original is a decoded Message.Sections. The bare message is before, and Message.Body with its gaps.
type original struct {
	annotations amqp10.Value
	before      []byte
	gaps        Gaps
}

// Gaps holds the bytes of a bare message that lie within its body, or follow it.
type Gaps struct {
	encoded []byte
	passed  uint64 // the body's bytes since the last gap
}

// Clone returns gaps that don't alias their message.
func (g Gaps) Clone() Gaps { return Gaps{slices.Clone(g.encoded), g.passed} }

// AppendBody appends the next piece of the body with its gaps.
func (g *Gaps) AppendBody(dst, piece []byte) []byte {
	for len(g.encoded) > 0 {
		r := varint.NewReader(g.encoded)
		n, gap := r.Uvarint()-g.passed, r.Bytes()
		if r.Failed() || n > uint64(len(piece)) {
			break
		}
		dst, piece = append(append(dst, piece[:n]...), gap...), piece[n:]
		*g = Gaps{encoded: r.Rest()}
	}
	g.passed += uint64(len(piece))
	return append(dst, piece...)
}

// cutData splits off the section that b begins with. The content is empty unless that is a data section.
// REQUIRES: b is well-formed.
func cutData(b []byte) (head, content, rest []byte) {
	section, v, rest, _ := amqp10.CutSection(b)
	if section == amqp10.SectionData {
		content = v.Bytes
	}
	return b[:len(b)-len(rest)-len(content)], content, rest
}

// joinData returns the contents of all data sections. It allocates only if there are several.
func joinData(sections *amqp10.Message) []byte {
	body := slices.Clip(sections.Data)
	for rest := sections.AfterData; len(rest) > 0; {
		var content []byte
		if _, content, rest = cutData(rest); len(content) > 0 {
			body = append(slices.Grow(body, len(content)+len(rest)), content...)
		}
	}
	return body
}

// original returns false if the message has no sections, or if they belong to another body.
func (m *Message) original() (o original, ok bool) {
	if len(m.Sections) == 0 {
		return o, false
	}
	r := varint.NewReader(m.Sections)
	size := r.Uvarint()
	o.annotations, _, ok = amqp10.Cut(r.Bytes())
	o.before, o.gaps.encoded = r.Bytes(), r.Rest()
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

// keep encodes Message.Sections. REQUIRES: convert has made the body from these sections.
func (d *Decoder) keep(sections *amqp10.Message, body []byte) []byte {
	b := binary.AppendUvarint(d.sections[:0], uint64(len(body)))
	b = varint.AppendBytes(b, sections.EncodedAnnotations)
	if sections.EncodedAnnotations == nil {
		b = amqp10.AppendNull(append(b[:len(b)-1], 1))
	}
	content, rest := body, []byte(nil)
	if sections.IsData {
		content, rest = sections.Data, sections.AfterData
	}
	b = varint.AppendBytes(b, sections.Bare[:len(sections.Bare)-len(content)-len(rest)])
	for len(rest) > 0 {
		var head []byte
		b = binary.AppendUvarint(b, uint64(len(content)))
		head, content, rest = cutData(rest)
		b = varint.AppendBytes(b, head)
	}
	d.sections = b
	return b
}
