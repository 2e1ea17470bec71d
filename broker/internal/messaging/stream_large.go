package messaging

import (
	"context"
	"errors"
	"weak"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// A batch of a stream waits for its client, and that may take any time. So it must not keep a large chunk in
// memory. Such a batch gets copies of its small messages, and only weak pointers to the large ones. The writer
// reserves memory for a large message as for a queue's, and reads it again if the garbage collector has taken it.

// batchLimit says how much memory a batch may keep, in bytes.
type batchLimit struct {
	cursor int // a batch keeps a cursor only up to this size
	copies int // otherwise it keeps this many copies, give or take one message
}

// batchLimit returns a tight limit once the broker's batches have used up their budget. Readers can't wait for
// that memory, because a client that never reads never frees its batch.
func (h *heldMemory) batchLimit() batchLimit {
	if !h.mayReadAhead() {
		return batchLimit{cursor: 0, copies: 16 << 10}
	}
	return batchLimit{cursor: int(h.ReadAhead.Limit / 8), copies: 256 << 10}
}

// rereads bounds the attempts to get a chunk again. Each may ask another broker.
const rereads = 20

var errOvertaken = errors.New("retention has removed the message, or no copy of the stream answers")

// size returns the memory of the cursor's chunks and of its unpacked messages.
func (at *cursor) size() int {
	if !at.isUnpacked {
		return cap(at.buffer)
	}
	return cap(at.buffer) + at.unpackedBytes
}

// detach returns a cursor with the same batch, which does not keep this cursor's memory.
func (at *cursor) detach() *cursor {
	detached := &cursor{
		buffer:      make([]byte, 0, at.smallBytes),
		batch:       make([][]byte, len(at.batch)),
		batchValues: at.batchValues,
		deliveries:  at.deliveries,
		whole:       weak.Make(at),
	}
	for i, stored := range at.batch {
		if len(stored) < largeBody {
			from := len(detached.buffer)
			detached.buffer = append(detached.buffer, stored...)
			detached.batch[i] = detached.buffer[from:]
		}
	}
	return detached
}

// storedOf returns the stored form of a stream's delivery. Memory must be reserved for a large one.
func (w *writer) storedOf(d *delivery) (stored []byte, err error) {
	r := d.to.stream
	stored = r.batch[d.ref.Index]
	if stored != nil || d.ref.Size < largeBody {
		return stored, nil
	}
	at := r.whole.Value()
	if at != nil {
		stored = at.batch[d.ref.Index]
	} else {
		at = new(cursor)
		w.slot.ReleaseDuring(func() { stored, err = d.to.reread(w.context, at, uint64(d.message)) })
	}
	w.growBody(at.size()) // The message keeps its whole chunk in memory.
	if err == nil && len(stored) != int(d.ref.Size) {
		err = errOvertaken
	}
	return stored, err
}

// reread reads the delivery at an offset into an empty cursor. It returns nil if the stream no longer has it.
func (s *consumer) reread(ctx context.Context, at *cursor, offset uint64) (_ []byte, err error) {
	reader := s.channel.conn.service.config.Stream(s.queue.Group, s.queue.ID, offset, 0)
	for attempt := 0; len(at.buffer) == 0 && attempt < rereads && ctx.Err() == nil; attempt++ {
		if at.buffer, err = reader.Read(ctx, nil); err != nil {
			return nil, err
		}
	}
	if len(at.buffer) == 0 {
		return nil, nil
	}
	c, _ := chunks.Split(at.buffer)
	if s.stream.chunks && c.First() == offset {
		return c.Delivered(), nil
	}
	for found, stored := range c.Messages(offset) {
		if found == offset && !s.stream.chunks {
			return stored, nil
		}
		break
	}
	return nil, nil
}
