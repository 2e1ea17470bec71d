package bodies

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
)

const (
	// runBytes is how much a StreamReader reads at once, unless a chunk is larger.
	runBytes = 256 << 10
	// pollTime is how long another broker waits for a new chunk before it answers that it has none.
	pollTime = time.Second
	// runTimeout bounds the wait for each piece of an answer with chunks. The other broker may have to read its disk.
	runTimeout = pollTime + 2*pieceTimeout
)

// StreamReader reads a stream's chunks in order, for one goroutine. It reads this broker's replica if there is
// one, and otherwise that of another broker. It can't tell a deleted stream from one without new messages.
type StreamReader struct {
	source  *Source
	group   entry.GroupID
	query   chunks.Query
	end     uint64 // the stream has reached this offset
	attempt int    // how many requests to other brokers have failed in a row
	gaps    int    // how many have met a gap since the last chunk
}

// StreamReader returns a reader that begins with the first chunk that ends after the offset, and is not older than
// the given time, in milliseconds of the Unix epoch.
func (s *Source) StreamReader(g entry.GroupID, q entry.QueueID, offset uint64, since int64) *StreamReader {
	return &StreamReader{source: s, group: g, query: chunks.Query{Queue: q, Offset: offset, Time: since, MaxBytes: runBytes, Retained: true}}
}

// StreamTime is like streamfiles.Copy.TimeAt. If this broker's replica doesn't tell, it fetches the chunk.
func (s *Source) StreamTime(ctx context.Context, g entry.GroupID, q entry.QueueID, offset uint64) (millis int64, known bool) {
	if files := s.StreamReader(g, q, offset, 0).local(); files != nil {
		if millis, known := files.TimeAt(q, offset); known {
			return millis, true
		}
	}
	if s.Peers == nil {
		return 0, false
	}
	from := s.chooseBroker(g, 0)
	if from == "" {
		return 0, false
	}
	run, err := s.fetchRun(ctx, from, g, groupmsg.ChunkRequest{Query: chunks.Query{Queue: q, Offset: offset, MaxBytes: 1}})
	if err != nil || len(run.Data) == 0 {
		return 0, false
	}
	return chunks.Chunk(run.Data).Time(), true
}

// End returns an offset that the stream had reached at the last Read.
func (r *StreamReader) End() uint64 { return r.end }

// Rewind makes the reader continue with the chunk that has the offset.
func (r *StreamReader) Rewind(offset uint64) { r.query.Offset, r.query.Hint = offset, chunks.Place{} }

// local returns this broker's replica, or nil if it has none that gets new entries.
func (r *StreamReader) local() *streamfiles.Copy {
	s := r.source
	if g := s.Groups.Get(r.group); g != nil && s.has(r.group) && (s.Peers == nil || s.Peers.KeepsReplica(r.group)) {
		return g.Streams()
	}
	return nil
}

// Await waits until Read will probably return a chunk. It outlasts the loss of other brokers, and fails only when ctx ends.
func (r *StreamReader) Await(ctx context.Context) error {
	for r.end <= r.query.Offset && ctx.Err() == nil {
		if files := r.local(); files != nil {
			if err := files.Await(ctx, r.query.Queue, r.query.Offset); !errors.Is(err, streamfiles.ErrClosed) {
				return err
			}
		}
		poll := groupmsg.ChunkRequest{Query: chunks.Query{Queue: r.query.Queue, Offset: r.query.Offset}, Wait: true}
		run, _ := r.readRemote(ctx, poll)
		r.end = run.End
	}
	return ctx.Err()
}

// Read returns the next chunks, in the buffer unless that is too small. It returns none if it would have to wait
// for a publish, or if another broker has failed to answer. Some of the chunks may be those of a jump.
//
// Errors: *streamfiles.Damage or *gapError, if only a replica that can't be reached may have the next chunk.
func (r *StreamReader) Read(ctx context.Context, buffer []byte) ([]byte, error) {
	run, err := r.read(ctx, buffer)
	for err == nil && isRestoredGap(run.Data) {
		r.Rewind(chunks.Chunk(run.Data).Next())
		run, err = r.read(ctx, buffer)
	}
	r.end = run.End
	if err != nil {
		return nil, err
	}
	if len(run.Data) == 0 {
		if run.End > r.query.Offset { // All messages up to the end are too old for the reader, or are removed.
			r.Rewind(run.End)
		}
		return nil, nil
	}
	run.Data = beforeRestoredGap(run.Data)
	r.query.Offset, r.query.Hint = run.Tail()
	r.query.Time = 0
	return run.Data, nil
}

// isRestoredGap reports whether a run begins with a chunk that stands for messages which a restored backup lacked.
func isRestoredGap(run []byte) bool {
	return len(run) > 0 && chunks.Chunk(run).IsLost() && !chunks.Chunk(run).IsJump()
}

// beforeRestoredGap returns the chunks that precede the first such chunk. It includes those of jumps, because a jump may
// have thousands, and each read verifies a whole run.
func beforeRestoredGap(run []byte) []byte {
	rest := run
	for len(rest) > 0 && !isRestoredGap(rest) {
		_, rest = chunks.Split(rest)
	}
	return run[:len(run)-len(rest)]
}

func (r *StreamReader) read(ctx context.Context, buffer []byte) (chunks.Run, error) {
	files, err := r.local(), streamfiles.ErrClosed
	if files != nil {
		var run chunks.Run
		if run, err = files.Read(r.query, buffer); err == nil {
			return run, nil
		}
	}
	run, failure := r.readRemote(ctx, groupmsg.ChunkRequest{Query: r.query})
	damage, damaged := errors.AsType[*streamfiles.Damage](err)
	if !damaged {
		return run, r.gapOfAll(failure)
	}
	files.RepairSoon(damage)
	if failure == nil {
		return run, nil
	}
	_ = files.Repair(ctx, damage) // It can rebuild an index alone. The next read reports what is left.
	if run, err = files.ReadBeyondLoss(ctx, r.query, buffer); errors.Is(err, streamfiles.ErrClosed) {
		return run, nil
	}
	return run, err
}

// gapOfAll returns the result of readRemote if that is a gap, and each other replica has had its turn. Otherwise it
// returns nil, so that the reader tries again.
func (r *StreamReader) gapOfAll(failure error) error {
	if _, isGap := errors.AsType[*gapError](failure); !isGap {
		return nil
	}
	r.gaps++
	if r.gaps < len(r.source.Peers.ReachableReplicas(r.group)) {
		return nil
	}
	return failure
}

// readRemote asks one other broker: the leader, or after failures the other replicas in turn. It pauses after a failure.
func (r *StreamReader) readRemote(ctx context.Context, request groupmsg.ChunkRequest) (run chunks.Run, err error) {
	s, err := r.source, gateway.ErrLaneBroken
	if s.Peers != nil {
		if from := s.chooseBroker(r.group, r.attempt); from != "" {
			run, err = s.fetchRun(ctx, from, r.group, request)
		}
	}
	if err != nil {
		r.attempt++
		_ = base.Sleep(ctx, pieceTimeout/10)
		return chunks.Run{}, err
	}
	if len(run.Data) > 0 {
		r.gaps = 0
	}
	if len(run.Data) == 0 && run.End <= request.Offset {
		r.attempt = 0 // That replica may be partitioned from the leader.
	}
	return run, nil
}

func (s *Source) fetchRun(ctx context.Context, from string, g entry.GroupID, request groupmsg.ChunkRequest) (chunks.Run, error) {
	a, err := s.Asker.Ask(ctx, gateway.Question{To: from, Request: s.Asker.NewRequest(g, request), Patience: runTimeout})
	if err != nil {
		return chunks.Run{}, fmt.Errorf("%s: %w", from, err)
	}
	if gap, isGap := a.Last.Gap(chunks.Edge{}); isGap {
		return chunks.Run{}, fmt.Errorf("%s: %w", from, &gapError{gap.To.Offset})
	}
	run := a.Last.Run(a.Bytes)
	if len(run.Data) > 0 {
		run.Data, err = streamfiles.Verified(run.Data)
	}
	return run, err
}

// FetchChunks implements streamfiles.Config.Fetch. It asks each other replica once.
func (s *Source) FetchChunks(ctx context.Context, g entry.GroupID, q chunks.Query, index uint64) (chunks.Run, error) {
	failure := errors.New("no other replica can be reached")
	if s.Peers == nil {
		return chunks.Run{}, failure
	}
	if err := s.Context.Err(); err != nil { // A stopping broker waits for a catch-up to end.
		return chunks.Run{}, err
	}
	for attempt := range len(s.Peers.ReachableReplicas(g)) {
		from := s.chooseBroker(g, attempt)
		switch run, err := s.fetchRun(ctx, from, g, groupmsg.ChunkRequest{Query: q, Index: index}); {
		case err != nil:
			failure = err
		case len(run.Data) > 0 && run.Place == q.Hint:
			return run, nil
		case index > 0:
			return chunks.Run{}, streamfiles.ErrGone
		default:
			failure = fmt.Errorf("%s doesn't have the chunk", from)
		}
	}
	return chunks.Run{}, failure
}

// sendRun answers another broker's request for chunks.
func (s *Source) sendRun(to string, m groupmsg.Message, request groupmsg.ChunkRequest) error {
	group := s.Groups.Get(m.Group)
	if group == nil || !s.has(m.Group) || group.Streams() == nil {
		return errIncompleteReplica
	}
	files := group.Streams()
	catchesUp := request.Index > 0
	if catchesUp {
		if err := errors.Join(group.AwaitApplied(request.Index), files.Flush()); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(s.Context, pollTime)
		_ = s.Throttle.Await(waiting) // After a longer wait, the mirror would give up.
		cancel()
	}
	if request.Wait {
		waiting, cancel := context.WithTimeout(s.Context, pollTime)
		_ = files.Await(waiting, request.Queue, request.Offset) // The answer shows whether there is a new chunk.
		cancel()
	}
	if request.MaxBytes > 0 {
		if !s.beginServing() {
			return gateway.ErrLaneBroken
		}
		defer s.endServing()
	}
	run, err := files.ReadBeyondLoss(s.Context, request.Query, nil)
	if damage, damaged := errors.AsType[*streamfiles.Damage](err); damaged {
		files.RepairSoon(damage)
		if gap, known := files.GapOf(damage); known {
			return s.sendPiece(to, m, groupmsg.GapPiece(gap))
		}
	}
	if err != nil {
		return err
	}
	if catchesUp {
		s.Throttle.Sent(len(run.Data))
	}
	return s.sendPieces(to, m, run)
}

// sendPieces sends a run, which may be empty.
func (s *Source) sendPieces(to string, m groupmsg.Message, run chunks.Run) error {
	for from := 0; ; from += pieceBytes {
		end := min(from+pieceBytes, len(run.Data))
		if err := s.sendPiece(to, m, groupmsg.RunPiece(run, from, end)); err != nil || end == len(run.Data) {
			return err
		}
	}
}
