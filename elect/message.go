package elect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// MessageKind is the type of a Message.
type MessageKind uint8

// The kinds of message between electors.
const (
	// LeaderMissing: the sender misses the leader, and its last entry is at Last.
	LeaderMissing MessageKind = iota + 1
	// LeaderAlive: the sender hears leader Name of Term, and objects to the round.
	LeaderAlive
	// Transferring: the sender, leader of Term, transfers leadership to Name.
	Transferring
	// Elected: the sender leads Term, and Promotion says how that happened.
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
	// Round is the number of the sender's round, or of the one to which it objects.
	Round uint64
	// Last is the sender's position.
	Last entry.Position
	// Fenced is whether the sender refuses leaders of terms below Round.
	Fenced bool
	// NeedsFences is whether the group needs fenced positions.
	NeedsFences bool
	// Unfit is whether the sender's log hangs or its broker is being stopped.
	Unfit bool
	// Campaigning is whether the sender has asked for votes in Term.
	Campaigning bool
	// Reason is set for Transferring and Elected.
	Reason Reason
	// Name is the leader that is alive, or the one that gets leadership.
	Name string
	// Promotion is set for Elected, and nil otherwise. Its Group, Term and Reason are copied from the
	// message; When is not sent.
	Promotion *Promotion
}

const (
	version      = 1
	kindBeats    = 'b'
	kindMessages = 'm'
	// kindQuiescentBeats marks beats that have an extra byte each. Release 0.1.0 can't read them.
	kindQuiescentBeats = 'q'

	flagFenced      = 1 << 0
	flagNeedsFences = 1 << 1
	flagUnfit       = 1 << 2
	flagCampaigning = 1 << 3
	flagsAll        = flagFenced | flagNeedsFences | flagUnfit | flagCampaigning

	maxName   = 255
	maxVoters = 64
)

// ErrMessage is returned for a malformed datagram.
var ErrMessage = errors.New("elect: malformed datagram")

// AppendMessage appends m to dst, a datagram that is empty or has messages already.
//
// REQUIRES: an Elected message has its Promotion.
func AppendMessage(dst []byte, m Message) []byte {
	if len(dst) == 0 {
		dst = append(dst, version, kindMessages)
	}
	dst = append(dst, byte(m.Kind))
	dst = binary.AppendUvarint(dst, uint64(m.Group))
	dst = binary.AppendUvarint(dst, m.Term)
	dst = binary.AppendUvarint(dst, m.Round)
	dst = appendPosition(dst, m.Last)
	dst = append(dst, flags(m.Fenced, m.NeedsFences, m.Unfit, m.Campaigning), byte(m.Reason))
	dst = appendString(dst, m.Name)
	if m.Kind == Elected {
		dst = appendPromotion(dst, *m.Promotion)
	}
	return dst
}

func appendPromotion(dst []byte, p Promotion) []byte {
	dst = appendString(dst, p.From)
	dst = appendString(dst, p.To)
	clean := byte(0)
	if p.Clean {
		clean = 1
	}
	dst = append(dst, clean)
	dst = binary.AppendUvarint(dst, uint64(max(p.Leaderless, 0)/time.Microsecond))
	dst = binary.AppendUvarint(dst, uint64(len(p.Positions)))
	for _, s := range p.Positions {
		dst = appendString(dst, s.Broker)
		dst = appendPosition(dst, s.Position)
		dst = append(dst, flags(s.Fenced, false, s.Unfit, false))
	}
	return dst
}

func appendPosition(dst []byte, p entry.Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, p.Term), p.Index)
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func flags(fenced, needsFences, unfit, campaigning bool) byte {
	var b byte
	if fenced {
		b |= flagFenced
	}
	if needsFences {
		b |= flagNeedsFences
	}
	if unfit {
		b |= flagUnfit
	}
	if campaigning {
		b |= flagCampaigning
	}
	return b
}

// IsBeats reports whether a datagram should go to ParseBeats rather than ParseMessages.
func IsBeats(b []byte) bool {
	return len(b) >= 2 && b[0] == version && (b[1] == kindBeats || b[1] == kindQuiescentBeats)
}

// ParseMessages calls fn with each message of a datagram. A message shares no memory
// with b.
//
// Errors: ErrMessage; fn was called with the messages before the malformed one.
func ParseMessages(b []byte, fn func(Message)) error {
	r, err := newReader(b, kindMessages)
	if err != nil {
		return err
	}
	for len(r.rest) > 0 {
		m := r.message()
		if r.bad {
			return fmt.Errorf("%w: %d bytes before its end", ErrMessage, len(r.rest))
		}
		fn(m)
	}
	return nil
}

// reader decodes a datagram piece by piece. After an error it returns zeros.
type reader struct {
	rest []byte
	bad  bool
}

func newReader(b []byte, kind byte) (reader, error) {
	if len(b) < 2 || b[0] != version || b[1] != kind {
		return reader{}, fmt.Errorf("%w: it begins with % x", ErrMessage, b[:min(len(b), 2)])
	}
	return reader{rest: b[2:]}, nil
}

func (r *reader) message() Message {
	m := Message{Kind: MessageKind(r.byte(byte(Stopping)))}
	r.bad = r.bad || m.Kind == 0
	m.Group, m.Term, m.Round, m.Last = r.group(), r.uvarint(), r.uvarint(), r.position()
	f := r.byte(flagsAll)
	m.Fenced, m.NeedsFences, m.Unfit, m.Campaigning = f&flagFenced != 0, f&flagNeedsFences != 0, f&flagUnfit != 0, f&flagCampaigning != 0
	m.Reason = Reason(r.byte(byte(Raft)))
	m.Name = r.string()
	if m.Kind == Elected {
		p := r.promotion()
		p.Group, p.Term, p.Reason = m.Group, m.Term, m.Reason
		m.Promotion = &p
	}
	return m
}

func (r *reader) promotion() Promotion {
	p := Promotion{From: r.string(), To: r.string(), Clean: r.byte(1) == 1}
	const longest = 1 << 50 // about 36 years, in µs
	elapsed := r.uvarint()
	n := r.uvarint()
	if elapsed > longest || n > maxVoters {
		r.bad = true
		return Promotion{}
	}
	p.Leaderless = time.Duration(elapsed) * time.Microsecond
	for range n {
		s := MirrorPosition{Broker: r.string(), Position: r.position()}
		f := r.byte(flagsAll)
		s.Fenced, s.Unfit = f&flagFenced != 0, f&flagUnfit != 0
		if r.bad {
			return Promotion{}
		}
		p.Positions = append(p.Positions, s)
	}
	return p
}

// byte reads a byte that is at most highest.
func (r *reader) byte(highest byte) byte {
	if r.bad || len(r.rest) == 0 || r.rest[0] > highest {
		r.bad = true
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

func (r *reader) uvarint() uint64 {
	n, w := binary.Uvarint(r.rest)
	if r.bad || w <= 0 {
		r.bad = true
		return 0
	}
	r.rest = r.rest[w:]
	return n
}

func (r *reader) group() entry.GroupID {
	n := r.uvarint()
	if n > 1<<32-1 {
		r.bad = true
		return 0
	}
	return entry.GroupID(n)
}

func (r *reader) position() entry.Position {
	return entry.Position{Term: r.uvarint(), Index: r.uvarint()}
}

func (r *reader) string() string {
	n := r.uvarint()
	if r.bad || n > maxName || n > uint64(len(r.rest)) {
		r.bad = true
		return ""
	}
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return s
}
