package groupmsg

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrMalformed is returned for a message that can't be decoded.
var ErrMalformed = errors.New("broker: malformed message between brokers")

// Message is a request or an answer that concerns one group.
type Message struct {
	Group entry.GroupID
	// Term is the term of the leader that sends the message, or is meant to get it.
	Term uint64
	// Call pairs a request with its answer. It is 0 if no answer is awaited.
	Call uint64
	// Witness is sent only if TakesWitness(Body) is true.
	Witness Witness
	Body    Body
}

// Body is the content of a Message.
type Body interface{ frame() frame }

// Witness says which term the replica of an asking broker has stored: see gateway.Witness. The zero value says nothing.
type Witness struct {
	Term  uint64
	Voter uint64 // the replica's raft id
}

// TakesWitness reports whether a request is a question that can carry a Witness.
func TakesWitness(b Body) bool {
	switch b.(type) {
	case Count, CountNow, Get, ReadIndex:
		return true
	}
	return false
}

// Subject lists what a message names. The other fields are zero.
type Subject struct {
	Queue    entry.QueueID
	Channel  queue.ChannelID
	Consumer queue.ConsumerID
	Messages []entry.Range
}

// SubjectOf returns what a message names.
func SubjectOf(b Body) Subject {
	f := b.frame()
	return Subject{
		Queue: cmp.Or(f.queue, f.consumer.Queue), Channel: cmp.Or(f.channel, f.consumer.Channel),
		Consumer: f.consumer.ID, Messages: f.ranges,
	}
}

// Append appends the encoding of m to dst.
func (m Message) Append(dst []byte) []byte {
	f := m.frame()
	return f.append(dst)
}

// AppendAround is like Append, but saves the copy of the message's bulk, such as a submission's ops. The encoding is
// around[:at], bulk, and around[at:].
func (m Message) AppendAround(dst []byte) (around []byte, at int, bulk []byte) {
	f := m.frame()
	dst = f.appendHead(dst)
	return f.appendLists(dst), len(dst), f.data
}

func (m Message) frame() frame {
	f := m.Body.frame()
	f.group, f.term, f.call = m.Group, m.Term, m.Call
	if TakesWitness(m.Body) {
		f.seq, f.code = m.Witness.Term, m.Witness.Voter
	}
	return f
}

// Parse decodes a message. The result aliases b. Errors: ErrMalformed.
func Parse(b []byte) (Message, error) {
	var f frame
	if err := f.read(b); err != nil {
		return Message{}, err
	}
	m := Message{Group: f.group, Term: f.term, Call: f.call, Body: f.body()}
	if m.Body == nil {
		return Message{}, fmt.Errorf("%w: kind %d", ErrMalformed, f.kind)
	}
	if TakesWitness(m.Body) {
		m.Witness = Witness{Term: f.seq, Voter: f.code}
	}
	return m, nil
}

// kind is the second byte of an encoded message. Several types may share a kind, and differ by a flag.
type kind uint8

// The numbers are shared with package peermsg, whose messages travel on the same lane. A new kind takes the number
// kindEnd, and needs a format level. No number is used again.
const (
	kindHello            kind = 1
	kindAttach           kind = 2
	kindUnacked          kind = 3
	kindResumed          kind = 4
	kindSubmit           kind = 5
	kindCredit           kind = 6
	kindLimit            kind = 7
	kindDetach           kind = 8
	kindGet              kind = 9
	kindClose            kind = 10
	kindCount            kind = 11
	kindPurge            kind = 12
	kindAwaitDeadLetters kind = 13
	kindDeadLetter       kind = 14
	kindFetch            kind = 15
	kindTransfer         kind = 16
	kindReassigned       kind = 17
	kindResults          kind = 18
	kindDeliver          kind = 19
	kindCancelled        kind = 20
	kindReply            kind = 21
	kindNotLeader        kind = 22
	kindFetched          kind = 23
	kindDelete           kind = 29
	kindHasMember        kind = 30
	kindNeeded           kind = 31
	kindCopy             kind = 32
	kindCopied           kind = 33
	kindOldMove          kind = 35
	kindDemand           kind = 38
	kindBrowse           kind = 39
	kindTime             kind = 40
	kindStream           kind = 41
	kindTurn             kind = 42
	kindReclaim          kind = 43
	kindReadIndex        kind = 44
	kindChanges          kind = 49
	kindEnd              kind = 52
)

// body undoes Body.frame. It returns nil for an unknown kind, or if the fields don't suit the kind.
func (f *frame) body() Body {
	switch f.kind {
	case kindSubmit:
		return f.submit()
	case kindResults:
		return Results(f.results)
	case kindDeliver:
		return Deliver{Deliveries: f.deliveries, Bodies: f.bodies, Results: f.results}
	case kindCredit:
		return Credit{Consumer: f.consumer.ID, Deliveries: int(f.n), Written: f.ranges, StreamAcks: f.m}
	case kindHello:
		return f.hello()
	case kindResumed:
		return Resumed{Greeting: f.seq, WasPaused: f.flag(0)}
	case kindNotLeader:
		return NotLeader{}
	case kindLimit:
		return Limit{Channel: f.channel, Prefetch: uint32(f.n)}
	case kindUnacked:
		return Unacked{Channel: f.channel, Queue: f.queue, Messages: f.ranges, OfLink: f.consumer.OfLink}
	case kindReassigned:
		return Reassigned{Channel: f.channel, Queue: f.queue, Messages: f.ranges}
	case kindCancelled:
		return Cancelled{Consumer: f.consumer.ID}
	case kindTurn:
		return f.setTurn()
	case kindReply:
		return &Reply{*f}
	case kindFetch:
		return f.fetch()
	case kindCopy:
		return f.copyRequest()
	case kindFetched, kindCopied:
		return f.piece()
	}
	return f.request()
}

// request is the part of frame.body for the requests that get a Reply.
func (f *frame) request() Body {
	switch f.kind {
	case kindAttach:
		return Attach{Consumer: f.consumer, Uncredited: int(f.n), Held: f.ranges}
	case kindDetach:
		return f.detach()
	case kindReclaim:
		return Reclaim{Consumer: f.consumer.ID, Drains: f.flag(0)}
	case kindGet:
		return Get{Channel: f.channel, Queue: f.queue, NoAck: f.flag(0)}
	case kindClose:
		return Close{Channel: f.channel, IsSentAway: f.flag(0)}
	case kindDeadLetter:
		return DeadLetter{Channel: f.channel, Queue: f.queue, Messages: f.ranges}
	case kindAwaitDeadLetters:
		return AwaitDeadLetters{Queue: f.queue}
	case kindPurge:
		return Purge{Queue: f.queue}
	case kindDelete:
		return Delete{Queue: f.queue, IfUnused: f.flag(0), IfEmpty: f.flag(1), DeadLettered: f.flag(2)}
	case kindCount:
		return f.count()
	case kindChanges:
		return AskChanges{Since: f.cursor()}
	case kindDemand:
		return AwaitDemand{Queue: f.queue, Known: f.flag(0)}
	case kindBrowse:
		return f.browse()
	case kindStream:
		return f.streamQuestion()
	case kindTime, kindOldMove:
		return f.askTime()
	case kindTransfer:
		return Transfer{To: f.text}
	case kindHasMember:
		return HasMember{ID: f.n}
	case kindNeeded:
		return AskNeeded{}
	case kindReadIndex:
		return ReadIndex{}
	}
	return nil
}
