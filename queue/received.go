package queue

import (
	"encoding/binary"
	"maps"
	"slices"
	"sort"
	"time"
)

// This file records which dead letters and tracked publishes each queue has received, so that the queue can ignore
// repeats: see "Dead letters" and "Tracked publishes" in doc.go. Here a stream is not a type of queue, but a series
// of numbered messages from one sender. The type Death names a stream, a number in it and a time. Tracked publishes
// use that type too, although nothing has died.

const (
	// streamMemory is how long a queue remembers a stream (see Death.Stream) after the time of the
	// stream's last message. receiptSweep is how often a Machine looks for streams that are older than that.
	streamMemory = 24 * time.Hour
	receiptSweep = time.Hour
	// maxStreamRuns bounds the number of runs (ranges of consecutive sequence numbers) in a group's streams of one
	// origin. Most streams have one run, and take about 100 bytes. If the bound is exceeded, the older half
	// of the runs is forgotten.
	maxStreamRuns = 1 << 17
)

// origin says where a stream's messages come from. Each origin has its own records and its own bound, so
// that many clients can't make a group forget its dead letters.
type origin uint8

const (
	deadLetters origin = iota
	publishers         // tracked publishes
	origins            // the number of origins
)

// received records which numbered messages of one origin a queue has received.
type received struct {
	streams map[uint64]receivedStream // by Death.Stream
	// The latest Death.At of all forgotten streams, or 0. The queue can't detect duplicates of dead
	// letters that died at or before that time.
	forgotten int64
}

// receivedStream records the messages of one Death.Stream. It is not enough to record the highest
// sequence number: after bindings change, a retry may bring a dead letter that has a lower number but
// is new to this queue.
type receivedStream struct {
	latest int64 // the highest Death.At, or the time of a later call of prolong
	// runs holds the sequence numbers that the queue has received, or that their source has settled.
	// Invariant: the runs ascend, and are neither adjacent nor overlapping.
	runs []sequenceRun
}

type sequenceRun struct{ first, last uint64 }

// from returns the index of the first run that ends at or after the given sequence number.
func (s *receivedStream) from(sequence uint64) int {
	return sort.Search(len(s.runs), func(i int) bool { return s.runs[i].last >= sequence })
}

func (s *receivedStream) has(sequence uint64) bool {
	i := s.from(sequence)
	return i < len(s.runs) && s.runs[i].first <= sequence
}

// add adds a run, and joins it with the runs that it touches. REQUIRES: r.first > 0.
func (s *receivedStream) add(r sequenceRun) {
	start := s.from(r.first - 1)
	end := start
	for ; end < len(s.runs) && s.runs[end].first <= r.last+1; end++ {
		r = sequenceRun{min(r.first, s.runs[end].first), max(r.last, s.runs[end].last)}
	}
	if end == start+1 {
		s.runs[start] = r
		return
	}
	s.runs = slices.Replace(s.runs, start, end, r)
	if cap(s.runs) > 8+4*len(s.runs) { // Free the memory after many runs were joined.
		s.runs = slices.Clone(s.runs)
	}
}

// receipts owns the records in queueState.received of all queues, and keeps their total within maxStreamRuns.
type receipts struct {
	current *currentEntry
	queues  *queueSet

	runs [origins]int // the number of runs in the records of all queues
}

// receive records that a message came to a queue, and reports whether it came for the first time. The sender will never
// again need to enqueue a number up to "settled", so those numbers count as received too. That closes the gaps left by
// messages that went to other queues, and so keeps the runs few.
func (rs *receipts) receive(q *queueState, from origin, id Death, settled uint64) bool {
	s := q.received[from].streams[id.Stream]
	if s.has(id.Sequence) {
		return false
	}
	rs.runs[from] -= len(s.runs)
	if settled > 0 {
		s.add(sequenceRun{1, settled})
	}
	s.add(sequenceRun{id.Sequence, id.Sequence})
	rs.runs[from] += len(s.runs)
	s.latest = max(s.latest, id.At)
	q.received[from].put(id.Stream, s)
	return true
}

// count adds a queue's runs to the group's totals if sign is 1, and subtracts them if sign is -1.
func (rs *receipts) count(q *queueState, sign int) {
	for from := range origins {
		for _, s := range q.received[from].streams {
			rs.runs[from] += sign * len(s.runs)
		}
	}
}

// sweep forgets the streams that are older than streamMemory. It does so only at the first batch of each hour
// (receiptSweep). The argument "before" is the time of the previous batch.
func (rs *receipts) sweep(before int64) {
	for from := range origins {
		if rs.runs[from] > 0 && rs.current.now/int64(receiptSweep) != before/int64(receiptSweep) {
			rs.forget(from, rs.current.now-int64(streamMemory))
		}
	}
}

// limit forgets at least the older half of the runs if there are more than maxStreamRuns.
func (rs *receipts) limit(from origin) {
	if rs.runs[from] <= maxStreamRuns {
		return
	}
	times := make([]int64, 0, rs.runs[from])
	for _, q := range rs.queues.byID {
		for _, s := range q.received[from].streams {
			for range s.runs {
				times = append(times, s.latest)
			}
		}
	}
	slices.Sort(times)
	rs.forget(from, times[len(times)/2])
}

// forget forgets the streams whose last message is from upTo or earlier. O(queues + streams).
func (rs *receipts) forget(from origin, upTo int64) {
	for _, q := range rs.queues.byID {
		r := &q.received[from]
		streams := r.streams
		r.streams = nil // Build a new map, because a Go map never shrinks.
		for id, s := range streams {
			if s.latest > upTo {
				r.put(id, s)
				continue
			}
			r.forgotten = max(r.forgotten, s.latest)
			rs.runs[from] -= len(s.runs)
		}
	}
}

func (r *received) put(id uint64, s receivedStream) {
	if r.streams == nil {
		r.streams = make(map[uint64]receivedStream)
	}
	r.streams[id] = s
}

func (r *received) has(id Death) bool {
	s := r.streams[id.Stream]
	return s.has(id.Sequence)
}

// prolong keeps a stream from being forgotten for another streamMemory. A source may repeat a dead letter for days
// while another target queue is full, and this queue must recognize it for all that time. REQUIRES: the stream exists.
func (r *received) prolong(id uint64, now int64) {
	s := r.streams[id]
	s.latest = max(s.latest, now)
	r.put(id, s)
}

func (r *received) empty() bool { return len(r.streams) == 0 && r.forgotten == 0 }

func (r *received) clone() received {
	streams := maps.Clone(r.streams)
	for id, s := range streams {
		streams[id] = receivedStream{s.latest, slices.Clone(s.runs)}
	}
	return received{streams, r.forgotten}
}

// append encodes the record for a checkpoint or an Adopt.
func (r *received) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(appendTime(out.flush(b), r.forgotten), uint64(len(r.streams)))
	for _, id := range slices.Sorted(maps.Keys(r.streams)) {
		s := r.streams[id]
		b = appendTime(binary.LittleEndian.AppendUint64(out.flush(b), id), s.latest)
		b = binary.AppendUvarint(b, uint64(len(s.runs)))
		for _, run := range s.runs {
			b = binary.AppendUvarint(binary.AppendUvarint(out.flush(b), run.first), run.last-run.first)
		}
	}
	return b
}

// restore decodes the data that received.append wrote.
func (r *received) restore(in *blockReader) {
	r.forgotten = in.time()
	for range in.uvarint() {
		id := in.uint64()
		s := receivedStream{latest: in.time()}
		minFirst := uint64(1)
		for range in.uvarint() {
			first, more := in.uvarint(), in.uvarint()
			if in.failed() || first < minFirst || first > maxSequence || more > maxSequence-first {
				in.fail("sequences of a stream")
				return
			}
			s.runs = append(s.runs, sequenceRun{first, first + more})
			// Runs are never adjacent, so the next one begins at least 2 after this one's end.
			minFirst = first + more + 2
		}
		if _, twice := r.streams[id]; twice || len(s.runs) == 0 {
			in.fail("stream")
			return
		}
		r.put(id, s)
	}
}
