package groupmsg

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// Piece is one part of a replica's answer. Send it with Message.Answer.
//
// Some answers also describe their data. As with a Reply, only the asking broker knows how to read that description.
// So each has a constructor, and a method of Piece that undoes it.
type Piece struct {
	// Offset is where Data begins in the whole answer.
	Offset int
	// Total is the size of the whole answer. It is 0 for a BodyRequest, whose sender knows the size.
	Total int
	Data  []byte

	description []uint64
	ofBacklog   bool   // the piece answers a CopyRequest
	step        uint64 // that request's Seq
	code        uint64 // these two encode the error
	text        string
}

func (p Piece) frame() frame {
	f := frame{
		kind: kindFetched, seq: p.step, n: uint64(p.Offset), m: uint64(p.Total), data: p.Data,
		numbers: p.description, code: p.code, text: p.text,
	}
	if p.ofBacklog {
		f.kind = kindCopied
	}
	return f
}

func (f *frame) piece() Piece {
	return Piece{
		Offset: int(f.n), Total: int(f.m), Data: f.data,
		description: f.numbers, ofBacklog: f.kind == kindCopied, step: f.seq, code: f.code, text: f.text,
	}
}

// Answer returns the message that carries a piece of the answer to the request m.
func (m Message) Answer(p Piece) Message {
	request, isCopy := m.Body.(CopyRequest)
	p.ofBacklog, p.step = isCopy, request.Seq
	return Message{Group: m.Group, Call: m.Call, Body: p}
}

// Failure returns the message that ends the answer to the request m with an error.
func (m Message) Failure(err error) Message {
	p := Piece{code: codeFailed, text: err.Error()}
	if _, isCopy := m.Body.(CopyRequest); !isCopy && errors.Is(err, log.ErrNotFound) {
		p.code = codeNoMessage
	}
	return m.Answer(p)
}

// Answers reports whether a piece belongs to a request. REQUIRES: their messages have the same Call.
func (p Piece) Answers(request Body) bool {
	ofBacklog, _ := request.(CopyRequest)
	return p.step == ofBacklog.Seq
}

// Err returns the error from Message.Failure, or nil. ErrNoMessage stands for log.ErrNotFound.
func (p Piece) Err() error { return errorOf(p.code, p.text) }

// RunPiece returns the piece that carries run.Data[from:to]. Every piece also says where the run lies.
func RunPiece(run chunks.Run, from, to int) Piece {
	return Piece{
		Offset: from, Total: len(run.Data), Data: run.Data[from:to],
		description: []uint64{run.Segment, run.Slot, run.Position, run.End},
	}
}

// Run rebuilds a run from any of its pieces, and the joined bytes of all.
func (p Piece) Run(data []byte) chunks.Run {
	var n [4]uint64
	copy(n[:], p.description)
	return chunks.Run{Place: chunks.Place{Segment: n[0], Slot: n[1], Position: n[2]}, End: n[3], Data: data}
}

// GapPiece answers a request for chunks with a gap. The first four numbers are where RunPiece describes a run.
func GapPiece(gap chunks.Gap) Piece {
	return Piece{description: []uint64{0, 0, 0, 0, gap.To.Slot, gap.To.Position, gap.To.Offset, uint64(gap.Time)}}
}

// Gap undoes GapPiece. The piece doesn't say where the gap begins, so the caller passes the edge that it has asked
// about. Gap returns false unless the piece has a gap that ends after that edge.
func (p Piece) Gap(from chunks.Edge) (chunks.Gap, bool) {
	var n [8]uint64
	copy(n[:], p.description)
	to := chunks.Edge{Place: chunks.Place{Segment: from.Segment, Slot: n[4], Position: n[5]}, Offset: n[6]}
	return chunks.Gap{From: from, To: to, Time: int64(n[7])}, to.Slot > from.Slot && to.Position > from.Position && to.Offset > from.Offset
}

// EntryState describes the entry in an answer.
type EntryState struct {
	IsDamaged   bool // the payload comes from log.Remains.Pack
	IsCommitted bool // counts only for a damaged entry
}

// EntryPiece returns the piece that carries e.Payload[from:to], and the entry's term, kind and state.
func EntryPiece(e entry.Entry, state EntryState, from, to int) Piece {
	description := []uint64{e.Term, uint64(e.Kind)}
	if state.IsDamaged {
		description = append(description, flagBits(true, state.IsCommitted))
	}
	return Piece{Offset: from, Total: len(e.Payload), Data: e.Payload[from:to], description: description}
}

// Entry rebuilds an entry from any of its pieces, and the joined bytes of all.
func (p Piece) Entry(index uint64, payload []byte) (entry.Entry, EntryState) {
	var n [3]uint64
	copy(n[:], p.description)
	return entry.Entry{Term: n[0], Index: index, Kind: uint8(n[1]), Payload: payload}, EntryState{n[2]&1 != 0, n[2]&2 != 0}
}

// BacklogSize holds the totals of a backlog. Delayed counts the messages that wait for their time or for a retry.
// Returned counts the requeued messages that have a queue.RetryState; it has nothing to do with basic.return.
type BacklogSize struct{ Messages, Bytes, Delayed, Returned uint64 }

// SizePiece answers a CopyRequest that opens or completes a backlog.
func SizePiece(s BacklogSize) Piece {
	p := Piece{description: []uint64{s.Messages, s.Bytes}}
	if s.Delayed > 0 || s.Returned > 0 {
		p.description = append(p.description, s.Delayed, s.Returned)
	}
	return p
}

// BacklogSize undoes SizePiece. Errors: ErrMalformed.
func (p Piece) BacklogSize() (BacklogSize, error) {
	var n [4]uint64
	if copy(n[:], p.description) < 2 {
		return BacklogSize{}, ErrMalformed
	}
	return BacklogSize{n[0], n[1], n[2], n[3]}, nil
}
