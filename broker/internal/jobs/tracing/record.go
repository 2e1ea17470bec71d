package tracing

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A record is the body of one message in a trace's stream. Numbers are uvarints, and texts begin with their length.
//
//	fingerprint    8 bytes; 0 in a mark
//	numbers        time in Unix nanoseconds, the message's size, its id in its queue, and the number of
//	               target queues that didn't fit into the list of queues below
//	flags          redelivered
//	texts          the fields that textsOf lists
//	three lists    exchanges, queues and exclusive queues: a count, and texts
//	headers        one text, which holds a text for each name and each value
//	body           one text
//	further texts  correlation id, traceparent and client id; absent in the records of release 0.5.0
//
// A later release may append fields.

// Marks are records that describe no message. They tell a search that steps may be missing. The kind leadLost also
// serves to report an unreachable broker: see recorder.markAbsent.
const (
	gapReport     traces.Kind = "gap"   // its header emit.GapHeader counts the steps that the broker has dropped
	brokerStarted traces.Kind = "start" // the broker's former process may have lost steps
	leadLost      traces.Kind = "lead"  // the broker has stopped leading a group, whose last steps may be missing
)

// maxHeaders bounds the recorded headers of a step, in bytes.
const maxHeaders = 4096

var errMalformed = errors.New("malformed step in a trace")

// record is a step as it is read from the stream.
type record struct {
	traces.Step
	headers  []byte
	position uint64
	bytes    int // the size of the encoded fields before the body
}

// textsOf lists a step's text fields in their stored order.
func textsOf(s *traces.Step) [13]*string {
	return [...]*string{
		(*string)(&s.Kind), (*string)(&s.Reason), &s.Detail, &s.Broker, &s.MessageID, &s.Exchange, &s.RoutingKey, &s.Queue,
		&s.User, &s.Connection, &s.Protocol, &s.Consumer, &s.FirstKey,
	}
}

func appendRecord(dst []byte, s *traces.Step) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, s.Fingerprint)
	for _, n := range [...]uint64{uint64(s.Time.UnixNano()), uint64(s.Size), s.Number, uint64(s.MoreQueues)} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = varint.AppendFlags(dst, s.Redelivered)
	for _, text := range textsOf(s) {
		dst = varint.AppendBytes(dst, *text)
	}
	for _, names := range [...][]string{s.Exchanges, s.Queues, s.Exclusive} {
		dst = binary.AppendUvarint(dst, uint64(len(names)))
		for _, name := range names {
			dst = varint.AppendBytes(dst, name)
		}
	}
	headers, _ := amqp.RawProperties(s.Properties).Headers()
	var scratch [256]byte
	dst = varint.AppendBytes(dst, appendHeaders(scratch[:0], headers))
	return varint.AppendTexts(varint.AppendBytes(dst, s.Body), s.CorrelationID, s.Parent, s.Client)
}

// appendHeaders appends the headers as text, up to maxHeaders. A placeholder stands for the remaining headers.
func appendHeaders(dst []byte, headers amqp.RawTable) []byte {
	for name, field, rest, ok := headers.Cut(); ok; name, field, rest, ok = rest.Cut() {
		if len(dst) >= maxHeaders {
			return varint.AppendTexts(dst, "…", "(further headers were not recorded)")
		}
		alone := headers[:len(headers)-len(rest)] // the bytes that Cut has just taken
		dst = varint.AppendBytes(varint.AppendBytes(dst, name), headerText(field, alone))
		headers = rest
	}
	return dst
}

// headerText returns a header's value as text: binary data in hexadecimal, and a table or a list as JSON. The
// parameter "alone" is an encoded table that holds only this header.
func headerText(field amqp.RawField, alone amqp.RawTable) []byte {
	if len(field.Bytes) > maxText {
		return fmt.Appendf(nil, "(%d bytes, not recorded)", len(field.Bytes))
	}
	if text, ok := field.Text(); ok {
		if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
			return hex.AppendEncode(nil, text)
		}
		return text
	}
	if text, ok := field.AsText(); ok { // another simple value, such as a number
		return text
	}
	table, _ := alone.Parse()
	for _, value := range table {
		if text, err := json.Marshal(value); err == nil {
			return text
		}
	}
	return []byte("(not recorded)")
}

// fingerprintOf reads only the fingerprint of a record.
func fingerprintOf(encoded []byte) uint64 {
	in := varint.NewReader(encoded)
	return in.Uint64()
}

// parse reads a record. The headers and the body stay parts of encoded.
func (r *record) parse(position uint64, encoded []byte) error {
	in := varint.NewReader(encoded)
	*r = record{position: position}
	r.Fingerprint = in.Uint64()
	r.Time = time.Unix(0, int64(in.Uvarint())).UTC()
	r.Size = int(in.AtMost(math.MaxInt32))
	r.Number = in.Uvarint()
	r.MoreQueues = int(in.AtMost(math.MaxInt32))
	in.Flags(&r.Redelivered)
	for _, text := range textsOf(&r.Step) {
		*text = in.Text()
	}
	for _, names := range [...]*[]string{&r.Exchanges, &r.Queues, &r.Exclusive} {
		for range in.Count(1) { // Each name takes at least 1 byte.
			*names = append(*names, in.Text())
		}
	}
	r.headers = in.Bytes()
	r.bytes = in.Offset()
	r.Body = in.Bytes()
	if in.Len() > 0 { // A record of release 0.5.0 ends with the body.
		r.CorrelationID, r.Parent, r.Client = in.Text(), in.Text(), in.Text()
	}
	// A move is stored with the kind Discarded and the reason Moved.
	if r.Reason == traces.Moved {
		r.Kind = traces.WasMoved
	}
	return in.Err(errMalformed)
}

func (r *record) isMark() bool {
	return r.Kind == gapReport || r.Kind == brokerStarted || r.Kind == leadLost
}

// allHeaders yields the names and values of the headers.
func (r *record) allHeaders() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for in := varint.NewReader(r.headers); in.Len() > 0; {
			name, value := in.Bytes(), in.Bytes()
			if in.Failed() || !yield(name, value) {
				return
			}
		}
	}
}
