package groupmsg

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// The four questions to the leader about a stream share a kind. DescribeStream has none of these flags.
const (
	searchFlag    = 0
	namesFlag     = 1
	retentionFlag = 6 // also set in the answer
	// foundFlag is set in the answer to a search.
	foundFlag = 2
)

func (f *frame) streamQuestion() Body {
	switch {
	case f.flag(retentionFlag):
		return AskRetention{Queue: f.queue, Offsets: f.numbers}
	case f.flag(namesFlag):
		return AskNames{Queue: f.queue}
	case f.flag(searchFlag):
		return SearchStream{Queue: f.queue, Since: int64(f.m)}
	}
	return DescribeStream{Queue: f.queue, Name: f.text}
}

// DescribeStream asks for a stream's queue.StreamInfo.
type DescribeStream struct {
	Queue entry.QueueID
	// Name selects a consumer's stored offset, or a producer's sequence number.
	Name string
}

func (d DescribeStream) frame() frame { return frame{kind: kindStream, queue: d.Queue, text: d.Name} }

// Stream answers a DescribeStream.
type Stream struct{ Info queue.StreamInfo }

func (s Stream) Reply() *Reply {
	i := &s.Info
	f := frame{
		n:       flagBits(i.HasOffset, i.HasSequence, false, i.LacksRoom),
		numbers: []uint64{i.First, i.Next, i.LastChunk, uint64(i.Newest), i.Bytes, i.Segments, i.Offset, i.Sequence},
	}
	// The turn is optional. The jumps follow it, each as two offsets.
	if i.Turn > 0 || i.Jumps != "" {
		f.numbers = append(f.numbers, i.Turn)
	}
	for first, next := range i.Jumps.All() {
		f.numbers = append(f.numbers, first, next)
	}
	return &Reply{f}
}

func (r *Reply) Stream() Stream {
	f := &r.packed
	var n [9]uint64
	var jumps chunks.Jumps
	for rest := f.numbers[copy(n[:], f.numbers):]; len(rest) >= 2; rest = rest[2:] {
		jumps = jumps.With(rest[0], rest[1])
	}
	return Stream{queue.StreamInfo{
		First: n[0], Next: n[1], LastChunk: n[2], Newest: int64(n[3]), Bytes: n[4], Segments: n[5],
		Offset: n[6], Sequence: n[7], HasOffset: f.flag(0), HasSequence: f.flag(1), Turn: n[8],
		LacksRoom: f.flag(3), Jumps: jumps,
	}}
}

// AskNames asks for the numbers that a stream stores under names: an offset for each named consumer, and the highest
// sequence number for each named producer.
type AskNames struct{ Queue entry.QueueID }

func (a AskNames) frame() frame { return frame{kind: kindStream, queue: a.Queue, n: 1 << namesFlag} }

// Names answers an AskNames.
type Names struct {
	Info queue.StreamInfo
	All  []chunks.Named
}

// Reply encodes the list as a chunks.Part that holds nothing else.
func (n Names) Reply() *Reply {
	r := Stream{n.Info}.Reply()
	r.packed.text = string((&chunks.Part{Names: n.All}).Append(nil))
	return r
}

func (r *Reply) Names() (Names, error) {
	part, err := chunks.ParsePart([]byte(r.packed.text))
	return Names{Info: r.Stream().Info, All: part.Names}, err
}

// SearchStream asks for the first chunk that is not older than Since, in Unix milliseconds.
type SearchStream struct {
	Queue entry.QueueID
	Since int64
}

func (s SearchStream) frame() frame {
	return frame{kind: kindStream, queue: s.Queue, n: 1 << searchFlag, m: uint64(s.Since)}
}

// Found answers a SearchStream. The leader finds only the file that holds the chunk.
type Found struct {
	Offset    uint64 // the file's first
	ChunkTime int64  // the lowest to accept from there on
}

func (f Found) Reply() *Reply {
	return &Reply{frame{n: 1 << foundFlag, m: f.Offset, seq: uint64(f.ChunkTime)}}
}

func (r *Reply) Found() Found { return Found{Offset: r.packed.m, ChunkTime: int64(r.packed.seq)} }

// AskRetention asks how close a stream's retention is to removing the messages at some offsets.
type AskRetention struct {
	Queue   entry.QueueID
	Offsets []uint64
}

func (a AskRetention) frame() frame {
	return frame{kind: kindStream, queue: a.Queue, n: 1 << retentionFlag, numbers: a.Offsets}
}

// Retention answers an AskRetention. Used has a fraction for each offset, which says how much of the stream's limit on
// size or age is used up for that message: from 0 for a message that is safe, to 1 for a message that is removed.
type Retention struct{ Used []float64 }

func (r Retention) Reply() *Reply {
	f := frame{n: 1 << retentionFlag}
	for _, fraction := range r.Used {
		f.numbers = append(f.numbers, math.Float64bits(fraction))
	}
	return &Reply{f}
}

func (r *Reply) Retention() (all Retention) {
	for _, bits := range r.packed.numbers {
		all.Used = append(all.Used, math.Float64frombits(bits))
	}
	return all
}
