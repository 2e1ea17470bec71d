package gateway

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the functions that build and read the messages of a Client's calls. The functions for each request
// are followed by the functions for its reply. If a call has no reply constructor of its own, NewReply builds the
// reply. Client.Call adds the call's number to the request, and Session.Reply copies that number to the reply.
//
// A constructor packs its booleans with flagBits, and m.flag(i) reads the one at position i, counted from 0.

var (
	// ErrNotEmpty and ErrInUse are returned when the condition for deleting a queue fails.
	ErrNotEmpty = errors.New("broker: the queue is not empty")
	ErrInUse    = errors.New("broker: the queue is in use")
	// ErrDeadLettering answers a MsgDelete that must wait for the queue's dead letters.
	ErrDeadLettering = errors.New("broker: the queue has pending dead letters")
	// ErrNoMessage answers a MsgGet for an empty queue, and a MsgFetch for a message that is gone.
	ErrNoMessage = errors.New("broker: no such message")
	// ErrMoved answers a call for a frozen queue. The Client repeats the call, so its caller never sees this error: see Moves.
	ErrMoved = errors.New("broker: the queue is changing its group")
)

// RemoteError is an error that another broker reported.
type RemoteError string

func (e RemoteError) Error() string { return string(e) }

// errorsByCode lists the errors that have a code. Any other error is sent as codeFailed with its text. Code 0 is
// nil, for success. Without a text, codeFailed stands for queue.ErrConsumer.
var errorsByCode = [...]error{
	1: queue.ErrNoQueue, 2: queue.ErrExclusiveUse, codeNoMessage: ErrNoMessage, codeFailed: queue.ErrConsumer,
	5: ErrNotEmpty, 6: ErrInUse, 7: ErrDeadLettering, codeMoved: ErrMoved,
}

const codeNoMessage, codeFailed, codeMoved = 3, 4, 8

func (m *Message) isMoved() bool { return m.code == codeMoved }

// NewReply answers a call with an error, or with nil for success.
func NewReply(err error) *Message {
	if code := slices.IndexFunc(errorsByCode[:], func(e error) bool { return errors.Is(err, e) }); code >= 0 {
		return &Message{Kind: MsgReply, code: uint64(code)}
	}
	return &Message{Kind: MsgReply, code: codeFailed, text: err.Error()}
}

// Err reads the error of a MsgReply, MsgFetched or MsgCopied. A nil m means that the broker is stopping.
func (m *Message) Err() error {
	switch {
	case m == nil:
		return raftgroup.ErrStopping
	case m.code >= uint64(len(errorsByCode)), m.code == codeFailed && m.text != "":
		return RemoteError(m.text)
	}
	return errorsByCode[m.code]
}

// NewAttach attaches a consumer. uncredited counts the consumer's deliveries that are not yet
// written to the socket. held lists the consumer's unacked messages or, for a no-ack consumer, its
// unwritten messages. When a Client resumes its session, it sends MsgAttach with the call number 0,
// and gets MsgCancelled if the attach fails.
func NewAttach(c queue.Consumer, uncredited int, held []entry.Range) *Message {
	return &Message{Kind: MsgAttach, Consumer: c, n: uint64(uncredited), Ranges: held}
}

// Uncredited returns the number of unwritten deliveries that a MsgAttach reports.
func (m *Message) Uncredited() int { return int(m.n) }

// NewAttachReply carries a consumer's precedence, which is its rank in the choice of a single active consumer. The
// leader also sends this reply, with the call number 0, when the precedence changes.
func NewAttachReply(id queue.ConsumerID, precedence uint64, err error) *Message {
	m := NewReply(err)
	m.Consumer = queue.Consumer{ID: id, Precedence: precedence}
	return m
}

// NewDetach detaches a consumer. Flag 2 of a MsgDetach marks NewTimeOut, and the flags 0 and 1 are unused.
func NewDetach(id queue.ConsumerID) *Message {
	return &Message{Kind: MsgDetach, Consumer: queue.Consumer{ID: id}}
}

// NewTimeOut tells the leader that a consumer has not acked in time (a consumer timeout). The leader stops delivering
// to the consumer, and its reply follows the last delivery. The caller then requeues the consumer's messages, and
// calls Client.Detach. The id is 0 if the messages came from basic.get, or if their consumer is detached already.
func NewTimeOut(q entry.QueueID, id queue.ConsumerID) *Message {
	return &Message{Kind: MsgDetach, Consumer: queue.Consumer{ID: id, Queue: q}, n: flagBits(false, false, true)}
}

// IsTimeOut reports whether m was created by NewTimeOut.
func (m *Message) IsTimeOut() bool { return m.Kind == MsgDetach && m.flag(2) }

// NewGet takes one message for a channel.
func NewGet(id queue.ChannelID, q entry.QueueID, noAck bool) *Message {
	return &Message{Kind: MsgGet, Channel: id, Queue: q, n: flagBits(noAck)}
}

// NoAck reports whether a MsgGet has its no-ack flag set.
func (m *Message) NoAck() bool { return m.flag(0) }

// NewGetReply carries one delivery, and the number of ready messages that remain.
func NewGetReply(one []queue.Delivery, bodies [][]byte, remaining uint64) *Message {
	return &Message{Kind: MsgReply, Deliveries: one, Bodies: bodies, n: remaining}
}

func (m *Message) remaining() uint64 { return m.n }

// NewClose closes a channel.
func NewClose(id queue.ChannelID) *Message { return &Message{Kind: MsgClose, Channel: id} }

// NewSentAway closes a channel whose broker has disconnected the client, because that broker stops, drains or fails.
// An auto-delete queue on disk then waits for a new consumer, instead of being deleted. Flag 0 marks such a
// MsgClose.
func NewSentAway(id queue.ChannelID) *Message {
	return &Message{Kind: MsgClose, Channel: id, n: flagBits(true)}
}

// IsSentAway reports whether m was created by NewSentAway.
func (m *Message) IsSentAway() bool { return m.Kind == MsgClose && m.flag(0) }

// NewDeadLetter rejects messages. The call is answered once their dead letters are in the target
// queues.
func NewDeadLetter(id queue.ChannelID, q entry.QueueID, ranges []entry.Range) *Message {
	return &Message{Kind: MsgDeadLetter, Channel: id, Queue: q, Ranges: ranges}
}

// NewAwaitDeadLetters builds a request that is answered once a queue's pending dead letters are in
// their target queues.
func NewAwaitDeadLetters(q entry.QueueID) *Message {
	return &Message{Kind: MsgAwaitDeadLetters, Queue: q}
}

// NewPurge removes a queue's ready messages.
func NewPurge(q entry.QueueID) *Message { return &Message{Kind: MsgPurge, Queue: q} }

// NewDelete deletes a queue. If the queue has pending dead letters, the leader answers ErrDeadLettering. The caller
// then waits with MsgAwaitDeadLetters, and asks again with deadLettered set, which skips that check.
func NewDelete(q entry.QueueID, ifUnused, ifEmpty, deadLettered bool) *Message {
	return &Message{Kind: MsgDelete, Queue: q, n: flagBits(ifUnused, ifEmpty, deadLettered)}
}

// Delete reads a MsgDelete.
func (m *Message) Delete() (ifUnused, ifEmpty, deadLettered bool) {
	return m.flag(0), m.flag(1), m.flag(2)
}

// NewRemovedReply answers a MsgPurge or MsgDelete with the number of ready messages that were removed.
func NewRemovedReply(messages uint64) *Message { return &Message{Kind: MsgReply, n: messages} }
func (m *Message) removed() uint64             { return m.n }

// NewTransfer transfers leadership to a broker.
func NewTransfer(to string) *Message  { return &Message{Kind: MsgTransfer, text: to} }
func (m *Message) transferTo() string { return m.text }

// NewHasMember asks whether a raft id is a member of the group.
func NewHasMember(id uint64) *Message { return &Message{Kind: MsgHasMember, n: id} }
func (m *Message) member() uint64     { return m.n }

// NewHasMemberReply answers a MsgHasMember.
func NewHasMemberReply(has bool) *Message { return &Message{Kind: MsgReply, n: flagBits(has)} }
func (m *Message) hasMember() bool        { return m.flag(0) }

// NewReadIndex asks the topology's leader for an index that covers all committed entries.
func NewReadIndex() *Message { return &Message{Kind: MsgReadIndex} }

// NewReadIndexReply answers a MsgReadIndex.
func NewReadIndexReply(index uint64) *Message { return &Message{Kind: MsgReply, n: index} }
func (m *Message) readIndex() uint64          { return m.n }

// NewNeeded asks for the members that the group needs in order to stay available.
func NewNeeded() *Message { return &Message{Kind: MsgNeeded} }

// NewNeededReply answers a MsgNeeded with the members' raft ids.
func NewNeededReply(ids []uint64) *Message { return &Message{Kind: MsgReply, numbers: ids} }
func (m *Message) needed() []uint64        { return m.numbers }

// Queues reads a MsgCount.
func (m *Message) Queues() []entry.QueueID { return convert[entry.QueueID](m.numbers) }
