package gateway

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Kind says what a Message is about, and so which fields it uses: see the package's table.
type Kind uint8

const (
	// From a Client to a Server; MsgHello and MsgResumed also back, as the answers.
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
	MsgFetch // to any broker that has a copy of the group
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
	MsgApplied
	MsgWiped
	MsgReplace
	MsgIncarnation
	MsgStatus

	// From a Client to a Server, from format level 1 on.
	MsgDelete
	MsgHasMember
	MsgNeeded

	// Between any two brokers, from format level 1 on.
	MsgCopy
	MsgCopied

	// From a Client to a Server, from format level 1 on.
	MsgAdopt
	MsgExpiries

	// Between any two brokers, from format level 1 on.
	MsgAsk
	MsgAnswer
	msgEnd
)

// Values of Code in MsgReply and MsgFetched.
const (
	ReplyOK uint64 = iota
	ReplyNoQueue
	ReplyExclusiveUse
	ReplyEmpty
	ReplyFailed // Text says why
	ReplyNotEmpty
	ReplyInUse
	ReplyDeadLettering // to MsgDelete: first ask MsgAwaitDeadLetters
)

// N of MsgSubmit.
const (
	submitWeak uint64 = 1 << iota
	submitMayLinger
	submitMayWait // Older releases ignore it.
)

// N of MsgCount.
const (
	CountAfterReadIndex uint64 = iota // includes all earlier submissions: see Session.AfterReadIndex
	CountNow
)

// N of MsgDelete.
const (
	IfUnused uint64 = 1 << iota
	IfEmpty
	DeadLettered // MsgAwaitDeadLetters was answered
)

// N of a MsgCopy that requests no data.
const (
	CopyEnds  uint64 = iota + 1
	CopyStays        // more will be asked for later
)

// Message is the single message type that Clients, Servers and brokers exchange. All kinds share
// one struct and one encoding, since an unused field costs only one byte.
type Message struct {
	Kind     Kind
	Group    entry.GroupID
	Term     uint64
	Call     uint64
	Session  entry.SessionID
	Seq      uint64
	quorum   int64
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Consumer queue.Consumer
	N, M     uint64
	Code     uint64
	Text     string
	Ops      []byte
	Ranges   []entry.Range
	Numbers  []uint64

	Settlements []Settlement
	Results     []Result
	Deliveries  []queue.Delivery
	Bodies      [][]byte // inline bodies of Deliveries; a nil body must be fetched or read from the local copy

	// epoch is the epoch of Config.Pause in which the Client received the message. It is not encoded.
	epoch uint32
	// local is the sender, if that is the Client on the leader's own broker. It is not encoded.
	local *Client
}

// The byte before an encoded message selects its receiver.
const (
	ToLeader  = 'L'
	ToGateway = 'G' // the Client, or the cluster
)

// ErrMalformed is returned for a message that can't be decoded.
var ErrMalformed = errors.New("broker: malformed message between brokers")

// protocolVersion is the version of the encoding. Brokers with different versions can't communicate
// at all, so a new Kind needs a format level instead (topology.FormatLevel).
const protocolVersion = 5

// Append appends the encoding of m to dst. All numbers are uvarints.
func (m *Message) Append(dst []byte) []byte {
	dst = append(dst, protocolVersion, byte(m.Kind))
	for _, n := range [...]uint64{
		uint64(m.Group), m.Term, m.Call, uint64(m.Session), m.Seq, uint64(m.quorum), uint64(m.Channel), uint64(m.Queue),
		uint64(m.Consumer.ID), uint64(m.Consumer.Channel), uint64(m.Consumer.Queue), flagBits(m.Consumer.NoAck, m.Consumer.Exclusive),
		uint64(m.Consumer.Prefetch), uint64(m.Consumer.MaxUnwritten), uint64(uint32(m.Consumer.Priority)), m.Consumer.Precedence, m.N, m.M, m.Code,
	} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = appendWireBytes(dst, []byte(m.Text))
	dst = appendWireBytes(dst, m.Ops)
	dst = appendWireRanges(dst, m.Ranges)
	dst = binary.AppendUvarint(dst, uint64(len(m.Numbers)))
	for _, n := range m.Numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Settlements)))
	for _, n := range m.Settlements {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(n.Channel)), uint64(n.Queue))
		dst = binary.AppendUvarint(appendWireRanges(dst, n.Ranges), flagBits(n.Requeued, n.Unacked))
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Results)))
	for _, e := range m.Results {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, e.Seq), e.Index)
		dst = appendWireBytes(appendWireBytes(dst, []byte(e.failed)), e.ops)
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Deliveries)))
	for i := range m.Deliveries {
		d := &m.Deliveries[i]
		for _, n := range [...]uint64{
			uint64(d.Consumer), uint64(d.Channel), uint64(d.Queue), uint64(d.Message), d.Ref.Index,
			uint64(d.Ref.Offset), uint64(d.Ref.Size), uint64(d.Deliveries), flagBits(d.Redelivered, d.NoAck),
		} {
			dst = binary.AppendUvarint(dst, n)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Bodies)))
	for _, b := range m.Bodies {
		dst = appendWireBytes(dst, b)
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

func appendWireBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendWireRanges(dst []byte, ranges []entry.Range) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ranges)))
	for _, r := range ranges {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(r.First)), uint64(r.Last-r.First))
	}
	return dst
}

// ParseMessage decodes a message, which aliases b.
func ParseMessage(b []byte) (*Message, error) {
	if len(b) < 2 {
		return nil, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}
	if b[0] != protocolVersion {
		return nil, fmt.Errorf("%w: version %d of the protocol, this broker speaks %d: the two brokers can't be in the same cluster", ErrMalformed, b[0], protocolVersion)
	}
	m := &Message{Kind: Kind(b[1])}
	if m.Kind == 0 || m.Kind >= msgEnd {
		return nil, fmt.Errorf("%w: kind %d", ErrMalformed, b[1])
	}
	r := wireReader{b: b[2:]}
	m.Group, m.Term, m.Call = entry.GroupID(r.number()), r.number(), r.number()
	m.Session, m.Seq, m.quorum = entry.SessionID(r.number()), r.number(), int64(r.number())
	m.Channel, m.Queue = queue.ChannelID(r.number()), entry.QueueID(r.number())
	c := &m.Consumer
	c.ID, c.Channel, c.Queue = queue.ConsumerID(r.number()), queue.ChannelID(r.number()), entry.QueueID(r.number())
	bits := r.number()
	c.NoAck, c.Exclusive = bits&1 != 0, bits&2 != 0
	c.Prefetch, c.MaxUnwritten, c.Priority = uint32(r.number()), uint32(r.number()), int32(uint32(r.number()))
	c.Precedence = r.number()
	m.N, m.M, m.Code = r.number(), r.number(), r.number()
	m.Text, m.Ops = string(r.bytes()), r.bytes()
	m.Ranges = r.ranges()
	for range r.count(1) {
		m.Numbers = append(m.Numbers, r.number())
	}
	for range r.count(4) {
		s := Settlement{Channel: queue.ChannelID(r.number()), Queue: entry.QueueID(r.number()), Ranges: r.ranges()}
		bits := r.number()
		s.Requeued, s.Unacked = bits&1 != 0, bits&2 != 0
		m.Settlements = append(m.Settlements, s)
	}
	for range r.count(4) {
		m.Results = append(m.Results, Result{Seq: r.number(), Index: r.number(), failed: string(r.bytes()), ops: r.bytes()})
	}
	for range r.count(9) {
		m.Deliveries = append(m.Deliveries, r.delivery())
	}
	for range r.count(1) {
		m.Bodies = append(m.Bodies, r.bytes())
	}
	if r.bad || len(r.b) > 0 || len(m.Bodies) > 0 && len(m.Bodies) != len(m.Deliveries) {
		return nil, fmt.Errorf("%w: kind %d of %d bytes", ErrMalformed, m.Kind, len(b))
	}
	return m, nil
}

// wireReader reads the fields of a message. After the first error it returns zeros.
type wireReader struct {
	b   []byte
	bad bool
}

func (r *wireReader) number() uint64 {
	n, w := binary.Uvarint(r.b)
	if w <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[w:]
	return n
}

// count reads the length of a list whose items have at least size bytes.
func (r *wireReader) count(size int) int {
	n := r.number()
	if n > uint64(len(r.b)/size) {
		r.bad, r.b = true, nil
		return 0
	}
	return int(n)
}

func (r *wireReader) bytes() []byte {
	n := r.number()
	if n > uint64(len(r.b)) {
		r.bad, r.b = true, nil
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *wireReader) ranges() (ranges []entry.Range) {
	for range r.count(2) {
		first := r.number()
		ranges = append(ranges, entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + r.number())})
	}
	return ranges
}

func (r *wireReader) delivery() (d queue.Delivery) {
	d.Consumer, d.Channel = queue.ConsumerID(r.number()), queue.ChannelID(r.number())
	d.Queue, d.Message = entry.QueueID(r.number()), entry.MessageID(r.number())
	d.Ref = entry.Ref{Index: r.number(), Offset: uint32(r.number()), Size: uint32(r.number())}
	d.Deliveries = uint32(r.number())
	bits := r.number()
	d.Redelivered, d.NoAck = bits&1 != 0, bits&2 != 0
	return d
}
