package gateway

import (
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file has the messages with which a replica repairs a damaged stream or entry. A stream's files (segments) hold its
// messages in chunks. The replica sends the other replicas a probe, which asks what their files hold at the place of
// the damage. Each answers with a run, which is a series of intact chunks, or with a gap, which is a series of
// chunks that it lacks too.
//
// A chunks.Edge names such a place: the boundary before a chunk. It consists of the segment, the numbers of chunks
// (Slot) and of bytes (Position) before the boundary, and the offset of the next message.

// ProbeRequest asks a broker with a replica of the group what its files hold.
type ProbeRequest struct {
	chunks.Probe
	// Members is the version of the sender's list of the cluster's members. If no replica on that list has the
	// chunks, the sender may give them up as lost. An outdated list might omit the one replica that has them, so a
	// receiver with a newer list refuses the probe.
	Members uint64
}

// NewProbe returns a MsgFetch with a probe. The answer comes from NewRunPiece or from NewGapPiece.
//
// The message has the layout of an ordinary request for chunks (NewFetchChunks), followed by r.Members. Flag 1 marks
// it as a probe. A probe doesn't use flag 0 (Wait) and the sixth number (MaxBytes), so they are false and 0.
func NewProbe(g entry.GroupID, call uint64, r ProbeRequest) *Message {
	return &Message{
		Kind: MsgFetch, Group: g, Call: call, Queue: r.Queue, n: flagBits(false, true),
		numbers: []uint64{r.At.Offset, uint64(r.Oldest), r.At.Segment, r.At.Slot, r.At.Position, 0, r.Members},
	}
}

// ProbeRequest reads the numbers that NewProbe has written. It returns false if the MsgFetch is no probe, that is,
// if it names no queue or lacks flag 1.
func (m *Message) ProbeRequest() (ProbeRequest, bool) {
	var n [7]uint64
	copy(n[:], m.numbers)
	at := chunks.Edge{Offset: n[0], Place: chunks.Place{Segment: n[2], Slot: n[3], Position: n[4]}}
	return ProbeRequest{chunks.Probe{Queue: m.Queue, Oldest: int64(n[1]), At: at}, n[6]}, m.Queue != 0 && m.flag(1)
}

// NewGapPiece answers a request for chunks with a gap. The first four numbers are where NewRunPiece describes a run,
// so they are 0. The next three are the edge at which the gap ends, and the last is chunks.Gap.Time.
func NewGapPiece(request *Message, gap chunks.Gap) *Message {
	m := NewPiece(request, 0, 0, nil)
	m.numbers = []uint64{0, 0, 0, 0, gap.To.Slot, gap.To.Position, gap.To.Offset, uint64(gap.Time)}
	return m
}

// Gap reads the numbers that NewGapPiece has written. The message doesn't say where the gap begins, so the caller
// passes the edge that it has asked about. Gap returns false unless the message has a gap that ends after that edge.
func (m *Message) Gap(from chunks.Edge) (chunks.Gap, bool) {
	var n [8]uint64
	copy(n[:], m.numbers)
	to := chunks.Edge{Place: chunks.Place{Segment: from.Segment, Slot: n[4], Position: n[5]}, Offset: n[6]}
	return chunks.Gap{From: from, To: to, Time: int64(n[7])}, to.Slot > from.Slot && to.Position > from.Position && to.Offset > from.Offset
}

// EntryRequest asks a replica for a whole entry of its log, which the sender's disk has damaged. Position.Term is 0
// if any committed entry at that index will do. Members is as in a ProbeRequest.
type EntryRequest struct {
	entry.Position
	Members uint64
}

// NewFetchEntry returns a MsgFetch with flag 3, which brokers understand from format level 8 on. The answer comes from
// NewEntryPiece.
func NewFetchEntry(g entry.GroupID, call uint64, r EntryRequest) *Message {
	return &Message{Kind: MsgFetch, Group: g, Call: call, n: flagBits(false, false, false, true), m: r.Members, numbers: []uint64{r.Term, r.Index}}
}

// EntryRequest reads what NewFetchEntry has written. It returns false for any other MsgFetch.
func (m *Message) EntryRequest() (EntryRequest, bool) {
	var n [2]uint64
	copy(n[:], m.numbers)
	return EntryRequest{entry.Position{Term: n[0], Index: n[1]}, m.m}, m.Queue == 0 && m.flag(3)
}

// NewEntryPiece returns the piece of an answer that carries e.Payload[from:to], and the entry's term and kind.
func NewEntryPiece(request *Message, e entry.Entry, from, to int) *Message {
	m := NewPiece(request, from, len(e.Payload), e.Payload[from:to])
	m.numbers = []uint64{e.Term, uint64(e.Kind)}
	return m
}

// Entry rebuilds an entry from any of its pieces, and the joined bytes of all.
func (m *Message) Entry(index uint64, payload []byte) entry.Entry {
	var n [2]uint64
	copy(n[:], m.numbers)
	return entry.Entry{Term: n[0], Index: index, Kind: uint8(n[1]), Payload: payload}
}
