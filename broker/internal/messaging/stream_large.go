package messaging

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
)

// Each consumer of a stream has a goroutine, its pump, that reads chunks and turns them into batches of deliveries.
// A batch waits for its client, and that may take any time. So it must not keep large chunks in memory. A batch from
// such chunks gets copies of its small messages, and only a weak pointer to the large ones. The connection's writer
// reserves memory for a large message, as it does for a queue's message, and reads the message again if the garbage
// collector has taken it.

// batchLimit returns how much memory a pump's next batch may keep. Limit.Run bounds the bytes of the chunks that the
// batch may keep as they were read. If the chunks are larger, the batch gets copies of its small messages instead, and
// Limit.Copies bounds those.
//
// Once the broker's batches have used up their budget (ReadAhead), a batch keeps no chunks, and only a few copies.
// Pumps can't wait for memory instead, because a client that never reads never frees its batch.
func (h *heldMemory) batchLimit() streams.Limit {
	if !h.mayReadAhead() {
		return streams.Limit{Run: 0, Copies: 16 << 10}
	}
	return streams.Limit{Run: int(h.ReadAhead.Limit / 8), Copies: 256 << 10}
}

var errOvertaken = errors.New("retention has removed the message, or no replica of the stream answers")

// storedOf returns the stored form of a stream's delivery. It looks in the batch, then behind the weak pointer
// r.whole, and at last reads the stream again. REQUIRES: memory is reserved, if the message is large.
func (w *writer) storedOf(d *delivery) (stored []byte, err error) {
	r := d.to.stream
	stored = r.batch[d.ref.Index]
	if stored != nil || d.ref.Size < largeBody {
		return stored, nil
	}
	var kept int
	if at := r.whole.Value(); at != nil {
		stored, kept = at.Stored[d.ref.Index], at.Size()
	} else {
		source := streams.Source{Queue: d.to.queue, Open: d.to.channel.conn.service.config.Stream}
		w.slot.ReleaseDuring(func() { stored, kept, err = source.Reread(w.context, uint64(d.message), r.WholeChunks) })
	}
	w.growBody(kept) // The message keeps its whole chunk in memory.
	if err == nil && len(stored) != int(d.ref.Size) {
		err = errOvertaken
	}
	return stored, err
}
