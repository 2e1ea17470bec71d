package messaging

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"weak"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// pump is the goroutine that reads a stream for one consumer.
type pump struct {
	*consumer
	reader streams.Reader
	offset uint64 // the consumer needs no message before this one
	// A consumer may wait for credit in the middle of a run, and for any time. The pointer is weak, so that the
	// garbage collector may take the run meanwhile. If partial is set, the pump then reads it again.
	kept    weak.Pointer[cursor]
	partial bool

	replay streams.Replay
}

// cursor holds a run of chunks, and how far the pump has come in it.
type cursor struct {
	buffer  []byte
	chunks  []byte // those after the current chunk
	entries []byte // those of the current chunk after the current entry
	// The current entry has the offsets before "end". Of its messages, those in "messages" are left, from the offset "next" on.
	messages, unpacked [][]byte
	next, end          uint64
	isUnpacked         bool // the entry was compressed
	unpackedBytes      int
	values             chunks.Values // of the entries after the current one
	value              chunks.Value  // of the current entry

	batch       [][]byte
	batchValues filterValues
	valueBytes  int                  // of batchValues
	smallBytes  int                  // of the batch's messages below largeBody
	whole       weak.Pointer[cursor] // see detach
	deliveries  []delivery
	decoder     convert.Decoder
}

func (s *consumer) newPump(start queueargs.StreamStart) *pump {
	reader := s.channel.conn.service.config.Stream(s.queue.Group, s.queue.ID, start.Offset, start.Time)
	s.stream.progress.startAt(start.Offset)
	return &pump{consumer: s, reader: reader, offset: start.Offset}
}

// run delivers until ctx ends. If "until" is not 0, it also ends at that offset, and when the credit is used up.
func (p *pump) run(ctx context.Context, until uint64) {
	c := p.channel.conn
	for ctx.Err() == nil && (until == 0 || (p.offset < until && p.stream.credit.Load() > 0)) {
		if p.stream.credit.Load() <= 0 {
			select {
			case <-p.stream.credited:
			case <-ctx.Done():
			}
			continue
		}
		if !p.partial && !p.stream.marks.IsDue(p.offset) && p.reader.Await(ctx) != nil {
			return
		}
		if !p.awaitTurn(ctx) {
			return
		}
		select {
		case c.streamReads <- struct{}{}:
		case <-ctx.Done():
			return
		}
		queued, err := p.deliverBatch(ctx)
		p.endRead(queued)
		if err != nil && ctx.Err() == nil {
			p.fail(err)
			return
		}
		p.replay.GiveWay(ctx, &c.service.replays, p.offset, p.reader.End())
	}
}

// damage is a streams.Reader's error about a chunk that no reachable replica has.
type damage interface {
	error
	NextOffset() uint64
}

// fail closes the connection, and tells the client at which offset it can skip the damage.
func (p *pump) fail(err error) {
	c, q, skip := p.channel.conn, p.queue, ""
	if d, is := errors.AsType[damage](err); is {
		skip = fmt.Sprintf("; to skip the damage, read from offset %d", d.NextOffset())
	}
	c.log.Error("a stream can't be read", "queue", q.Name, "vhost", q.Vhost, "offset", p.offset, "err", err)
	damaged := amqp.InternalError("stream '%s' in vhost '%s' is damaged at or after offset %d%s", q.Name, q.Vhost, p.offset, skip)
	c.Fail(damaged.OfKind(amqp.KindStreamDamaged))
}

// endRead waits until the cursor's batch is written, and gives the place in streamReads back. A batch that
// waits for a closed window must not stop the other consumers, so it counts as held memory instead. The cursor may be nil.
func (p *pump) endRead(at *cursor) {
	c, r := p.channel.conn, p.stream
	release := func() { <-c.streamReads }
	if at != nil {
		size := int64(at.size())
		c.service.held.ReadAhead.Add(size)
		defer c.service.held.ReadAhead.Add(-size)
	}
	for heldBack := r.heldBack; at != nil; {
		select {
		case <-r.written: // Even a pump that is stopped waits, so that the next one finds no batch.
			r.batch, r.values, at = nil, nil, nil
		case <-r.context.Done(): // The writer may skip the deliveries, but until then they count toward maxStreamReads.
			at = nil
			if c.outbox.awaitQueued() && p.channel.link == nil { // Those of a link may still be held back.
				r.batch = nil
			}
		case <-heldBack:
			size := at.size()
			release()
			c.Hold(size)
			heldBack, release = nil, func() { c.Hold(-size) }
		}
	}
	release()
}

// deliverBatch queues as many deliveries as the credit allows. It returns their cursor, or nil if there are none.
func (p *pump) deliverBatch(ctx context.Context) (queued *cursor, err error) {
	at := p.kept.Value()
	if at == nil {
		at = new(cursor)
		if p.partial {
			p.reader.Rewind(p.offset)
		}
		p.kept, p.partial = weak.Make(at), false
	}
	if !p.partial && !p.stream.marks.IsDue(p.offset) {
		run, err := p.reader.Read(ctx, at.buffer)
		if len(run) == 0 {
			if err == nil && p.reader.End() > p.offset { // The reader has skipped to the end.
				p.skipTo(p.reader.End())
			}
			return nil, err
		}
		at.buffer, at.chunks, p.replay.Work = run, run, len(run)
		if p.stream.reached != nil {
			p.stream.reached.Store(p.reader.End())
		}
	}
	clear(at.batch) // Unpacked messages would stay alive behind a shorter batch.
	at.batchValues, at.valueBytes = nil, 0
	at.batch, at.deliveries, at.smallBytes = at.batch[:0], at.deliveries[:0], 0
	limit := p.channel.conn.service.held.batchLimit()
	p.collect(at, int(min(p.stream.credit.Load(), p.replay.MaxBatch())), limit)
	p.stream.progress.reach(p.offset)
	p.replay.Work += len(at.batch) * streams.DeliveryBytes
	p.partial = len(at.chunks)+len(at.entries)+len(at.messages) > 0
	if at.size() > limit.cursor {
		at = at.detach()
	}
	if len(at.batch) > 0 && p.queueBatch(ctx, at) {
		return at, nil
	}
	return nil, nil
}

// skipTo passes messages that are removed or too old. A mark says so at once, because no later message may come.
func (p *pump) skipTo(end uint64) {
	p.stream.progress.reach(end)
	if marks := p.stream.marks; marks.IsLocated() {
		marks.Reach(p.offset, end)
		p.offset = end
	}
}

// collect fills the batch with up to n deliveries.
func (p *pump) collect(at *cursor, n int, limit batchLimit) {
	add := func(stored []byte, offset uint64, records uint32) {
		ref := entry.Ref{Index: uint64(len(at.batch)), Size: uint32(len(stored))}
		at.deliveries = append(at.deliveries, delivery{to: p.consumer, message: entry.MessageID(offset), ref: ref, remaining: records})
		at.batch = append(at.batch, stored)
		if len(stored) < largeBody {
			at.smallBytes += len(stored)
		}
	}
	for unpacked := false; len(at.batch) < n; {
		switch {
		case at.smallBytes >= limit.copies && at.size() > limit.cursor, at.valueBytes >= limit.copies:
			return
		case p.stream.marks.IsDue(p.offset):
			add(p.stream.marks.Take(p.queue.ID, p.offset), p.stream.bookmark.IDOfMark(p.offset), 0)
			at.deliveries[len(at.deliveries)-1].isMark = true
		case len(at.messages) > 0:
			if at.next >= p.offset && p.selects(at, at.messages[0]) {
				p.noteValue(at)
				add(at.messages[0], at.next, 0)
			}
			if at.messages, at.next = at.messages[1:], at.next+1; len(at.messages) == 0 {
				at.next = at.end // A batch that can't be unpacked has only one message.
			}
			p.offset = max(p.offset, at.next)
		case unpacked && len(at.batch) > 0: // This bounds the memory of unpacked entries.
			return
		case len(at.entries) > 0:
			var e chunks.Entry
			e, at.entries, _ = chunks.CutEntry(at.entries)
			at.value = at.values.Next()
			if at.end = at.next + uint64(e.Records()); at.end > p.offset {
				at.unpack(e)
				unpacked = at.isUnpacked
			} else {
				at.next = at.end
			}
		case len(at.chunks) > 0:
			var c chunks.Chunk
			c, at.chunks = chunks.Split(at.chunks)
			p.stream.marks.Reach(p.offset, c.First())
			switch {
			case !p.stream.filter.MayMatch(c):
				p.offset = c.Next()
			case p.stream.chunks:
				add(c.Delivered(), c.First(), c.Records())
				p.offset = c.Next()
			default:
				at.entries, at.next, p.offset = c.Entries(), c.First(), max(p.offset, c.First())
				at.values = c.Values()
			}
		default:
			return
		}
	}
}

// unpack makes an entry's messages the next ones.
func (at *cursor) unpack(e chunks.Entry) {
	clear(at.unpacked)
	at.unpacked = e.Messages(at.unpacked[:0])
	at.messages, at.isUnpacked, at.unpackedBytes = at.unpacked, e.Compressed(), 0
	for _, m := range at.messages {
		at.unpackedBytes += len(m)
	}
}

// filterValues holds the values that the stream keeps beside a batch's messages, by the message's index.
type filterValues map[uint64]string

// noteValue gives a link the filter value of the batch's next message, because the link's destination may be a
// stream. Other clients get the message as it was published.
func (p *pump) noteValue(at *cursor) {
	if len(at.value) == 0 || !p.channel.conn.link {
		return
	}
	if at.batchValues == nil {
		at.batchValues = filterValues{}
	}
	at.batchValues[uint64(len(at.batch))] = string(at.value)
	at.valueBytes += len(at.value)
}

// selects reports whether the consumer's filter selects a message of a chunk that may match.
func (p *pump) selects(at *cursor, stored []byte) bool {
	f := &p.stream.filter
	if p.stream.selects != nil && !p.stream.selects(stored) {
		return false
	}
	if len(f.Values) == 0 {
		return true
	}
	if value, ok := convert.FilterValue(stored); ok {
		return slices.Contains(f.Values, string(value))
	}
	// The stream protocol gives a filter value beside the message, so only the client can judge such a message.
	return f.Unfiltered || at.decoder.Decode(stored, -1).RoutingKey == nil
}

// queueBatch puts the batch into the outbox, unless the pump is stopped.
func (p *pump) queueBatch(ctx context.Context, at *cursor) bool {
	if p.channel.link != nil { // The next goroutine continues after this batch.
		ctx = p.stream.context
	}
	return p.channel.conn.outbox.deliverFromStream(ctx, p.stream, at)
}
