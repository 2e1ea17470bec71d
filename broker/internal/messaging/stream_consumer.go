package messaging

import (
	"context"
	"sync/atomic"
	"weak"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// A stream's consumer is attached at the group's leader, which counts it and cancels it, but delivers nothing.
// Instead, a goroutine called the pump reads the stream while the consumer has credit (stream_pump.go). The pump puts
// one batch of deliveries into the outbox, and waits until the writer has written them. Acks, nacks and rejections give
// credit, and remove no message. If the consumer has named itself, an ack also stores its offset (streams.Bookmark).
//
// There are three kinds of consumer. Each delivery uses up one credit.
//
//	kind                         ConsumerSpec has   a delivery is   credit comes from
//	with a prefetch              neither one below  a message       the prefetch, and then each settled delivery
//	pulls (AMQP 1.0)             Puller             a message       its client's requests: see pull_credit.go
//	of chunks (stream protocol)  Stream             a whole chunk   StreamSpec.Credit, and then Channel.Credit
//
// A consumer of messages may also ask for marks: deliveries without a message that tell it its position
// (streams.Marks).

// maxStreamReads bounds how many of a connection's consumers hold chunks at a time.
const maxStreamReads = 4

// StreamSpec describes a consumer that gets whole chunks. The body of each delivery is one chunks.Chunk as the
// stream protocol delivers it, and needs no ack.
type StreamSpec struct {
	ID     uint8                  // of the subscription
	Start  *queueargs.StreamStart // nil until Channel.ReadFrom
	Filter chunks.Filter
	Credit int // how many chunks the consumer may get: see Channel.Credit
	// Before each batch of deliveries, the pump stores the stream's end here, as far as it knows that offset.
	End *atomic.Uint64
}

// streamConsumer is the extra state of a stream's consumer.
type streamConsumer struct {
	streams.Selection
	pump  *pump // the first pump; reclaimFromStream runs it again on a new goroutine
	start *queueargs.StreamStart

	takesTurns atomic.Bool // it is a single active consumer
	progress   readerProgress

	// The context ends with the consumer. It is a field because ReadFrom may start a pump at any time.
	context context.Context
	end     context.CancelFunc

	credit   atomic.Int64
	credited chan struct{} // signals more credit
	written  chan struct{} // signals that the batch is written
	heldBack chan struct{} // signals that the batch waits for the client: see Puller.HasRoom

	// Guarded by the outbox's lock.
	stop    context.CancelFunc // stops the latest pump; nil before the first one
	stopped chan struct{}      // closed when that pump has ended

	// The pump sets these fields before it queues a batch. The writer then owns them until it signals on the channel
	// "written".
	//
	// To save memory, the batch may have nil in place of a large message. The writer then finds that message through
	// the weak pointer "whole", or reads it again if the garbage collector has freed it: see stream_large.go.
	batch     [][]byte                     // a delivery's ref.Index is its index here
	whole     weak.Pointer[streams.Cursor] // the batch as it was read, with its large messages
	values    streams.FilterValues         // the messages' filter values, by ref.Index; kept only for a link
	unwritten int                          // the batch's deliveries that the writer has yet to write
	decoder   convert.Decoder
}

// newStreamConsumer checks a request to consume from a stream, and returns the consumer's state. It starts nothing:
// attachToStream does that.
func (ch *Channel) newStreamConsumer(ctx context.Context, q *topology.Queue, m *ConsumerSpec) (*streamConsumer, error) {
	spec, err := ch.streamSpecOf(q, m)
	if err != nil {
		return nil, err
	}
	r := &streamConsumer{
		Selection: streams.Selection{
			Queue: q.ID, Filter: spec.Filter, Selects: m.Selects, WholeChunks: m.Stream != nil, KeepsValues: ch.conn.isLink, End: spec.End,
		},
		start:    spec.Start,
		credited: make(chan struct{}, 1), written: make(chan struct{}, 1), heldBack: make(chan struct{}, 1),
	}
	if !r.WholeChunks {
		r.Marks = streams.MarksFor(m.Arguments)
		if r.Bookmark, err = streams.BookmarkFor(q, m.Arguments); err != nil {
			return nil, err
		}
	}
	r.context, r.end = context.WithCancel(ctx)
	r.progress.begin(spec)
	ch.conn.service.hadStreamReader.Store(true)
	r.credit.Store(int64(spec.Credit))
	if ch.conn.streamReads == nil {
		ch.conn.streamReads = make(chan struct{}, maxStreamReads)
	}
	return r, nil
}

// streamSpecOf returns the StreamSpec that a consumer of chunks brings. For the other two kinds, it builds one from the
// request's arguments.
func (ch *Channel) streamSpecOf(q *topology.Queue, m *ConsumerSpec) (*StreamSpec, error) {
	if m.Stream != nil {
		return m.Stream, nil
	}
	start, filter, refusal := queueargs.StreamReading(q, m.Arguments, ch.conn.service.config.Clock.Date())
	if m.Puller == nil {
		if err := ch.checkStreamPrefetch(q, m); err != nil {
			return nil, err
		}
	}
	if refusal != nil {
		return nil, refusal
	}
	return &StreamSpec{Start: &start, Filter: filter, Credit: int(ch.prefetch.perConsumer.Load())}, nil
}

// checkStreamPrefetch checks a consumer whose only sources of credit are its own prefetch and its acks.
func (ch *Channel) checkStreamPrefetch(q *topology.Queue, m *ConsumerSpec) error {
	switch {
	case ch.prefetch.perConsumer.Load() == 0:
		return amqp.PreconditionFailed("consumer prefetch count is not set for stream queue '%s' in vhost '%s'", q.Name, q.Vhost)
	case m.NoAck:
		return amqp.NotImplemented("automatic acknowledgement not supported by stream queue '%s' in vhost '%s'", q.Name, q.Vhost)
	case ch.prefetch.global.Load() > 0:
		return amqp.NotImplemented("queue '%s' in vhost '%s' does not support global qos", q.Name, q.Vhost)
	}
	return nil
}

func (s *consumer) source() streams.Source {
	service := s.channel.conn.service
	return streams.Source{Queue: s.queue, Leader: s.channelQueue.buffer.group, Open: service.config.Stream, FormatLevel: service.metadata.FormatLevel()}
}

// attachToStream is like attach, for a stream. It fixes the start before the client is answered, so that the consumer
// misses nothing that is published after the answer. It then starts the consumer's first pump.
func (s *consumer) attachToStream(ctx context.Context, started func(tag string)) error {
	r, service := s.stream, s.channel.conn.service
	if !service.reachesMajority(ctx, s.queue.Group) {
		r.end()
		return service.noMajority(s.queue)
	}
	if r.start == nil { // This consumer of chunks gets no pump until ReadFrom.
		return s.attach(ctx, started)
	}
	if err := s.fixStart(ctx); err != nil {
		r.end()
		return declare.OrNoSuchQueue(err, s.queue)
	}
	if err := s.attach(ctx, started); err != nil {
		return err
	}
	r.pump = s.newPump(*r.start)
	s.channel.conn.consumers.replacePump(s, func(ctx context.Context) { r.pump.run(ctx, 0) })
	s.beginPulling()
	return nil
}

// fixStart decides where a stream's consumer begins. Each of its three steps may change the start.
func (s *consumer) fixStart(ctx context.Context) error {
	r := s.stream
	// A start such as "next" becomes an offset.
	start, err := s.source().Resolve(ctx, *r.start)
	if err != nil {
		return err
	}
	// A consumer with a name may begin at the position that is stored under that name.
	if err := r.Bookmark.Begin(ctx, s.source(), r.Marks, &start); err != nil {
		return err
	}
	// A consumer with marks begins at the oldest message, if retention has removed its offset.
	if err := r.Marks.Begin(ctx, s.source(), &start); err != nil {
		return err
	}
	r.start = &start
	return nil
}

// reclaimFromStream takes back the unused credit of a stream's consumer that pulls, and then calls done. It stops the
// running pump, so that nothing uses the credit meanwhile. A new goroutine goes on with the same r.pump, and so at the
// same offset:
//
//  1. With drain, it delivers the messages up to the stream's present end, as far as the credit goes.
//  2. It sets the credit to 0, and calls done.
//  3. It runs the pump as usual, which waits for new credit.
//
// For example, a consumer with a credit of 10 drains while 3 messages are left. It gets those, and loses the other 7.
func (s *consumer) reclaimFromStream(drain bool, done func()) {
	r := s.stream
	s.channel.conn.consumers.replacePump(s, func(ctx context.Context) {
		if drain {
			// If the request fails, the stream looks empty, and nothing is drained.
			if info, _ := s.channelQueue.buffer.group.Stream(ctx, s.queue.ID, ""); info.First < info.Next {
				r.pump.run(ctx, info.Next)
			}
		}
		r.credit.Store(0)
		done()
		r.pump.run(ctx, 0) // 0 sets no end offset.
	})
}

// streamReader returns the consumer with the given tag, or nil unless there is one and it reads a stream.
func (ch *Channel) streamReader(tag string) *consumer {
	if s := ch.conn.consumers.consumerByTag(ch, tag); s != nil && s.stream != nil {
		return s
	}
	return nil
}

// Credit lets a consumer of chunks get n more. It returns false if there is no such consumer. Safe from any goroutine.
func (ch *Channel) Credit(tag string, n int) bool {
	s := ch.streamReader(tag)
	if s != nil {
		s.stream.grant(n)
	}
	return s != nil
}

// ReadFrom makes a consumer of chunks continue at another place. It keeps its credit. Safe from any goroutine.
func (ch *Channel) ReadFrom(tag string, start queueargs.StreamStart) {
	s := ch.streamReader(tag)
	if s == nil {
		return
	}
	ch.conn.consumers.replacePump(s, func(ctx context.Context) {
		if start, err := s.source().Resolve(ctx, start); err == nil { // Otherwise the consumer or the broker is ending.
			s.newPump(start).run(ctx, 0)
		}
	})
}

// StopReading gives a consumer of chunks no delivery after the output that is queued now, until ReadFrom. It
// keeps its credit. Safe from any goroutine.
func (ch *Channel) StopReading(tag string) {
	if s := ch.streamReader(tag); s != nil {
		ch.conn.consumers.stopPump(s.stream)
	}
}

func (r *streamConsumer) grant(n int) {
	r.credit.Add(int64(n))
	signal(r.credited)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// content returns a delivery's content, which is valid until the next call. Only the writer calls it. The argument
// "stored" holds the delivery's bytes from the pump's batch. For a consumer of chunks they are the body, and for a mark
// they are the properties. Otherwise they are a message in the stream's format, which content decodes.
func (r *streamConsumer) content(d *delivery, stored []byte) entry.Content {
	if r.WholeChunks {
		return entry.Content{Body: stored}
	}
	if d.isMark {
		return entry.Content{Properties: stored}
	}
	decode := (*convert.Decoder).Decode
	if d.to.channel.pull != nil { // A client that pulls speaks AMQP 1.0, and also gets that protocol's sections.
		decode = (*convert.Decoder).DecodeWhole
	}
	m := decode(&r.decoder, stored, int64(d.message))
	r.decoder.Trim()
	if m.RoutingKey == nil { // The message came by the stream protocol.
		m.RoutingKey = []byte(d.to.queue.Name)
	}
	if d.to.identities != nil { // The consumer wants unique ids. A stream has none, and a stored one would mislead.
		m.Properties = m.Properties.AppendWithout(nil, entry.IdentityKey)
	}
	if value, has := r.values[d.ref.Index]; has { // A link gets the filter value as a header.
		m.Properties = m.Properties.AppendWithText(nil, convert.FilterKey, value)
	}
	return entry.Content{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: m.Properties, Sections: m.Sections, Body: m.Body}
}

// writtenFromStream counts a stream's delivery that was written. After the last one of its batch, it wakes the pump,
// and tells the leader how many messages were delivered. That report is a call of Group.Credit, but serves only the
// statistics, because the leader delivers nothing from a stream. If a delivery is a whole chunk, d.remaining is the
// number of its messages.
func (w *writer) writtenFromStream(d *delivery) {
	to, messages := d.to, max(d.remaining, 1)
	w.tally.ofQueue(&to.channel.counts, to.queue).Deliver += uint64(messages)
	to.uncredited += int(messages)
	to.stream.unwritten--
	if to.stream.unwritten == 0 {
		to.channelQueue.buffer.group.Credit(to.id, to.uncredited, nil)
		to.uncredited = 0
		signal(to.stream.written)
		if to.channel.pull != nil {
			w.list(to) // The writer renews the pump's credit at the end of its batch.
		}
	}
}
