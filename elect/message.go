package elect

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// MessageKind is the type of a Message.
type MessageKind uint8

// The kinds of message between electors.
const (
	// LeaderMissing: the sender does not hear the leader. Message.Last is the sender's log position.
	LeaderMissing MessageKind = iota + 1
	// LeaderAlive: the sender objects to the election round, because it still hears the leader.
	// Message.Name and Message.Term identify that leader.
	LeaderAlive
	// Transferring: the sender leads Message.Term, and transfers leadership to Message.Name.
	Transferring
	// Elected: the sender leads Message.Term, and Message.Promotion says how it became the leader.
	Elected
	// Stopping: the sender is being stopped, and must not be given leadership.
	Stopping
)

// Message is sent from one Elector to another and concerns one group.
type Message struct {
	Kind  MessageKind
	Group entry.GroupID
	// Term is the sender's term, or the term of the leader that the message names.
	Term uint64
	// Round is the number of the sender's election round, or of the round to which the sender objects.
	Round uint64
	// Last is the position of the last entry in the sender's log.
	Last entry.Position
	// Fenced is true if the sender refuses leaders whose term is below Message.Round.
	Fenced bool
	// NeedsFences is true if the round must wait for LeaderMissing messages that have Fenced set.
	// That is the case if the group uses an ack quorum above 1 and below the majority.
	NeedsFences bool
	// Unfit is true if the sender's log hangs, or the sender's broker is sick or being stopped.
	Unfit bool
	// Campaigning is true if the sender has asked for votes in Message.Term.
	Campaigning bool
	// Reason is set in messages of the kinds Transferring and Elected.
	Reason Reason
	// Name is the live leader in a LeaderAlive message. In other kinds it is the broker that gets the
	// leadership.
	Name string
	// Promotion is set in messages of the kind Elected, and is nil in all others. Its fields Group, Term
	// and Reason are copied from the message. Promotion.When is not sent.
	Promotion *Promotion
}

const (
	version      = 1
	kindBeats    = 'b'
	kindMessages = 'm'
	// kindQuiescentBeats marks a datagram of beats (heartbeats) in which each beat has an extra byte.
	kindQuiescentBeats = 'q'

	maxName   = 255
	maxVoters = 64
)

// errMessage is returned for a malformed datagram.
var errMessage = errors.New("elect: malformed datagram")

// AppendMessage appends m to the datagram dst, which must be empty or already contain messages.
//
// REQUIRES: if m is of the kind Elected, m.Promotion is not nil.
func AppendMessage(dst []byte, m Message) []byte {
	if len(dst) == 0 {
		dst = append(dst, version, kindMessages)
	}
	dst = append(dst, byte(m.Kind))
	dst = binary.AppendUvarint(dst, uint64(m.Group))
	dst = binary.AppendUvarint(dst, m.Term)
	dst = binary.AppendUvarint(dst, m.Round)
	dst = appendPosition(dst, m.Last)
	dst = append(varint.AppendFlags(dst, m.Fenced, m.NeedsFences, m.Unfit, m.Campaigning), byte(m.Reason))
	dst = varint.AppendBytes(dst, m.Name)
	if m.Kind == Elected {
		dst = appendPromotion(dst, *m.Promotion)
	}
	return dst
}

func appendPromotion(dst []byte, p Promotion) []byte {
	dst = varint.AppendBytes(dst, p.From)
	dst = varint.AppendBytes(dst, p.To)
	dst = varint.AppendFlags(dst, p.Clean)
	dst = binary.AppendUvarint(dst, uint64(max(p.Leaderless, 0)/time.Microsecond))
	dst = binary.AppendUvarint(dst, uint64(len(p.Positions)))
	for _, s := range p.Positions {
		dst = varint.AppendBytes(dst, s.Broker)
		dst = appendPosition(dst, s.Position)
		dst = varint.AppendFlags(dst, s.Fenced, false, s.Unfit, false)
	}
	return dst
}

func appendPosition(dst []byte, p entry.Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, p.Term), p.Index)
}

// IsBeats reports whether a datagram should go to ParseBeats rather than ParseMessages.
func IsBeats(b []byte) bool {
	return len(b) >= 2 && b[0] == version && (b[1] == kindBeats || b[1] == kindQuiescentBeats)
}

// ParseMessages calls fn with each message of a datagram. A message shares no memory
// with b.
//
// Errors: errMessage. In that case fn was already called with the messages that precede the
// malformed one.
func ParseMessages(b []byte, fn func(Message)) error {
	r := varint.NewReader(b)
	if v, kind := r.Byte(), r.Byte(); v != version || kind != kindMessages {
		r.Fail("version or kind")
	}
	for r.Len() > 0 {
		m := parseMessage(&r)
		if !r.Failed() {
			fn(m)
		}
	}
	return r.Err(errMessage)
}

func parseMessage(r *varint.Reader) Message {
	m := Message{Kind: MessageKind(r.Byte()), Group: parseGroup(r), Term: r.Uvarint(), Round: r.Uvarint(), Last: parsePosition(r)}
	r.Flags(&m.Fenced, &m.NeedsFences, &m.Unfit, &m.Campaigning)
	m.Reason, m.Name = Reason(r.Byte()), parseName(r)
	if m.Kind < LeaderMissing || m.Kind > Stopping || m.Reason > Sick {
		r.Fail("kind or reason")
	}
	if m.Kind == Elected {
		p := parsePromotion(r)
		p.Group, p.Term, p.Reason = m.Group, m.Term, m.Reason
		m.Promotion = &p
	}
	return m
}

func parsePromotion(r *varint.Reader) Promotion {
	const longest = 1 << 50 // about 36 years, in µs
	p := Promotion{From: parseName(r), To: parseName(r)}
	r.Flags(&p.Clean)
	p.Leaderless = time.Duration(r.AtMost(longest)) * time.Microsecond
	for range r.AtMost(maxVoters) {
		s := MirrorPosition{Broker: parseName(r), Position: parsePosition(r)}
		var unused bool
		r.Flags(&s.Fenced, &unused, &s.Unfit, &unused)
		p.Positions = append(p.Positions, s)
	}
	return p
}

func parseGroup(r *varint.Reader) entry.GroupID { return entry.GroupID(r.AtMost(math.MaxUint32)) }

func parseName(r *varint.Reader) string { return string(r.Take(r.AtMost(maxName))) }

func parsePosition(r *varint.Reader) entry.Position {
	return entry.Position{Term: r.Uvarint(), Index: r.Uvarint()}
}
