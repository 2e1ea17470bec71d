package backupfile

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A backup holds each stream queue as a series of parts (chunks.Part), one in each section. A part has consecutive
// chunks of messages, or the stream's stored offsets and producers. A gap is a part that stands for messages which
// no running replica had.

// While a backup is made, brokers send both parts and the encoded messages of other queues as plain bytes, which end
// up in Writer.Messages. streamMark precedes a part, to tell the two apart, and is not written to the file. Encoded
// messages never begin with these bytes, which would mean a message without copies and without content.
const streamMark = "\x00\x00"

// AppendStreamPart appends a part of a stream, for Writer.Messages. REQUIRES: dst is empty.
func AppendStreamPart(dst []byte, p *chunks.Part) []byte {
	return p.Append(append(dst, streamMark...))
}

// IsStreamPart reports whether AppendStreamPart has written the bytes.
func IsStreamPart(encoded []byte) bool { return bytes.HasPrefix(encoded, []byte(streamMark)) }

// GapPart returns the part that AppendStreamPart has written, if it is a gap. Otherwise it returns nil.
func GapPart(encoded []byte) *chunks.Part {
	// A gap holds no messages, so it is small. Don't parse a larger part, because that would verify all its chunks.
	const maxGapBytes = 2 * chunks.HeaderSize
	if !IsStreamPart(encoded) || len(encoded) > maxGapBytes {
		return nil
	}
	if p, err := chunks.ParsePart(encoded[len(streamMark):]); err == nil && p.IsGap() {
		return p
	}
	return nil
}

// GapOf describes a stream's part that is a gap.
func GapOf(q *topology.Queue, p *chunks.Part) apitypes.StreamGap {
	return apitypes.StreamGap{Vhost: q.Vhost, Queue: q.Name, First: p.First, Last: p.Next - 1}
}

// NextStreamPart returns the next part of a stream, which is valid until the next call, or nil after the last one.
// The parts precede the messages, so read all parts before the first call of Next. The errors are the same as for
// NewReader.
func (r *Reader) NextStreamPart() (*chunks.Part, error) {
	if !r.atStream {
		return nil, nil
	}
	if r.stream == nil { // No part is waiting, so read the next section.
		k, payload, err := r.next()
		r.err = err
		if err != nil {
			return nil, err
		}
		r.keepSection(k, payload)
		if !r.atStream {
			return nil, nil
		}
	}
	p, err := chunks.ParsePart(r.stream)
	r.stream = nil
	if err != nil {
		r.err = r.sections.damaged(r.sections.at, "preceded by "+err.Error())
		return nil, r.err
	}
	return p, nil
}

// keepSection processes the section that follows the topology or a stream's part. It keeps a further part for
// NextStreamPart. Any other section ends the streams, and is kept for Next.
func (r *Reader) keepSection(k kind, payload []byte) {
	r.atStream = k == kindStream
	if r.atStream {
		r.stream = payload
	} else {
		r.take(k, payload)
	}
}
