package gateway

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
)

// This file has the constructors and readers of the messages that read from another broker's replica. MsgFetch reads
// single bodies. MsgCopy reads a backlog, that is, all messages of the selected queues, for a backup. Package bodies
// uses both.

// ErrBodyUnavailable is wrapped by the errors of a read that has waited in vain: this broker's replica of the group
// lags, or no other replica answers. Another broker may have the body.
var ErrBodyUnavailable = errors.New("broker: the message is not available on this broker")

// NewFetch returns a request for message bodies, addressed to a broker that has a replica of the group.
// The answer, a MsgFetched, holds the concatenated bodies.
func NewFetch(g entry.GroupID, call uint64, refs []entry.Ref) *Message {
	m := &Message{Kind: MsgFetch, Group: g, Call: call}
	for _, ref := range refs {
		m.numbers = append(m.numbers, ref.Index, uint64(ref.Offset), uint64(ref.Size))
	}
	return m
}

// Refs reads a MsgFetch. ok is false if the message is malformed.
func (m *Message) Refs() (refs []entry.Ref, ok bool) {
	for n := m.numbers; len(n) >= 3; n = n[3:] {
		refs = append(refs, entry.Ref{Index: n[0], Offset: uint32(n[1]), Size: uint32(n[2])})
	}
	return refs, len(m.numbers)%3 == 0
}

// CopyRequest is one step in reading a group's backlog from another broker. The messages of all
// steps have the same Message.Call.
type CopyRequest struct {
	// Seq numbers the requests that get an answer. Request 1 opens the backlog of the selected queues,
	// once the receiver has applied the log up to CopyRequest.Index. Each later request gets the next
	// messages, encoded by package backupfile. An empty answer marks the end.
	Seq, Index uint64
	Selected   topology.Selection
	Part       BacklogPart
	// If request 1 sets Follow, the backlog also includes the messages that arrive after it was opened. A later
	// request ends that by setting Complete; its Index is the log index that the backlog must reach first. The
	// answer to that request has the backlog's final size. Brokers understand both flags from format level 5 on.
	Follow, Complete bool
	// Close ends the reading. KeepAlive keeps the backlog open while the backup reads other groups. Neither request
	// gets an answer.
	Close, KeepAlive bool
}

// BacklogPart splits a group's backlog in two: the queues that are leaving the group, and the rest. The zero value
// selects all queues. Brokers understand other values from format level 4 on.
//
// A backup must capture a relocated queue in its old group first. In the opposite order, a message that changes
// groups between the two captures would be in neither. But if two groups exchange queues, neither can go first as a
// whole. The backup then captures the leaving queues of both groups first, and the rest afterwards.
type BacklogPart struct {
	Leaving     []entry.QueueID // in ascending order
	OnlyLeaving bool            // false selects the rest
}

// Has reports whether a queue belongs to the part.
func (p BacklogPart) Has(q entry.QueueID) bool {
	_, leaving := slices.BinarySearch(p.Leaving, q)
	return leaving == p.OnlyLeaving
}

// NewCopy returns a MsgCopy that carries a CopyRequest. The answer is a MsgCopied.
func NewCopy(g entry.GroupID, call uint64, r CopyRequest) *Message {
	return &Message{
		Kind: MsgCopy, Group: g, Call: call, seq: r.Seq, m: r.Index, text: r.Selected.Vhost, data: []byte(r.Selected.Queue),
		numbers: convert[uint64](r.Part.Leaving), n: flagBits(r.Close, r.KeepAlive, r.Part.OnlyLeaving, r.Follow, r.Complete),
	}
}

// CopyRequest reads a MsgCopy.
func (m *Message) CopyRequest() CopyRequest {
	return CopyRequest{
		Seq: m.seq, Index: m.m, Selected: topology.Selection{Vhost: m.text, Queue: string(m.data)},
		Part: BacklogPart{m.Queues(), m.flag(2)}, Close: m.flag(0), KeepAlive: m.flag(1),
		Follow: m.flag(3), Complete: m.flag(4),
	}
}

// NewPiece returns a MsgFetched or MsgCopied that carries one part of an answer. The part starts at
// the given offset. The argument total is the size of the whole answer. That size is 0 in the answer
// to a MsgFetch for bodies, because the requesting broker already knows it.
func NewPiece(request *Message, offset, total int, data []byte) *Message {
	m := &Message{Kind: MsgFetched, Group: request.Group, Call: request.Call, seq: request.seq, n: uint64(offset), m: uint64(total), data: data}
	if request.Kind == MsgCopy {
		m.Kind = MsgCopied
	}
	return m
}

// Piece reads a MsgFetched or MsgCopied. The method Answers reports whether such a message belongs
// to a given request.
func (m *Message) Piece() (offset, total int, data []byte) { return int(m.n), int(m.m), m.data }
func (m *Message) Answers(request *Message) bool {
	return m.Call == request.Call && m.seq == request.seq
}

// NewFailedPiece ends the answer to a MsgFetch or MsgCopy with an error.
func NewFailedPiece(request *Message, err error) *Message {
	m := NewPiece(request, 0, 0, nil)
	m.code, m.text = codeFailed, err.Error()
	if request.Kind == MsgFetch && errors.Is(err, log.ErrNotFound) {
		m.code = codeNoMessage
	}
	return m
}

// BacklogSize holds the totals of a backlog. Delayed counts the messages that wait for their time or for a retry.
// Returned counts the requeued messages that have a queue.RetryState; it has nothing to do with basic.return.
type BacklogSize struct{ Messages, Bytes, Delayed, Returned uint64 }

// NewBacklogSize answers the first MsgCopy.
func NewBacklogSize(request *Message, s BacklogSize) *Message {
	m := NewPiece(request, 0, 0, nil)
	m.numbers = []uint64{s.Messages, s.Bytes}
	if s.Delayed > 0 || s.Returned > 0 { // Both are 0 below format level 3.
		m.numbers = append(m.numbers, s.Delayed, s.Returned)
	}
	return m
}

// BacklogSize reads the answer to the first MsgCopy. Errors: ErrMalformed.
func (m *Message) BacklogSize() (BacklogSize, error) {
	var n [4]uint64
	if copy(n[:], m.numbers) < 2 {
		return BacklogSize{}, ErrMalformed
	}
	return BacklogSize{n[0], n[1], n[2], n[3]}, nil
}
