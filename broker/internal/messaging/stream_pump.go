package messaging

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// pump is the goroutine that reads a stream for one consumer. For each batch, it takes these steps:
//
//  1. It waits until the consumer has credit, and the stream has more messages.
//  2. It takes a place in Connection.streamReads, a semaphore that limits the connection's batches in memory.
//  3. It reads a batch (a streams.Cursor), and puts the deliveries into the outbox.
//  4. It waits until the batch is written, and gives its place back.
//  5. If it reads old messages, it may pause, so that it doesn't slow down the broker's queues.
//
// A pump may be stopped while its consumer lives on, for example so that a new pump can read from another offset.
type pump struct {
	*consumer
	scanner streams.Scanner
}

func (s *consumer) newPump(start queueargs.StreamStart) *pump {
	reader := s.channel.conn.service.config.Stream(s.queue.Group, s.queue.ID, start.Offset, start.Time)
	s.stream.progress.startAt(start.Offset)
	return s.pumpFrom(reader, start.Offset)
}

func (s *consumer) pumpFrom(reader streams.Reader, offset uint64) *pump {
	return &pump{s, streams.Scanner{Selection: s.stream.Selection, Reader: reader, Offset: offset, OnReach: s.stream.progress.reach}}
}

// run delivers until ctx ends. If "until" is not 0, it also ends at that offset, and when the credit is used up.
func (p *pump) run(ctx context.Context, until uint64) {
	c := p.channel.conn
	for ctx.Err() == nil {
		if until != 0 && (p.scanner.Offset >= until || p.stream.credit.Load() <= 0) {
			return
		}
		if p.stream.credit.Load() <= 0 {
			select {
			case <-p.stream.credited:
			case <-ctx.Done():
			}
			continue
		}
		if p.scanner.Await(ctx) != nil {
			return
		}
		if !p.awaitTurn(ctx) { // A single active consumer waits until it is sure that it still has its turn.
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
		p.scanner.Replay.GiveWay(ctx, &c.service.replays, p.scanner.Offset, p.scanner.Reader.End())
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
	c.log.Error("a stream can't be read", "queue", q.Name, "vhost", q.Vhost, "offset", p.scanner.Offset, "err", err)
	damaged := amqp.InternalError("stream '%s' in vhost '%s' is damaged at or after offset %d%s", q.Name, q.Vhost, p.scanner.Offset, skip)
	c.Fail(damaged.OfKind(amqp.KindStreamDamaged))
}

// endRead waits until the cursor's batch is written, and gives the pump's place in streamReads back. The cursor may be nil.
//
// A client that pulls may refuse further deliveries for any time, and a batch that waits for that client must not
// stop the connection's other consumers. So such a batch gives its place back at once, and counts as the
// connection's held memory instead.
func (p *pump) endRead(cursor *streams.Cursor) {
	c, stream := p.channel.conn, p.stream
	release := func() { <-c.streamReads }
	// While the batch waits, it counts toward the broker's budget ReadAhead. If that is exceeded, all pumps read
	// smaller batches: see batchLimit.
	if cursor != nil {
		size := int64(cursor.Size())
		c.service.held.ReadAhead.Add(size)
		defer c.service.held.ReadAhead.Add(-size)
	}
	// The loop ends when the batch is written or the consumer ends.
	for heldBack := stream.heldBack; cursor != nil; {
		select {
		case <-stream.written: // Even a pump that is stopped waits, so that the next one finds no batch.
			stream.batch, stream.values, cursor = nil, nil, nil
		case <-stream.context.Done():
			cursor = nil
			// The consumer has ended, so the signal "written" may never come. Keep the place until the writer has
			// written or skipped the queued deliveries. Then free the batch, unless the consumer pulls: the writer
			// may still hold back some deliveries of such a consumer.
			if c.outbox.AwaitQueued() && p.channel.pull == nil {
				stream.batch = nil
			}
		case <-heldBack:
			size := cursor.Size()
			release()
			c.Hold(size)
			heldBack = nil // This case must run only once.
			release = func() { c.Hold(-size) }
		}
	}
	release()
}

// deliverBatch queues as many deliveries as the credit allows. It returns their cursor, or nil if there are none,
// or if the pump is stopped.
func (p *pump) deliverBatch(ctx context.Context) (queued *streams.Cursor, err error) {
	c := p.channel.conn
	at, err := p.scanner.Next(ctx, p.stream.credit.Load(), c.service.held.batchLimit)
	// A consumer that pulls goes on with the same scanner after its pump is stopped, so a dropped batch would leave
	// a gap. Its batch is therefore queued unless the consumer itself has ended.
	if p.channel.pull != nil {
		ctx = p.stream.context
	}
	if at == nil || !c.consumers.deliverFromStream(ctx, p.consumer, at) {
		return nil, err
	}
	return at, nil
}
