package streams

import (
	"context"
	"slices"
	"sync/atomic"
	"weak"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// A stream consists of chunks, a chunk of entries, and an entry of messages. A run is the chunks that one read
// returns. A batch is the deliveries that are taken from a run at one time. A Cursor holds a run, the position in it,
// and the latest batch. A mark is a delivery without a message, which tells a consumer its position.
//
// The Scanner keeps two positions. Scanner.Offset is the first offset that the consumer still needs. Cursor.next is how
// far the run is scanned, and may be lower, because a read begins with a whole chunk. For example, Offset is 102, and a
// chunk has an entry with the messages 100 and 101, and another with 102 to 104:
//
//  1. Next is asked for 2 items. It skips the first entry without unpacking it, and returns 102 and 103. Offset is then
//     104, and the run is "partial".
//  2. The next call goes on in the same Cursor, with 104. But the garbage collector may have taken that Cursor. The
//     call then reads the chunk again, and passes over the messages before 104.

// Selection says what a consumer gets of a stream.
type Selection struct {
	Queue       entry.QueueID
	Filter      chunks.Filter
	Selects     func(stored []byte) bool // a further filter, or nil
	WholeChunks bool                     // each item is a chunk, not a message
	KeepsValues bool                     // the batch includes the filter values, which a link needs
	Marks       *Marks
	Bookmark    *Bookmark
	// If End is not nil, the Scanner stores the stream's end there, as far as it is known, whenever it has read a
	// run.
	End *atomic.Uint64
}

// Scanner cuts a stream into batches for one consumer. One goroutine owns it.
type Scanner struct {
	Selection
	Reader  Reader
	Offset  uint64              // the consumer needs no message before this one
	OnReach func(offset uint64) // reports the consumer's progress
	Replay  Replay              // counts the work of each batch, so that a reader of old messages can be slowed

	// A consumer may wait for credit in the middle of a run, and for any time. The pointer is weak, so that the
	// garbage collector may take the run meanwhile. The flag "partial" says that the run was not scanned to its end;
	// the Scanner then reads a lost run again.
	kept    weak.Pointer[Cursor]
	partial bool
}

// Await waits until Next may find something.
func (s *Scanner) Await(ctx context.Context) error {
	if s.needsRun() {
		return s.Reader.Await(ctx)
	}
	return nil
}

// needsRun reports whether Next must read from the stream: no run is partly scanned, and no mark is due.
func (s *Scanner) needsRun() bool { return !s.partial && !s.Marks.IsDue(s.Offset) }

// Next returns a cursor whose batch has up to n items, or nil if there are none. The batch is valid until the next
// call. limitNow returns how much memory the batch may keep. A nil result doesn't mean that the stream has ended: the
// filter may have rejected the whole run.
func (s *Scanner) Next(ctx context.Context, n int64, limitNow func() Limit) (*Cursor, error) {
	at := s.cursor()
	if s.needsRun() {
		if found, err := s.readRun(ctx, at); !found {
			return nil, err
		}
	}
	at.clearBatch()
	limit := limitNow() // Other batches may have taken memory during the read.
	s.collect(at, int(min(n, s.Replay.MaxBatch())), limit)
	s.OnReach(s.Offset)
	s.Replay.Work += len(at.Stored) * DeliveryBytes
	s.partial = len(at.chunks)+len(at.entries)+len(at.messages) > 0
	switch {
	case len(at.Items) == 0:
		return nil, nil
	case at.Size() > limit.Run: // The run is too large to keep, so the batch gets copies.
		return at.detach(), nil
	}
	return at, nil
}

// cursor returns the kept Cursor. If that is gone, it returns a new one, and arranges that a partly scanned run is read
// again.
func (s *Scanner) cursor() *Cursor {
	if at := s.kept.Value(); at != nil {
		return at
	}
	at := new(Cursor)
	if s.partial {
		s.Reader.Rewind(s.Offset)
	}
	s.kept, s.partial = weak.Make(at), false
	return at
}

// readRun reads the stream's next run into the cursor, and reports whether there was one.
func (s *Scanner) readRun(ctx context.Context, at *Cursor) (found bool, _ error) {
	run, err := s.Reader.Read(ctx, at.buffer)
	if len(run) == 0 {
		if err == nil && s.Reader.End() > s.Offset { // The reader has skipped to the end.
			s.skipTo(s.Reader.End())
		}
		return false, err
	}
	at.buffer, at.chunks = run, run
	s.Replay.Work = len(run)
	if s.End != nil {
		s.End.Store(s.Reader.End())
	}
	return true, nil
}

// skipTo passes messages that retention has removed, or that are older than the consumer's start time. If the
// consumer gets marks and its offset is known, a mark reports the gap at once, because the next message may never
// come.
func (s *Scanner) skipTo(end uint64) {
	s.OnReach(end)
	if marks := s.Marks; marks.isLocated() {
		marks.reach(s.Offset, end)
		s.Offset = end
	}
}

// collect fills the batch with up to n deliveries. It works like three nested loops, over chunks, entries and messages.
// But it must be able to stop anywhere, and go on at the next call. So the Cursor holds the rest of each level, and
// each pass of the one loop takes one step.
func (s *Scanner) collect(at *Cursor, n int, limit Limit) {
	decompressed := false // the entry that this call unpacked last was compressed
	for len(at.Stored) < n && !at.isFull(limit) {
		switch {
		case s.Marks.IsDue(s.Offset):
			at.add(s.Marks.Take(s.Queue, s.Offset), Item{Offset: s.Bookmark.idOfMark(s.Offset), IsMark: true})
		case len(at.messages) > 0:
			s.scanMessage(at)
		case decompressed && len(at.Stored) > 0: // A batch keeps at most one decompressed entry in memory.
			return
		case len(at.entries) > 0:
			if unpacked := s.scanEntry(at); unpacked {
				decompressed = at.isUnpacked
			}
		case len(at.chunks) > 0:
			s.scanChunk(at)
		default: // The run is used up.
			return
		}
	}
}

// scanMessage takes the entry's next message. It adds the message to the batch, unless that lies before s.Offset or the
// filter rejects it.
func (s *Scanner) scanMessage(at *Cursor) {
	if at.next >= s.Offset && s.selects(at, at.messages[0]) {
		s.noteValue(at)
		at.add(at.messages[0], Item{Offset: at.next})
	}
	at.messages = at.messages[1:]
	at.next++
	if len(at.messages) == 0 {
		at.next = at.end // An entry that can't be unpacked yields one message for all its offsets.
	}
	s.Offset = max(s.Offset, at.next)
}

// scanEntry takes the chunk's next entry. It unpacks the entry, unless all its messages lie before s.Offset.
func (s *Scanner) scanEntry(at *Cursor) (unpacked bool) {
	var e chunks.Entry
	e, at.entries, _ = chunks.CutEntry(at.entries)
	at.value = at.values.Next()
	at.end = at.next + uint64(e.Records())
	if at.end <= s.Offset {
		at.next = at.end
		return false
	}
	at.unpack(e)
	return true
}

// scanChunk takes the run's next chunk. It skips the chunk, adds it whole to the batch, or opens its entries.
func (s *Scanner) scanChunk(at *Cursor) {
	var c chunks.Chunk
	c, at.chunks = chunks.Split(at.chunks)
	s.Marks.reach(s.Offset, c.First()) // A gap before the chunk makes a mark due.
	switch {
	case c.IsJump() || !s.Filter.MayMatch(c):
		s.Offset = c.Next()
	case s.WholeChunks:
		at.add(c.Delivered(), Item{Offset: c.First(), Records: c.Records()})
		s.Offset = c.Next()
	default:
		at.entries, at.values, at.next = c.Entries(), c.Values(), c.First()
		s.Offset = max(s.Offset, c.First())
	}
}

// noteValue gives a link the filter value of the batch's next message, because the link's destination may be a
// stream. Other clients get the message as it was published.
func (s *Scanner) noteValue(at *Cursor) {
	if len(at.value) == 0 || !s.KeepsValues {
		return
	}
	if at.Values == nil {
		at.Values = FilterValues{}
	}
	at.Values[uint64(len(at.Stored))] = string(at.value)
	at.valueBytes += len(at.value)
}

// selects reports whether the consumer's filter selects a message of a chunk that may match.
func (s *Scanner) selects(at *Cursor, stored []byte) bool {
	f := &s.Filter
	if s.Selects != nil && !s.Selects(stored) {
		return false
	}
	if len(f.Values) == 0 {
		return true
	}
	if value, ok := convert.FilterValue(stored); ok {
		return slices.Contains(f.Values, string(value))
	}
	// The message contains no filter value. It is selected if the consumer wants such messages (Unfiltered), or if
	// it came by the stream protocol, and so has no routing key. That protocol sends the value beside the message,
	// and leaves the exact filtering to the client.
	return f.Unfiltered || at.decoder.Decode(stored, -1).RoutingKey == nil
}
