package groupmsg

import (
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The requests of this file go to any broker with a replica of the group, which answers with one Piece or more. All
// but CopyRequest share a kind. Those for a stream name its queue, and these flags mark two others.
const (
	probeFlag = 1
	entryFlag = 3
)

func (f *frame) fetch() Body {
	switch {
	case f.queue != 0 && f.flag(probeFlag):
		return f.probeRequest()
	case f.queue != 0:
		return f.chunkRequest()
	case f.flag(entryFlag):
		return f.entryRequest()
	}
	refs, err := f.refs()
	if err != nil {
		return nil
	}
	return BodyRequest{Refs: refs}
}

// BodyRequest asks for message bodies. The answer holds them one after another.
type BodyRequest struct{ Refs []entry.Ref }

func (r BodyRequest) frame() frame { return frame{kind: kindFetch, numbers: numbersOfRefs(r.Refs)} }

// ChunkRequest asks for a stream's chunks, which are the batches in which a stream stores its messages. The answer is
// a run, that is, consecutive chunks of one file (RunPiece), or a gap (GapPiece).
type ChunkRequest struct {
	chunks.Query
	// Index is the log index that the replica must have applied before it answers, or 0.
	Index uint64
	// Wait lets the replica wait for a while, if it has no message at the offset yet.
	Wait bool
}

func (r ChunkRequest) frame() frame {
	return frame{
		kind: kindFetch, queue: r.Queue, n: flagBits(r.Wait, false, r.Retained), m: r.Index,
		numbers: []uint64{r.Offset, uint64(r.Time), r.Hint.Segment, r.Hint.Slot, r.Hint.Position, uint64(r.MaxBytes)},
	}
}

func (f *frame) chunkRequest() ChunkRequest {
	var n [6]uint64
	copy(n[:], f.numbers)
	query := chunks.Query{
		Queue:    f.queue,
		Offset:   n[0],
		Time:     int64(n[1]),
		Hint:     chunks.Place{Segment: n[2], Slot: n[3], Position: n[4]},
		MaxBytes: int(min(n[5], math.MaxInt32)),
		Retained: f.flag(2),
	}
	return ChunkRequest{Query: query, Index: f.m, Wait: f.flag(0)}
}

// ProbeRequest asks what a replica's files hold at the place where the sender's stream is damaged. The answer is a run
// of intact chunks (RunPiece), or a series of chunks that the replica lacks too (GapPiece). If the request names a
// stripe, the run's bytes are chunks.Finding.Remains. Release 0.7.0 ignores the stripe, and its answer then vouches for
// no sector.
type ProbeRequest struct {
	chunks.Probe
	// Members is the version of the sender's list of the cluster's members. If no replica on that list has the
	// chunks, the sender may give them up as lost. An outdated list might omit the one replica that has them, so a
	// receiver with a newer list refuses the probe.
	Members uint64
}

// A probe has the numbers of a ChunkRequest, with Stripe for MaxBytes, followed by Members.
func (r ProbeRequest) frame() frame {
	return frame{
		kind: kindFetch, queue: r.Queue, n: 1 << probeFlag,
		numbers: []uint64{r.At.Offset, uint64(r.Oldest), r.At.Segment, r.At.Slot, r.At.Position, r.Stripe, r.Members},
	}
}

func (f *frame) probeRequest() ProbeRequest {
	var n [7]uint64
	copy(n[:], f.numbers)
	at := chunks.Edge{Offset: n[0], Place: chunks.Place{Segment: n[2], Slot: n[3], Position: n[4]}}
	return ProbeRequest{chunks.Probe{Queue: f.queue, Oldest: int64(n[1]), At: at, Stripe: n[5]}, n[6]}
}

// EntryRequest asks for a whole entry of the log, which the sender's disk has damaged. It needs format level 8.
// Position.Term is 0 if any committed entry at that index will do. Members is as in a ProbeRequest. The answer comes
// from EntryPiece.
type EntryRequest struct {
	entry.Position
	Members uint64
}

func (r EntryRequest) frame() frame {
	return frame{kind: kindFetch, n: 1 << entryFlag, m: r.Members, numbers: []uint64{r.Term, r.Index}}
}

func (f *frame) entryRequest() EntryRequest {
	var n [2]uint64
	copy(n[:], f.numbers)
	return EntryRequest{entry.Position{Term: n[0], Index: n[1]}, f.m}
}

// CopyRequest is one step in reading a group's backlog, that is, all messages of the selected queues. All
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
	// answer to that request has the backlog's final size.
	Follow, Complete bool
	// Close ends the reading. KeepAlive keeps the backlog open while the backup reads other groups. Neither request
	// gets an answer.
	Close, KeepAlive bool
}

// BacklogPart splits a group's backlog in two: the queues that are leaving the group, and the rest. The zero value
// selects all queues.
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

func (r CopyRequest) frame() frame {
	return frame{
		kind: kindCopy, seq: r.Seq, m: r.Index, text: r.Selected.Vhost, data: []byte(r.Selected.Queue),
		numbers: convert[uint64](r.Part.Leaving), n: flagBits(r.Close, r.KeepAlive, r.Part.OnlyLeaving, r.Follow, r.Complete),
	}
}

func (f *frame) copyRequest() CopyRequest {
	return CopyRequest{
		Seq: f.seq, Index: f.m, Selected: topology.Selection{Vhost: f.text, Queue: string(f.data)},
		Part: BacklogPart{convert[entry.QueueID](f.numbers), f.flag(2)}, Close: f.flag(0), KeepAlive: f.flag(1),
		Follow: f.flag(3), Complete: f.flag(4),
	}
}
