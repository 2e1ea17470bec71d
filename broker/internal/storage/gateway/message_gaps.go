package gateway

import (
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file has the messages with which a replica repairs a damaged stream. It probes the other replicas for the
// chunks that it lacks. Each answers with a run of chunks, or with a gap: a range that it lacks too.

// ProbeRequest asks a broker with a replica of the group what its files hold.
type ProbeRequest struct {
	chunks.Probe
	// Members is the version of the cluster's member list from which the sender knows the group's replicas.
	Members uint64
}

// NewProbe returns a MsgFetch with a probe. The answer is a run, or a NewGapPiece.
func NewProbe(g entry.GroupID, call uint64, r ProbeRequest) *Message {
	return &Message{
		Kind: MsgFetch, Group: g, Call: call, Queue: r.Queue, n: flagBits(false, true),
		numbers: []uint64{r.At.Offset, uint64(r.Oldest), r.At.Segment, r.At.Slot, r.At.Position, 0, r.Members},
	}
}

// ProbeRequest reads a MsgFetch. It returns false if the message is no probe.
func (m *Message) ProbeRequest() (ProbeRequest, bool) {
	var n [7]uint64
	copy(n[:], m.numbers)
	at := chunks.Edge{Offset: n[0], Place: chunks.Place{Segment: n[2], Slot: n[3], Position: n[4]}}
	return ProbeRequest{chunks.Probe{Queue: m.Queue, Oldest: int64(n[1]), At: at}, n[6]}, m.Queue != 0 && m.flag(1)
}

// NewGapPiece answers a request for chunks with a gap. Its first four numbers describe an empty run.
func NewGapPiece(request *Message, gap chunks.Gap) *Message {
	m := NewPiece(request, 0, 0, nil)
	m.numbers = []uint64{0, 0, 0, 0, gap.To.Slot, gap.To.Position, gap.To.Offset, uint64(gap.Time)}
	return m
}

// Gap reads a MsgFetched. It returns false unless the message has a gap that ends after the given edge.
func (m *Message) Gap(from chunks.Edge) (chunks.Gap, bool) {
	var n [8]uint64
	copy(n[:], m.numbers)
	to := chunks.Edge{Place: chunks.Place{Segment: from.Segment, Slot: n[4], Position: n[5]}, Offset: n[6]}
	return chunks.Gap{From: from, To: to, Time: int64(n[7])}, to.Slot > from.Slot && to.Position > from.Position && to.Offset > from.Offset
}
