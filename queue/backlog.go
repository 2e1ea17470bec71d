package queue

import (
	"cmp"
	"container/heap"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Backlog reads a snapshot's messages for a backup. It returns them in log order, so that their contents can be
// read from disk sequentially. To do so, it merges one cursor for each priority level of each queue.
//
// Each cursor keeps its level's order of delivery. That order differs from the log's if messages were delayed or
// relocated, and the Backlog then goes back to earlier entries. Backlog.Revisited says how far back.
//
// A Backlog belongs to one goroutine.
type Backlog struct {
	now               int64
	recipients        bool // some gateway may hold deliveries
	entryTimes        tableImage[int64]
	cursors           cursorHeap   // ordered by the log position of each cursor's message
	windows           windowReader // the queues' deduplication keys
	streams           backloggedStreams
	latecomers        []Backlogged // messages that were enqueued after the snapshot: see latecomers.go
	messages          uint64
	bytes             uint64
	revisited         uint64
	lastID            entry.MessageID
	delayed, returned uint64 // how many messages wait for a delay or a pause; how many have a RetryState
}

// Backlogged describes a message in one queue, for a backup. Unacked messages count as ready.
type Backlogged struct {
	Queue      entry.QueueID
	Ref        entry.Ref
	Deliveries uint32 // how often the message was requeued
	// Redelivered is set if a client may have seen the message.
	Redelivered bool
	// Dropped is set if the message is only waiting to be dead-lettered.
	Dropped bool
	// Expires is set if the message expires. The field Left then holds the remaining time to live.
	Expires bool
	Left    time.Duration
	Retry   RetryState // how often the message has returned, and the rest of its pause before a retry
	// Delayed is set if the message has not been ready yet. DueIn is then the rest of its delay, which
	// may be negative. The field Left holds the message's own expiration, which has not begun.
	Delayed bool
	DueIn   time.Duration
	// Annotations are not part of the content at Ref.
	Annotations entry.Annotations
}

// backlogCursor iterates over the messages of one priority of a queue.
type backlogCursor struct {
	queue   *queueImage
	level   Level
	chunks  []*chunk[record]
	slot    int // position of the next message in chunks[0]
	id      uint64
	record  record
	delayed *delayedCursor // not nil if the cursor iterates over the queue's delayed messages instead
}

// KeepQueues removes from the snapshot each queue for which keep returns false. Use it only on a snapshot that is
// meant for Backlog.
func (s *Snapshot) KeepQueues(keep func(entry.QueueID) bool) {
	s.queues = slices.DeleteFunc(s.queues, func(q queueImage) bool { return !keep(q.id) })
}

// Backlog returns a reader for the queues that the given function accepts, or for all queues if that
// function is nil. Remaining TTLs are measured from the given time, in Unix nanoseconds. The reader
// consumes the snapshot and frees messages as it reads them.
func (s *Snapshot) Backlog(now int64, keep func(*Settings) bool) *Backlog {
	b := &Backlog{now: max(now, s.now), recipients: len(s.recipients) > 0, entryTimes: s.entryTimes, revisited: math.MaxUint64}
	for i := range s.queues {
		q := &s.queues[i]
		if keep != nil && !keep(&q.settings) {
			continue
		}
		b.messages += uint64(q.count)
		b.bytes += q.bytes
		b.windows.add(q)
		b.addWaiting(q) // the delayed and paused messages
		b.addStream(q)
		b.addLevels(q)
	}
	s.queues, s.producers, s.sessions = nil, nil, nil
	return b
}

// addLevels adds a cursor for each priority level of a queue that has messages.
func (b *Backlog) addLevels(q *queueImage) {
	for rest := q.chunks; len(rest) > 0; {
		var chunks []*chunk[record]
		chunks, rest = cutFirstLevel(rest)
		c := &backlogCursor{queue: q, level: *q.levelOf(chunks[0].base), chunks: chunks, slot: chunks[0].first}
		b.noteRevisited(chunks)
		if c.next() {
			heap.Push(&b.cursors, c)
		}
	}
}

// cutFirstLevel splits a queue's chunks after those of the first rank. The ids of different ranks are so far apart that
// no chunk has messages of two ranks.
func cutFirstLevel(chunks []*chunk[record]) (first, rest []*chunk[record]) {
	rank := chunks[0].base >> rankShift
	n := 1
	for n < len(chunks) && chunks[n].base>>rankShift == rank {
		n++
	}
	return chunks[:n:n], chunks[n:]
}

// noteRevisited takes the messages of one priority level, in the order of delivery. Whenever a message lies in an
// earlier log entry than a message before it, noteRevisited lowers b.revisited to that entry's index.
func (b *Backlog) noteRevisited(chunks []*chunk[record]) {
	var highest uint64
	for _, c := range chunks {
		for _, r := range c.vals[c.first:] {
			highest = max(highest, r.index())
			// A zero record is the slot of a deleted message.
			if r.index() < highest && r != (record{}) {
				b.revisited = min(b.revisited, r.index())
			}
		}
	}
}

// Revisited returns the lowest index that Next may return after a higher one, or math.MaxUint64 if the messages come
// in log order. The caller needs the log's entries from that index on until it has read the whole Backlog.
func (b *Backlog) Revisited() uint64 { return b.revisited }

// Messages returns the total number of messages, and Bytes the total size of their contents.
func (b *Backlog) Messages() uint64 { return b.messages + b.streams.messages }
func (b *Backlog) Bytes() uint64    { return b.bytes + b.streams.bytes }

// Next reads the next message and returns false at the end. A message that is in several queues is
// returned once per queue, with the same Ref. In log order, these results are consecutive.
func (b *Backlog) Next(m *Backlogged) bool {
	if len(b.cursors) == 0 {
		return b.nextLatecomer(m)
	}
	c := b.cursors[0]
	r := c.record
	b.lastID = entry.MessageID(c.id)
	*m = Backlogged{Queue: c.queue.id, Ref: r.message(c.id).Ref, Deliveries: r.deliveries()}
	if c.delayed != nil {
		b.describeDelayed(c, m)
	} else {
		b.describe(c, m)
	}
	if c.next() {
		heap.Fix(&b.cursors, 0)
	} else {
		heap.Pop(&b.cursors)
	}
	return true
}

// LastID returns the id of the snapshot's message that Next has just read.
func (b *Backlog) LastID() entry.MessageID { return b.lastID }

// describe adds the state of a cursor's message to m.
func (b *Backlog) describe(c *backlogCursor, m *Backlogged) {
	// The special delivery count droppedCount marks a message as dropped.
	m.Dropped = m.Deliveries == droppedCount
	if m.Dropped {
		m.Deliveries = 0
	}
	m.Annotations = c.queue.annotationsOf(c.id)
	m.Retry = c.queue.retryState(c.id, b.now)
	switch {
	case m.Deliveries > 0 || m.Retry.Acquired > 0: // The message has returned to the queue.
		m.Redelivered = true
	case c.id <= uint64(c.level.RedeliverTo): // All messages up to that id are marked as redelivered.
		m.Redelivered = true
	default: // A gateway may hold any message up to the high-water mark.
		m.Redelivered = b.recipients && c.id <= uint64(c.level.HighWater)
	}
	// A client has seen a message that it has rejected. The cases above miss that once no gateway holds deliveries.
	if death, dead := c.queue.dead.find(c.id); dead && death.cause == Rejected {
		m.Redelivered = true
	}
	if at := b.expiry(c); at != never {
		m.Expires, m.Left = true, time.Duration(max(at-b.now, 0))
	}
}

// expiry returns when a cursor's message expires: at its own expiry time if it has one, and otherwise one queue TTL
// after the time of its log entry.
func (b *Backlog) expiry(c *backlogCursor) int64 {
	if at, ok := c.queue.expirations.find(c.id); ok {
		return at
	}
	// Expires means that the queue has a message TTL.
	if !c.queue.settings.Expires {
		return never
	}
	stamp, _ := b.entryTimes.find(c.record.index())
	return deadline(stamp, c.queue.settings.MessageTTL)
}

// next advances to the next message. It returns false at the end.
func (c *backlogCursor) next() bool {
	if c.delayed != nil {
		return c.nextDelayed()
	}
	for len(c.chunks) > 0 {
		at := c.chunks[0]
		for c.slot < len(at.keys) {
			slot := c.slot
			c.slot++
			if at.vals[slot] != (record{}) {
				c.id, c.record = at.key(slot), at.vals[slot]
				return true
			}
		}
		c.chunks[0] = nil // Let the garbage collector free the finished chunk.
		if c.chunks = c.chunks[1:]; len(c.chunks) > 0 {
			c.slot = c.chunks[0].first
		}
	}
	return false
}

// compare orders cursors by the places of their messages in the log.
func (c *backlogCursor) compare(d *backlogCursor) int {
	return cmp.Or(cmp.Compare(c.record.index(), d.record.index()), cmp.Compare(c.record.offset, d.record.offset), cmp.Compare(c.queue.id, d.queue.id), cmp.Compare(c.id, d.id))
}

// cursorHeap implements heap.Interface.
type cursorHeap []*backlogCursor

func (h cursorHeap) Len() int           { return len(h) }
func (h cursorHeap) Less(i, j int) bool { return h[i].compare(h[j]) < 0 }
func (h cursorHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *cursorHeap) Push(c any)        { *h = append(*h, c.(*backlogCursor)) }

func (h *cursorHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return c
}

// find returns the value of a key. It costs O(log chunks).
func (t *tableImage[V]) find(key uint64) (v V, ok bool) {
	after := sort.Search(len(t.chunks), func(i int) bool { return t.chunks[i].base > key })
	if after == 0 {
		return v, false
	}
	c := t.chunks[after-1]
	slot := c.search(key)
	if slot == len(c.keys) || c.key(slot) != key {
		return v, false
	}
	var none V
	return c.vals[slot], c.vals[slot] != none
}
