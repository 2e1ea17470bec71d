package bodies

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
)

// StreamParts reads streams for a backup.
type StreamParts struct {
	Files *streamfiles.Copy
	Left  []queue.BackloggedStream // First advances

	run    chunks.Run // the last chunks that were read
	rest   []byte     // the end of that run, which is in no part yet
	newest int64      // the latest time of the chunks of the first stream so far
}

// Next returns the next part of the first stream that is left. Retention runs meanwhile, and a part
// then begins after the removed segments: see chunks.Part.
func (b *StreamParts) Next(ctx context.Context) (_ *chunks.Part, err error) {
	s := &b.Left[0]
	part := chunks.Part{Queue: s.Last.Queue}
	if s.First < s.Last.Next {
		if len(b.rest) == 0 {
			query := chunks.Query{Queue: part.Queue, Offset: s.First, MaxBytes: runBytes, Retained: true}
			if b.run, err = b.readStream(ctx, query, s.Last.Next); err != nil {
				return nil, err
			}
			b.rest = b.run.Data
		}
		data := firstPart(b.rest)
		b.rest = b.rest[len(data):]
		// Chunks from after the capture stay out, because the producers' highest ids don't cover them.
		for rest := data; len(rest) > 0 && chunks.Chunk(rest).First() < s.Last.Next; {
			s.First = chunks.Chunk(rest).Next()
			b.newest = max(b.newest, chunks.Chunk(rest).Time()) // In a backup, times never fall.
			chunks.Chunk(rest).SetTime(b.newest)
			_, rest = chunks.Split(rest)
			part.First, part.Chunks = chunks.Chunk(data).First(), data[:len(data)-len(rest)]
		}
	}
	if part.Chunks == nil {
		part = s.Last
		*b = StreamParts{Files: b.Files, Left: b.Left[1:]}
	}
	return &part, nil
}

// firstPart returns as many chunks as one part can take. A lost chunk has a part of its own.
func firstPart(run []byte) []byte {
	if good := chunks.BeforeLost(run); len(good) > 0 || len(run) == 0 {
		return good
	}
	lost, _ := chunks.Split(run)
	return lost
}

// readStream returns no chunks only if retention or a deletion has removed those before the offset "end". For the
// lost messages of a gap, it returns a lost chunk.
func (b *StreamParts) readStream(ctx context.Context, q chunks.Query, end uint64) (chunks.Run, error) {
	if err := b.Files.Flush(); err != nil {
		return chunks.Run{}, err
	}
	run, err := b.Files.Read(q, b.run.Data)
	damage, damaged := errors.AsType[*streamfiles.Damage](err)
	if !damaged {
		return run, err
	}
	failure := b.Files.Repair(ctx, damage) // It may fail because of another chunk.
	run, err = b.Files.Read(q, nil)
	if damage, damaged = errors.AsType[*streamfiles.Damage](err); !damaged {
		return run, err
	}
	gap, known := b.Files.GapOf(damage)
	if !known || gap.To.Offset <= q.Offset {
		return chunks.Run{}, cmp.Or(failure, err)
	}
	first := max(gap.From.Offset, q.Offset)
	if first >= end {
		return chunks.Run{}, nil
	}
	next := gap.To.Offset
	if run, err = streamfiles.ReadInGap(b.Files, q, gap); err != nil {
		return chunks.Run{}, err
	}
	if len(run.Data) > 0 {
		next = chunks.Chunk(run.Data).First()
	}
	if next <= first {
		return run, nil
	}
	records := min(min(next, end)-first, math.MaxUint32)
	return chunks.Run{Data: chunks.Lost(first, uint32(records), gap.Time)}, nil
}
