package gateway

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// Kind says what a Message is about. Each kind is documented at its constructor.
// The messages of package peermsg travel on the same lane, so their numbers are left out here.
type Kind uint8

const (
	// From a Client to a Server. The Server answers MsgHello and MsgResumed with the same kind.
	MsgHello Kind = iota + 1
	MsgAttach
	MsgUnacked
	MsgResumed
	MsgSubmit
	MsgCredit
	MsgLimit
	MsgDetach
	MsgGet
	MsgClose
	MsgCount
	MsgPurge
	MsgAwaitDeadLetters
	MsgDeadLetter
	MsgFetch // may be sent to any broker that has a replica of the group
	MsgTransfer

	// From a Server to a Client.
	MsgReassigned
	MsgResults
	MsgDeliver
	MsgCancelled
	MsgReply
	MsgNotLeader

	// Between any two brokers.
	MsgFetched

	_ // peermsg.Applied
	_ // peermsg.Wiped
	_ // peermsg.Replace
	_ // peermsg.Incarnation
	_ // peermsg.Status

	// From a Client to a Server, since release 0.2.0.
	MsgDelete
	MsgHasMember
	MsgNeeded

	// Between any two brokers, since release 0.2.0.
	MsgCopy
	MsgCopied

	_ // no longer sent

	// From a Client of release 0.7.0 to a Server, which refuses it: see NewTimeReply.
	MsgExpiries

	_ // peermsg.Question
	_ // peermsg.Answer

	// From a Client to a Server, from format level 3 on.
	MsgDemand
	MsgBrowse
	MsgTime

	// From a Client to a Server, from format level 4 on.
	MsgStream

	// Between a Client and a Server, from format level 4 on.
	MsgTurn

	// From a Client to a Server, from format level 4 on.
	MsgReclaim

	// From a Client to the topology's Server, from format level 5 on.
	MsgReadIndex

	_ // peermsg.CatchUp
	_ // peermsg.SlowDown

	_ // peermsg.Vouch
	_ // peermsg.Vouched

	// From a Client to a Server, from format level 6 on.
	MsgChanges

	_ // peermsg.SiteQuestion
	_ // peermsg.ReplicaQuestion
	msgEnd
)

// Message is a request or an answer that concerns one group. All kinds share
// one struct and one encoding, since an unused field costs only one byte.
type Message struct {
	Kind  Kind
	Group entry.GroupID
	Term  uint64
	// Call pairs a request with its answer.
	Call uint64

	// These fields mean the same in every kind that uses them.
	Session     entry.SessionID
	Channel     queue.ChannelID
	Queue       entry.QueueID
	Consumer    queue.Consumer
	Ranges      []entry.Range
	Settlements []Settlement
	Results     []Result
	Deliveries  []queue.Delivery
	Bodies      [][]byte // inline bodies of Deliveries; a nil body must be fetched or read from the local replica

	// The meaning of these fields depends on Kind. Only each kind's constructor and accessor methods
	// use them.
	seq, n, m, code uint64
	quorum          int64
	text            string
	data            []byte
	numbers         []uint64

	// epoch says how often this process had been paused (Config.Pause) when the Client received the message. It is not
	// encoded.
	epoch uint32
	// local points to the sending Client if that Client runs on the leader's own broker. The field is
	// not encoded.
	local *Client
	// early is Submission.Early: the ops may be applied before their fsync. It is not encoded.
	early bool
}

// An encoded message is preceded by one of these bytes, which selects the receiver.
const (
	ToLeader  = 'L' // the group's Server; for MsgFetch and MsgCopy, any broker with a replica
	ToGateway = 'G' // a Client, or the Asker (MsgFetched, MsgCopied); also the messages of package peermsg
)

// ErrMalformed is returned for a message that can't be decoded.
var ErrMalformed = errors.New("broker: malformed message between brokers")

// protocolVersion is the version of the encoding. Brokers with different versions can't communicate
// at all. So do not raise it for a new Kind; add a format level instead (topology.FormatLevel).
const protocolVersion = 5

// Append appends the encoding of m to dst. All numbers are uvarints. The consumer's priority may be negative, so it
// is converted to uint32 first, which keeps it within five bytes.
func (m *Message) Append(dst []byte) []byte {
	dst = append(dst, protocolVersion, byte(m.Kind))
	for _, n := range [...]uint64{
		uint64(m.Group), m.Term, m.Call, uint64(m.Session), m.seq, uint64(m.quorum), uint64(m.Channel), uint64(m.Queue),
		uint64(m.Consumer.ID), uint64(m.Consumer.Channel), uint64(m.Consumer.Queue),
		flagBits(m.Consumer.NoAck, m.Consumer.Exclusive, m.Consumer.OfLink, m.Consumer.IsVisitor, m.Consumer.IsOnlooker),
		uint64(m.Consumer.Prefetch), uint64(m.Consumer.MaxUnwritten), uint64(uint32(m.Consumer.Priority)), m.Consumer.Precedence, m.n, m.m, m.code,
	} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = varint.AppendBytes(dst, m.text)
	dst = varint.AppendBytes(dst, m.data)
	dst = appendRanges(dst, m.Ranges)
	dst = binary.AppendUvarint(dst, uint64(len(m.numbers)))
	for _, n := range m.numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Settlements)))
	for _, n := range m.Settlements {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(n.Channel)), uint64(n.Queue))
		dst = binary.AppendUvarint(appendRanges(dst, n.Ranges), flagBits(n.Requeued, n.NotByAck, n.Rejected, n.Dependent))
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Results)))
	for _, e := range m.Results {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, e.Seq), e.Index)
		dst = varint.AppendBytes(varint.AppendBytes(dst, e.failed), e.ops)
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Deliveries)))
	for i := range m.Deliveries {
		dst = appendDelivery(dst, &m.Deliveries[i])
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Bodies)))
	for _, b := range m.Bodies {
		dst = varint.AppendBytes(dst, b)
	}
	return dst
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

// flag returns bit i of m.n, which holds a mask from flagBits.
func (m *Message) flag(i int) bool { return m.n&(1<<i) != 0 }

// convert converts between ids and the numbers of a Message.
func convert[To, From ~uint64](from []From) (to []To) {
	for _, n := range from {
		to = append(to, To(n))
	}
	return to
}

func appendRanges(dst []byte, ranges []entry.Range) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ranges)))
	for _, r := range ranges {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(r.First)), uint64(r.Last-r.First))
	}
	return dst
}

// ParseMessage decodes a message. The result aliases b.
//
// It reads the fields in the order in which Append writes them. Each call r.Count(n) reads the length of a list
// whose items take at least n bytes each.
func ParseMessage(b []byte) (*Message, error) {
	if len(b) < 2 {
		return nil, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}
	if b[0] != protocolVersion {
		return nil, fmt.Errorf("%w: it has protocol version %d, but this broker speaks %d: the two brokers can't be in the same cluster", ErrMalformed, b[0], protocolVersion)
	}
	m := &Message{Kind: Kind(b[1])}
	if m.Kind == 0 || m.Kind >= msgEnd {
		return nil, fmt.Errorf("%w: kind %d", ErrMalformed, b[1])
	}
	r := varint.NewReader(b[2:])
	m.Group, m.Term, m.Call = entry.GroupID(r.Uvarint()), r.Uvarint(), r.Uvarint()
	m.Session, m.seq, m.quorum = entry.SessionID(r.Uvarint()), r.Uvarint(), int64(r.Uvarint())
	m.Channel, m.Queue = queue.ChannelID(r.Uvarint()), entry.QueueID(r.Uvarint())
	c := &m.Consumer
	c.ID, c.Channel, c.Queue = queue.ConsumerID(r.Uvarint()), queue.ChannelID(r.Uvarint()), entry.QueueID(r.Uvarint())
	bits := r.Uvarint()
	c.NoAck, c.Exclusive, c.OfLink = bits&1 != 0, bits&2 != 0, bits&4 != 0
	c.IsVisitor, c.IsOnlooker = bits&8 != 0, bits&16 != 0
	c.Prefetch, c.MaxUnwritten, c.Priority = uint32(r.Uvarint()), uint32(r.Uvarint()), int32(uint32(r.Uvarint()))
	c.Precedence = r.Uvarint()
	m.n, m.m, m.code = r.Uvarint(), r.Uvarint(), r.Uvarint()
	m.text, m.data = r.Text(), r.Bytes()
	m.Ranges = readRanges(&r)
	numbers := r.Count(1)
	m.numbers = slices.Grow(m.numbers, numbers)
	for range numbers {
		m.numbers = append(m.numbers, r.Uvarint())
	}
	for range r.Count(4) {
		s := Settlement{Channel: queue.ChannelID(r.Uvarint()), Queue: entry.QueueID(r.Uvarint()), Ranges: readRanges(&r)}
		bits := r.Uvarint()
		s.Requeued, s.NotByAck, s.Rejected, s.Dependent = bits&1 != 0, bits&2 != 0, bits&4 != 0, bits&8 != 0
		m.Settlements = append(m.Settlements, s)
	}
	for range r.Count(4) {
		m.Results = append(m.Results, Result{Seq: r.Uvarint(), Index: r.Uvarint(), failed: r.Text(), ops: r.Bytes()})
	}
	deliveries := r.Count(9)
	m.Deliveries = slices.Grow(m.Deliveries, deliveries)
	for range deliveries {
		m.Deliveries = append(m.Deliveries, readDelivery(&r))
	}
	bodies := r.Count(1)
	m.Bodies = slices.Grow(m.Bodies, bodies)
	for range bodies {
		m.Bodies = append(m.Bodies, r.Bytes())
	}
	// The input must be used up exactly. Bodies is either empty, or has one element for each delivery.
	if r.Failed() || r.Len() > 0 || (len(m.Bodies) > 0 && len(m.Bodies) != len(m.Deliveries)) {
		return nil, fmt.Errorf("%w: kind %d, size %d bytes", ErrMalformed, m.Kind, len(b))
	}
	return m, nil
}

func readRanges(r *varint.Reader) (ranges []entry.Range) {
	for range r.Count(2) {
		first := r.Uvarint()
		ranges = append(ranges, entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + r.Uvarint())})
	}
	return ranges
}

// A delivery's flags hold Redelivered in bit 0, NoAck in bit 1, and Acquired, a count of the message's requeues, in
// bits 2 to 17. annotatedBit says that the delivery's annotations follow the flags. No message has annotations below
// format level 5.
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
