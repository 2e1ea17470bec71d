package queue

import (
	"container/heap"
	"time"
)

// This file adds delayed messages to a Backlog, which reads a snapshot's messages for a backup. A Backlog merges
// cursors over the queues' priority levels. Delayed messages are in no level yet, so they need a cursor of their
// own.

// delayedCursor is the part of a backlogCursor that iterates over a queue's delayed messages.
type delayedCursor struct {
	image  *delayedImage
	chunks []*chunk[delayedRecord]
	due    int64 // of the current message, in milliseconds
}

// addWaiting adds a cursor for a queue's delayed messages. It also counts the messages that pause for a retry
// (retriesImage.ends), and those with a count of returns (retriesImage.acquired). These two kinds need no cursor,
// because they stay in their levels.
func (b *Backlog) addWaiting(q *queueImage) {
	for _, s := range q.sections {
		switch image := s.(type) {
		case *retriesImage:
			b.delayed += uint64(image.ends.count)
			b.returned += uint64(image.acquired.count)
		case *delayedImage:
			b.delayed += uint64(image.messages.count)
			b.messages += uint64(image.messages.count)
			b.bytes += image.bytes
			c := &backlogCursor{queue: q, delayed: &delayedCursor{image: image, chunks: image.messages.chunks}}
			if c.next() {
				heap.Push(&b.cursors, c)
			}
		}
	}
}

// Delayed returns the number of messages that wait for their time or for a retry. Returned returns
// the number of messages that have a RetryState.
func (b *Backlog) Delayed() uint64  { return b.delayed }
func (b *Backlog) Returned() uint64 { return b.returned }

// nextDelayed advances to the next delayed message, and returns false at the end. A zero record is a deleted slot.
func (c *backlogCursor) nextDelayed() bool {
	d := c.delayed
	for len(d.chunks) > 0 {
		at := d.chunks[0]
		c.slot = max(c.slot, at.first) // All slots before at.first are deleted.
		for c.slot < len(at.keys) {
			r := at.vals[c.slot]
			c.slot++
			if r != (delayedRecord{}) {
				c.id, c.record, d.due = at.key(c.slot-1), r.record, r.due()
				return true
			}
		}
		d.chunks, c.slot = d.chunks[1:], 0
	}
	return false
}

// describeDelayed describes the current message of a cursor over delayed messages.
func (b *Backlog) describeDelayed(c *backlogCursor, m *Backlogged) {
	details, _ := c.delayed.image.details.find(c.id)
	m.Left, m.Expires = details.expiration()
	m.Delayed, m.DueIn = true, time.Duration(c.delayed.due*millisecond-b.now)
}
