package queue

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// A stream is a queue whose messages lie in files of their own, called segments, and never reach the Dispatcher. A
// segment consists of chunks, and a chunk is a run of messages in the format of the stream protocol. That protocol
// calls one message, or a client's batch of messages, an entry. This file says "chunk entry" for that, and "log
// entry" for an entry of the group's log.
//
// While the machine applies a log entry, it collects each stream's new messages in an open chunk. It finishes that
// chunk (it "seals" it, which is unrelated to a relocation's seal) when the chunk is full or the log entry ends,
// and decides in which segment the chunk lies. The caller of Apply gets the chunk in Effects.Streams, and writes
// it. The machine keeps only the list of segments, and no reference to the log entry.
//
// A message may have a filter value, by which readers select messages. A chunk's filter is a summary of the values in
// that chunk, so a reader can skip the chunks that have nothing for it. For the messages of an op AppendClaimed, the
// chunk also stores the values themselves.
//
// A stream also remembers numbers under names that its clients choose: the offsets that readers have stored, and each
// producer's highest message id. Two more kinds of number keep a client that was replaced from disturbing its
// successor. A claim identifies the one client that may use a producer's name, and a turn is the time in which one
// single active consumer reads. stream_epochs.go explains both.

const (
	// maxChunkBytes keeps a chunk within the frames that the stream protocol's clients accept.
	maxChunkBytes = 512 << 10
	// A reader can skip only whole chunks, so small chunks filter better. A chunk that stores its filter values
	// (see applyAppend) is sealed after the op that brings it to filteredEntries chunk entries.
	filteredEntries = 100
	// MaxSegmentBytes is the largest StreamSettings.SegmentBytes.
	MaxSegmentBytes = 3_000_000_000
	// MaxStreamNames bounds a stream's stored offsets, and likewise its producers, turns and claims.
	MaxStreamNames = 10_000
)

// StreamSettings makes a queue a stream, unless it is the zero value.
type StreamSettings struct {
	// SegmentBytes is the size from which a segment gets no further chunk.
	SegmentBytes uint64
	// MaxBytes bounds all segments but the last one together.
	MaxBytes uint64
	// A segment is removed when its newest message is MaxAge old; 0 means never. A segment whose oldest message has
	// that age gets no further chunk.
	MaxAge      time.Duration
	FilterBytes uint8 // the size of a chunk's filter
}

// Enabled reports whether the settings make a stream.
func (s StreamSettings) Enabled() bool { return s.SegmentBytes > 0 }

// LimitsBytes reports whether the settings make a stream that removes segments because of its size.
func (s StreamSettings) LimitsBytes() bool { return s.Enabled() && s.MaxBytes < math.MaxUint64 }

// streamState is the extra state of a stream.
type streamState struct {
	chunks.Stream
	bytes     uint64         // of all segments
	lastChunk uint64         // the first offset of the newest chunk
	jumps     chunks.Jumps   // includes those that retention has removed
	offsets   namedNumbers   // the offset that readers have stored under each name
	producers namedNumbers   // the highest message id of each named producer of the stream protocol
	turns     namedNumbers   // for each name of single active consumers, the log index at which its latest turn began
	claims    namedNumbers   // for each producer's name, the number of the client that may use it: see stream_epochs.go
	open      chunks.Builder // Invariant: it is empty between two log entries.
}

// namedNumbers remembers a number for each of at most MaxStreamNames names.
type namedNumbers map[string]namedNumber

type namedNumber struct {
	value uint64
	used  uint64 // the index of the log entry that set the value
}

// set stores a name's number. If the map is full, it first forgets the least recently set tenth of the names, and
// returns them. That costs O(names × log names), but happens rarely. If it forgot only the oldest name, each new name
// would cost a search of all names, and a client with many names could stall the group.
func (n namedNumbers) set(name []byte, number namedNumber) (forgotten []string) {
	if _, known := n[string(name)]; !known && len(n) >= MaxStreamNames {
		byAge := slices.SortedFunc(maps.Keys(n), func(a, b string) int {
			return cmp.Or(cmp.Compare(n[a].used, n[b].used), cmp.Compare(a, b))
		})
		forgotten = byAge[:MaxStreamNames/10]
		for _, old := range forgotten {
			delete(n, old)
		}
	}
	n[string(name)] = number
	return forgotten
}

// initStream prepares a queue whose settings are known.
func (q *queueState) initStream() {
	if q.settings.Stream.Enabled() {
		q.stream = &streamState{offsets: namedNumbers{}, producers: namedNumbers{}, turns: namedNumbers{}, claims: namedNumbers{}}
	}
}

// retained returns the number of a stream's messages, or 0 for another queue.
func (q *queueState) retained() uint64 {
	if q.stream == nil {
		return 0
	}
	return q.stream.jumps.Messages(q.stream.First(), q.stream.Next)
}

// streamWriter owns the open chunks and the retention of a group's streams, and applies their ops.
type streamWriter struct {
	current  *currentEntry
	queues   *queueSet
	sessions *sessionTable

	skew     int64         // the wall clock's lead over the group's clock, in ms: see stream_time.go
	unsealed []*queueState // the streams that may have an open chunk
	trimDue  int64         // no segment expires before this time; not part of the replicated state
}

// builder returns the open chunk of a stream. If about this many more bytes don't fit into that chunk, builder first
// seals it, and returns an empty one.
func (sw *streamWriter) builder(q *queueState, bytes int, fx *Effects) *chunks.Builder {
	if !q.stream.open.Fits(bytes, int(min(maxChunkBytes, q.settings.Stream.SegmentBytes))) {
		sw.seal(q, fx)
	}
	if q.stream.open.Empty() {
		sw.unsealed = append(sw.unsealed, q)
	}
	return &q.stream.open
}

// put adds an enqueued message to a stream.
func (sw *streamWriter) put(q *queueState, op *Op, fx *Effects) {
	encoded := sw.current.contentOf(op)
	content, err := entry.ParseContent(encoded)
	if err != nil {
		// Store a malformed content as the body of a message. Two zero bytes encode "no properties".
		content = entry.Content{Properties: []byte{0, 0}, Body: encoded}
	}
	message := convert.Message{Exchange: content.Exchange, RoutingKey: content.RoutingKey, Properties: content.Properties, Sections: content.Sections, Body: content.Body}
	// The callback appends the message in the encoding of AMQP 1.0, and also returns its filter value, if any.
	sw.builder(q, len(encoded), fx).AddMessage(func(dst []byte) ([]byte, chunks.Value) {
		extended := convert.AppendAMQP10(dst, &message)
		if !bytes.Contains(message.Properties, []byte(convert.FilterKey)) { // This is far cheaper than parsing.
			return extended, nil
		}
		if value, ok := convert.FilterValue(extended[len(dst):]); ok {
			return extended, value
		}
		return extended, nil
	}, int(q.settings.Stream.FilterBytes))
}

// apply applies an op that only a stream takes. The queue may be nil.
//
// Two ops add messages. Append always does. AppendClaimed carries its client's number (op.Number), and adds
// nothing if another client has claimed the producer's name (op.name) with the op ClaimProducer.
func (sw *streamWriter) apply(ordinal int, q *queueState, op *Op, fx *Effects) {
	switch {
	case q == nil || q.stream == nil:
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: NoQueue})
	// A producer without a name has no claim to check. It sends AppendClaimed only to have its filter values
	// stored.
	case op.Kind == Append, op.Kind == AppendClaimed && len(op.name) == 0:
		sw.applyAppend(q, op, fx)
	// The stream exists, so only one refusal is possible: another client has claimed the name. That refusal has no
	// code of its own, and is reported as Full.
	case op.Kind == AppendClaimed && appendRefusal(q, op) != OK:
		sw.sessions.refuse(ordinal, op, Full, fx)
	case op.Kind == AppendClaimed:
		// Set the claim again, so that it counts as recently used when the stream must forget names.
		q.stream.claims.set(op.name, namedNumber{op.Number, sw.current.index})
		sw.applyAppend(q, op, fx)
	case op.Kind == ClaimProducer:
		q.stream.claims.set(op.name, namedNumber{op.Number, sw.current.index})
	case op.Kind == BeginTurn:
		q.stream.turns.set(op.name, namedNumber{sw.current.index, sw.current.index})
	case op.Kind == StoreInTurn:
		sw.storeInTurn(ordinal, q, op, fx)
	case op.Kind == DeleteOffset:
		delete(q.stream.offsets, string(op.name))
	case op.Kind == CutStream:
		q.cutStream(op.Number, fx)
	case op.Kind == RestoreStream: // It adds a part of a backup.
		sw.applyPart(ordinal, q, op, fx)
	default: // StoreOffset
		sw.storeOffset(ordinal, q, op, fx)
	}
}

// applyAppend adds the chunk entries of an op Append or AppendClaimed. A producer gives them ascending ids, so one
// whose id is not above the producer's highest is a duplicate, and is skipped.
func (sw *streamWriter) applyAppend(q *queueState, op *Op, fx *Effects) {
	highest, known := q.stream.producers[string(op.name)]
	for p := range op.eachPublished {
		if known && p.ID <= highest.value {
			fx.Duplicates++
			continue
		}
		b, filterBytes := sw.builder(q, len(p.Entry), fx), int(q.settings.Stream.FilterBytes)
		if op.Kind == AppendClaimed {
			// Both ops add the value to the chunk's filter. AppendClaimed also stores the value itself in the
			// chunk. Append belongs to a lower format level, and must keep producing the same bytes in every
			// release.
			b.AddAndKeep(p.Entry, p.Value, filterBytes)
		} else {
			b.Add(p.Entry, p.Value, filterBytes)
		}
		// A producer without a name is never checked for duplicates.
		highest.value, known = p.ID, len(op.name) > 0
	}
	if open := &q.stream.open; open.KeepsValues() && open.Entries() >= filteredEntries {
		sw.seal(q, fx)
	}
	if known {
		q.stream.producers.set(op.name, namedNumber{highest.value, sw.current.index})
	}
}

// sealAll ends the open chunks, at the end of a log entry. It skips the streams that this log entry has deleted.
func (sw *streamWriter) sealAll(fx *Effects) {
	for _, q := range sw.unsealed {
		if sw.queues.byID[q.id] == q {
			sw.seal(q, fx)
		}
	}
	clear(sw.unsealed)
	sw.unsealed = sw.unsealed[:0]
}

// seal gives a stream's open chunk its offsets and its time.
func (sw *streamWriter) seal(q *queueState, fx *Effects) {
	if s := q.stream; !s.open.Empty() {
		sw.place(q, s.open.Seal(s.Next, sw.chunkTime(s)), fx)
	}
}

// newest returns the time of the newest chunk in milliseconds, or 0 if there is none.
func (s *streamState) newest() int64 {
	if len(s.Segments) == 0 {
		return 0
	}
	return s.Segments[len(s.Segments)-1].Newest
}

// place adds a chunk to the last segment. It begins a new segment if the last one is full or too old, or if the
// wall clock has stepped, because all chunks of a segment must have the same skew (the wall clock's lead over the
// group's clock).
func (sw *streamWriter) place(q *queueState, c chunks.Chunk, fx *Effects) {
	s, limits := q.stream, q.settings.Stream
	// "to" is the segment that gets the chunk. addChunk adds it to the list, or updates the last segment.
	to := chunks.Segment{First: s.Next, Oldest: c.Time(), Skew: sw.skewOf(s)}
	if n := len(s.Segments); n > 0 {
		last := s.Segments[n-1]
		if last.Skew == to.Skew && last.Bytes < limits.SegmentBytes && c.Time()*int64(time.Millisecond) < limits.expiry(last.Oldest) {
			to = last
		}
	}
	s.lastChunk = c.First()
	addChunk(q, c, to, fx)
	sw.trim(q, fx)
}

// addChunk adds a chunk to a segment, which is the stream's last one or a new one.
func addChunk(q *queueState, c chunks.Chunk, to chunks.Segment, fx *Effects) {
	s := q.stream
	to.Next, to.Newest = c.Next(), c.Time()
	to.Chunks++
	to.Bytes += uint64(len(c))
	s.Put(to)
	s.bytes += uint64(len(c))
	fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id, Chunk: c, Segment: to})
}

// expiry takes a message's time in milliseconds, and returns when the message reaches MaxAge, in nanoseconds.
func (s StreamSettings) expiry(millis int64) int64 {
	if s.MaxAge == 0 {
		return math.MaxInt64
	}
	return deadline(millis*int64(time.Millisecond), s.MaxAge)
}

// trim removes a stream's oldest segment for as long as that segment has expired, or the stream exceeds MaxBytes.
func (sw *streamWriter) trim(q *queueState, fx *Effects) {
	s, limits := q.stream, q.settings.Stream
	for len(s.Segments) > 0 {
		oldest := s.Segments[0]
		why, isRemoved := limits.removes(s.Segments, s.bytes, sw.current.now)
		if !isRemoved { // The segment needs an op Trim when it expires.
			sw.trimDue = min(sw.trimDue, limits.expiryOf(oldest))
			return
		}
		s.bytes -= oldest.Bytes
		fx.noteRemoved(q.id, why, s.jumps.Messages(s.First(), oldest.Next))
		// A change with a segment and no chunk deletes that segment's files.
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id, Segment: oldest})
		s.Segments = s.Segments[1:]
	}
}

// removes reports whether the limits remove the first of a stream's segments, and why. The segments have the given
// size together. The last one doesn't count towards MaxBytes.
func (s StreamSettings) removes(segments []chunks.Segment, bytes uint64, now int64) (why figures.Removal, ok bool) {
	if now >= s.expiryOf(segments[0]) {
		return figures.Expired, true
	}
	return figures.OverLengthLimit, bytes-segments[len(segments)-1].Bytes > s.MaxBytes
}

// trimAll applies an op Trim. It costs O(queues).
func (sw *streamWriter) trimAll(fx *Effects) {
	sw.trimDue = math.MaxInt64
	for _, id := range sw.queues.sortedIDs() {
		if q := sw.queues.byID[id]; q.stream != nil {
			sw.trim(q, fx)
		}
	}
}

// Streams answers questions about the streams of a Machine, on that Machine's goroutine.
type Streams struct {
	queues *queueSet
	writer *streamWriter
}

// Streams returns the group's streams. It allocates nothing.
func (m *Machine) Streams() Streams { return Streams{&m.queues, &m.streams} }

// Surplus returns the number of messages that a stream would remove at the given time, if it had these limits.
func (ss Streams) Surplus(id entry.QueueID, limits StreamSettings, now int64) uint64 {
	q := ss.queues.find(id)
	if q == nil || q.stream == nil {
		return 0
	}
	s := q.stream
	next, bytes := s.First(), s.bytes
	for i, segment := range s.Segments {
		if _, isRemoved := limits.removes(s.Segments[i:], bytes, now); !isRemoved {
			break
		}
		next, bytes = segment.Next, bytes-segment.Bytes
	}
	return s.jumps.Messages(s.First(), next)
}

// ForgetSegments removes a stream's n oldest segments without an op. Its caller has found that the files of those
// segments are gone. It is only for the last replica of a group, because other replicas would differ afterwards.
// REQUIRES: the stream has that many segments.
func (ss Streams) ForgetSegments(id entry.QueueID, n int) {
	s := ss.queues.byID[id].stream
	for _, g := range s.Segments[:n] {
		s.bytes -= g.Bytes
	}
	s.Segments = s.Segments[n:]
}

// NextTrim returns when the leader must next propose an op Trim, in Unix nanoseconds on the group's clock. The time
// may be too early, if the segment for which it was set has grown or is gone.
func (ss Streams) NextTrim() (at int64, any bool) {
	return ss.writer.trimDue, ss.writer.trimDue < math.MaxInt64
}

// Segments returns a copy of the segment lists of all streams.
func (ss Streams) Segments() map[entry.QueueID]*chunks.Stream {
	streams := make(map[entry.QueueID]*chunks.Stream)
	for id, q := range ss.queues.byID {
		if q.stream != nil {
			streams[id] = &chunks.Stream{Segments: slices.Clone(q.stream.Segments), Next: q.stream.Next, Cut: q.stream.Cut}
		}
	}
	return streams
}

// StreamInfo describes a stream, and what it knows about one name.
type StreamInfo struct {
	First, Next uint64 // the offsets of the oldest retained message and of the next one; equal if there is none
	LastChunk   uint64 // the first offset of the newest chunk, or Next if there is none
	Newest      int64  // the time of the newest chunk, in milliseconds of the Unix epoch; 0 if there is none
	Bytes       uint64 // the size of the segments
	Segments    uint64
	// Offset is the offset that is stored under the name. Sequence is the highest id of the producer with the name.
	Offset, Sequence       uint64
	HasOffset, HasSequence bool
	// Turn is the log index at which the latest turn of the single active consumers with the name began, or 0 if there
	// was no turn. The op StoreInTurn calls this number the turn's epoch.
	Turn uint64
	// LacksRoom says that the name has no stored offset, and that the stream would refuse one.
	LacksRoom bool
	// Jumps holds the offsets that no message has, or ever had.
	Jumps chunks.Jumps
}

// Messages returns the number of retained messages.
func (i StreamInfo) Messages() uint64 { return i.Jumps.Messages(i.First, i.Next) }

// Info describes a stream. It returns false if the queue does not exist or is no stream.
func (ss Streams) Info(id entry.QueueID, name string) (StreamInfo, bool) {
	q := ss.queues.find(id)
	if q == nil || q.stream == nil {
		return StreamInfo{}, false
	}
	s := q.stream
	info := StreamInfo{First: s.First(), Next: s.Next, LastChunk: s.Next, Bytes: s.bytes, Segments: uint64(len(s.Segments))}
	if n := len(s.Segments); n > 0 {
		// An op CutStream has removed the messages before s.Cut, which may lie inside the newest chunk.
		info.LastChunk, info.Newest = max(s.lastChunk, s.Cut), s.Segments[n-1].Newest
	}
	offset, hasOffset := s.offsets[name]
	producer, hasSequence := s.producers[name]
	info.Offset, info.HasOffset, info.Sequence, info.HasSequence = offset.value, hasOffset, producer.value, hasSequence
	info.Turn, info.LacksRoom, info.Jumps = s.turns[name].value, lacksRoomFor(q, []byte(name)), s.jumps
	return info, true
}
