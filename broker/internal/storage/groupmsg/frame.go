package groupmsg

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// protocolVersion is the version of the encoding. Brokers with different versions can't communicate
// at all. So do not raise it for a new kind; add a format level instead (topology.FormatLevel).
const protocolVersion = 5

// frame holds the fields of the encoding. The package comment draws the bytes.
type frame struct {
	kind       kind
	group      entry.GroupID
	term, call uint64

	// These fields mean the same in every kind that uses them.
	session     entry.SessionID
	quorum      int64
	channel     queue.ChannelID
	queue       entry.QueueID
	consumer    queue.Consumer
	ranges      []entry.Range
	settlements []Settlement
	results     []Result
	deliveries  []queue.Delivery
	bodies      [][]byte

	// The meaning of these fields depends on the kind.
	seq, n, m, code uint64
	text            string
	data            []byte
	numbers         []uint64
}

// append appends the encoding.
func (f *frame) append(dst []byte) []byte { return f.appendLists(append(f.appendHead(dst), f.data...)) }

// appendHead appends all that precedes the bytes of f.data. The consumer's priority may be negative, so it is converted
// to uint32 first, which keeps it within five bytes.
func (f *frame) appendHead(dst []byte) []byte {
	dst = append(dst, protocolVersion, byte(f.kind))
	c := &f.consumer
	for _, n := range [...]uint64{
		uint64(f.group), f.term, f.call, uint64(f.session), f.seq, uint64(f.quorum), uint64(f.channel), uint64(f.queue),
		uint64(c.ID), uint64(c.Channel), uint64(c.Queue), flagBits(c.NoAck, c.Exclusive, c.OfLink, c.IsVisitor, c.IsOnlooker),
		uint64(c.Prefetch), uint64(c.MaxUnwritten), uint64(uint32(c.Priority)), c.Precedence, f.n, f.m, f.code,
	} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = varint.AppendBytes(dst, f.text)
	return binary.AppendUvarint(dst, uint64(len(f.data)))
}

// appendLists appends the end of the encoding.
func (f *frame) appendLists(dst []byte) []byte {
	dst = appendRanges(dst, f.ranges)
	dst = binary.AppendUvarint(dst, uint64(len(f.numbers)))
	for _, n := range f.numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.settlements)))
	for i := range f.settlements {
		dst = f.settlements[i].append(dst)
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.results)))
	for i := range f.results {
		dst = f.results[i].append(dst)
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.deliveries)))
	for i := range f.deliveries {
		dst = appendDelivery(dst, &f.deliveries[i])
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.bodies)))
	for _, b := range f.bodies {
		dst = varint.AppendBytes(dst, b)
	}
	return dst
}

// read undoes append. The frame aliases b.
func (f *frame) read(b []byte) error {
	if len(b) < 2 {
		return fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}
	if b[0] != protocolVersion {
		return fmt.Errorf("%w: it has protocol version %d, but this broker speaks %d: the two brokers can't be in the same cluster", ErrMalformed, b[0], protocolVersion)
	}
	f.kind = kind(b[1])
	if f.kind >= kindEnd {
		return fmt.Errorf("%w: kind %d", ErrMalformed, f.kind)
	}
	r := varint.NewReader(b[2:])
	f.group, f.term, f.call = entry.GroupID(r.Uvarint()), r.Uvarint(), r.Uvarint()
	f.session, f.seq, f.quorum = entry.SessionID(r.Uvarint()), r.Uvarint(), int64(r.Uvarint())
	f.channel, f.queue = queue.ChannelID(r.Uvarint()), entry.QueueID(r.Uvarint())
	c := &f.consumer
	c.ID, c.Channel, c.Queue = queue.ConsumerID(r.Uvarint()), queue.ChannelID(r.Uvarint()), entry.QueueID(r.Uvarint())
	bits := r.Uvarint()
	c.NoAck, c.Exclusive, c.OfLink = bits&1 != 0, bits&2 != 0, bits&4 != 0
	c.IsVisitor, c.IsOnlooker = bits&8 != 0, bits&16 != 0
	c.Prefetch, c.MaxUnwritten, c.Priority = uint32(r.Uvarint()), uint32(r.Uvarint()), int32(uint32(r.Uvarint()))
	c.Precedence = r.Uvarint()
	f.n, f.m, f.code = r.Uvarint(), r.Uvarint(), r.Uvarint()
	f.text, f.data = r.Text(), r.Bytes()
	f.readLists(&r)
	// The input must be used up exactly. There are either no bodies, or one for each delivery.
	if r.Failed() || r.Len() > 0 || (len(f.bodies) > 0 && len(f.bodies) != len(f.deliveries)) {
		return fmt.Errorf("%w: kind %d, size %d bytes", ErrMalformed, f.kind, len(b))
	}
	return nil
}

// readLists reads the end of a frame. Each call r.Count(n) reads the length of a list whose items take at least n
// bytes each.
func (f *frame) readLists(r *varint.Reader) {
	f.ranges = readRanges(r)
	numbers := r.Count(1)
	f.numbers = slices.Grow(f.numbers, numbers)
	for range numbers {
		f.numbers = append(f.numbers, r.Uvarint())
	}
	for range r.Count(4) {
		f.settlements = append(f.settlements, readSettlement(r))
	}
	results := r.Count(4)
	f.results = slices.Grow(f.results, results)
	for range results {
		f.results = append(f.results, readResult(r, f.group))
	}
	deliveries := r.Count(9)
	f.deliveries = slices.Grow(f.deliveries, deliveries)
	for range deliveries {
		f.deliveries = append(f.deliveries, readDelivery(r))
	}
	bodies := r.Count(1)
	f.bodies = slices.Grow(f.bodies, bodies)
	for range bodies {
		f.bodies = append(f.bodies, r.Bytes())
	}
}

// flagBits returns a mask with bit i set if flags[i] is true.
func flagBits(flags ...bool) (bits uint64) {
	for i, f := range flags {
		if f {
			bits |= 1 << i
		}
	}
	return bits
}

// flag returns bit i of f.n, which holds a mask from flagBits.
func (f *frame) flag(i int) bool { return f.n&(1<<i) != 0 }

// convert converts between ids and the numbers of a frame.
func convert[To, From ~uint64](from []From) (to []To) {
	for _, n := range from {
		to = append(to, To(n))
	}
	return to
}

// numbersOfRefs returns three numbers for each place in the log.
func numbersOfRefs(refs []entry.Ref) (numbers []uint64) {
	for _, ref := range refs {
		numbers = append(numbers, ref.Index, uint64(ref.Offset), uint64(ref.Size))
	}
	return numbers
}

// refs undoes numbersOfRefs. Errors: ErrMalformed.
func (f *frame) refs() (refs []entry.Ref, err error) {
	if len(f.numbers)%3 != 0 {
		return nil, ErrMalformed
	}
	for n := range slices.Chunk(f.numbers, 3) {
		refs = append(refs, entry.Ref{Index: n[0], Offset: uint32(n[1]), Size: uint32(n[2])})
	}
	return refs, nil
}

func appendRanges(dst []byte, ranges []entry.Range) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ranges)))
	for _, r := range ranges {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(r.First)), uint64(r.Last-r.First))
	}
	return dst
}

func readRanges(r *varint.Reader) (ranges []entry.Range) {
	for range r.Count(2) {
		first := r.Uvarint()
		ranges = append(ranges, entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + r.Uvarint())})
	}
	return ranges
}

// A delivery's flags hold Redelivered in bit 0, NoAck in bit 1, and Acquired, a count of the message's requeues, in
// bits 2 to 17. annotatedBit says that the delivery's annotations follow the flags.
const annotatedBit = 1 << 18

func appendDelivery(dst []byte, d *queue.Delivery) []byte {
	for _, n := range [...]uint64{
		uint64(d.Consumer), uint64(d.Channel), uint64(d.Queue), uint64(d.Message), d.Ref.Index,
		uint64(d.Ref.Offset), uint64(d.Ref.Size), uint64(d.Deliveries),
	} {
		dst = binary.AppendUvarint(dst, n)
	}
	bits := flagBits(d.Redelivered, d.NoAck) | uint64(d.Acquired)<<2
	if d.Annotations == "" {
		return binary.AppendUvarint(dst, bits)
	}
	return varint.AppendBytes(binary.AppendUvarint(dst, bits|annotatedBit), string(d.Annotations))
}

func readDelivery(r *varint.Reader) (d queue.Delivery) {
	d.Consumer, d.Channel = queue.ConsumerID(r.Uvarint()), queue.ChannelID(r.Uvarint())
	d.Queue, d.Message = entry.QueueID(r.Uvarint()), entry.MessageID(r.Uvarint())
	d.Ref = entry.Ref{Index: r.Uvarint(), Offset: uint32(r.Uvarint()), Size: uint32(r.Uvarint())}
	d.Deliveries = uint32(r.Uvarint())
	bits := r.Uvarint()
	d.Redelivered, d.NoAck, d.Acquired = bits&1 != 0, bits&2 != 0, uint16(bits>>2)
	if bits&annotatedBit != 0 {
		d.Annotations = entry.Annotations(r.Text())
	}
	return d
}
