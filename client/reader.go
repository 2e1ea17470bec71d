package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"
)

// FilterHeader holds a message's filter value, as a string. See ReaderConfig.Filters.
const FilterHeader = "x-stream-filter-value"

// offsetKey is both the consumer argument that says where to begin, and the header with a message's offset.
const offsetKey = "x-stream-offset"

// ErrStreamReplaced is returned by Read if the stream was deleted and declared again, so that its offsets
// began anew.
var ErrStreamReplaced = errors.New("client: the stream was deleted and declared again")

// ErrNoStoredOffsets is returned by Read if ReaderConfig.StoreAs is set, and the broker would ignore it.
var ErrNoStoredOffsets = errors.New("client: this broker can't store a reader's offset over AMQP: that needs MirrorMQ 0.5.0 or later")

// namedReadersCapability is announced by brokers that know the consumer argument x-stream-reader.
const namedReadersCapability = "mirrormq_named_readers"

// Position says where a reader begins in a stream. The zero value selects ReaderConfig's default.
type Position struct{ value any }

// First is the oldest message that the stream still has.
func First() Position { return Position{"first"} }

// Last is the newest message, together with the messages that were stored in one chunk with it.
func Last() Position { return Position{"last"} }

// Next is the first message that is published after the reader has started.
func Next() Position { return Position{"next"} }

// AtOffset is the message with this offset. The reader waits for an offset that does not exist yet.
func AtOffset(offset int64) Position { return Position{max(offset, 0)} }

// AtTime is the first message that was stored at this time or later. The time is rounded down to a second.
func AtTime(t time.Time) Position { return Position{time.Unix(max(t.Unix(), 0), 0)} }

// ReaderConfig says which messages of a stream a reader gets. A field that is zero gets its default.
type ReaderConfig struct {
	// Name is the prefix of the consumer tag, which brokers display. Default: "c".
	Name string
	// From is where the reader begins. Default: Next(), but First() with StoreAs.
	From Position
	// StoreAs makes the stream store the reader's offset under this name, of at most 255 bytes. A later reader with
	// the name continues there, and ignores From. The stream protocol's clients share these names.
	//
	// A record counts as handled when the loop asks for the next one, or after Record.Done. After a crash, the last
	// handled records may come again. Run one reader for each name: two would both get all messages.
	// If an operator sets the offset while the reader reconnects, the reader continues there.
	StoreAs string
	// Flush is for a loop that handles records in batches. If it is set, a record counts as handled only after
	// Record.Done, which any goroutine may call, in the records' order. Flush must finish all yielded records. It is
	// called on the loop's goroutine before the reader stores an offset of its own accord, and before the sequence
	// ends. An error ends the sequence.
	Flush func() error
	// OnMissed is called when the stream has removed unread messages before the offset "next". Unlike
	// Record.Missed, it needs no further record. It runs on the goroutine of the loop.
	OnMissed func(messages, next int64)
	// Filters selects the messages whose FilterHeader has one of these values. MatchUnfiltered adds the
	// messages without that header. Default: all messages.
	Filters         []string
	MatchUnfiltered bool
	// Prefetch is how many messages the broker may send ahead. Default 1,000.
	Prefetch int
	// UntilEnd stops the reader once it has read the messages that the stream had when the reader last
	// connected. RabbitMQ does not tell where a stream ends, so there the reader goes on.
	UntilEnd bool
	// Arguments are further arguments of basic.consume.
	Arguments Headers
}

// start returns the first value of reader.from.
func (c ReaderConfig) start() any {
	switch {
	case c.From == Next():
		return nil
	case c.From == Position{} && c.StoreAs != "":
		return First().value
	}
	return c.From.value
}

// Record is a message of a stream.
type Record struct {
	Message
	// Offset is the message's place in the stream. To continue after a restart of the program, set
	// ReaderConfig.StoreAs. Or store it with the results of the message, and begin at AtOffset(Offset + 1).
	Offset int64
	// Missed counts the messages that retention removed just before this one, and that the reader had not
	// read. It includes messages that the filters would have skipped. It is always 0 on RabbitMQ.
	Missed int64

	delivery *Delivery // nil without ReaderConfig.StoreAs
}

// Done counts the record as handled, for ReaderConfig.StoreAs. Call it in the loop before you leave the loop, unless
// the next reader should get this record again.
func (r *Record) Done() {
	if r.delivery != nil {
		_ = r.delivery.Ack() // If it is lost, the next subscription stores the offset, or the record comes again.
	}
}

// Read yields the messages of a stream, until ctx ends or the caller's loop exits. They stay in the stream.
//
//	for r, err := range c.Read(ctx, "events", client.ReaderConfig{From: client.First()}) {
//		if err != nil {
//			return err
//		}
//		…
//	}
//
// After any failure, the reader continues behind the last message that it has yielded. So it skips no
// message, and repeats none. An error always ends the sequence. It means that the stream is gone, the
// broker refuses the reader, the next messages are damaged in all copies that the broker reaches, or the
// client is closed.
func (c *Client) Read(ctx context.Context, stream string, config ReaderConfig) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		r := &reader{config: config, from: config.start(), began: time.Now()}
		more := true
		err := r.run(ctx, c, stream, func(record *Record) bool {
			more = yield(record, nil)
			return more
		})
		if err != nil && more {
			yield(nil, err)
		}
	}
}

// reader keeps a consumer's place in a stream.
//
// It asks MirrorMQ for marks: deliveries without an offset, which say where the consumer is. Without
// them, it would not know which offset "next" means, and could not tell removed messages from filtered ones.
type reader struct {
	config ReaderConfig
	from   any // the x-stream-offset of the next subscription; nil for "next"
	began  time.Time
	id     any // the stream's id; nil until a mark has arrived
	turn   any // changes when an operator sets the stored offset; nil until a named reader has a mark
	missed int64
}

// addTo adds the arguments of a subscription. The flag says that an earlier one has succeeded.
func (r *reader) addTo(table arguments, again bool) {
	from := r.from
	if from == nil && again { // No mark has arrived. Messages may have been published since the first subscription.
		from = AtTime(r.began).value
	} else if from == nil {
		from = "next"
	}
	table[offsetKey], table["x-stream-marks"] = from, true
	if r.config.StoreAs != "" {
		table["x-stream-reader"] = r.config.StoreAs
	}
	if r.turn != nil {
		table["x-stream-reconnect"] = r.turn
	}
	if len(r.config.Filters) > 0 {
		var filters []any
		for _, value := range r.config.Filters {
			filters = append(filters, value)
		}
		table["x-stream-filter"], table["x-stream-match-unfiltered"] = filters, r.config.MatchUnfiltered
	}
}

func (r *reader) run(ctx context.Context, c *Client, stream string, yield func(*Record) bool) error {
	setDefault(&r.config.Prefetch, 1000)
	k, err := c.newConsumer(stream, ConsumerConfig{
		Name: r.config.Name, Prefetch: r.config.Prefetch, Flush: r.config.Flush, Arguments: r.config.Arguments,
	})
	if err != nil {
		return err
	}
	ctx, leave, err := c.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	defer k.close()
	k.reader = r
	var failed error
	err = k.each(ctx, func(d *Delivery) bool {
		if offset, is := d.Headers[offsetKey].(int64); is {
			return r.take(d, offset, yield)
		}
		if r.id != nil && r.id != d.Headers["x-stream-id"] {
			failed = ErrStreamReplaced
			return false
		}
		if failed = k.flush(); failed != nil { // The mark's ack would cover all earlier records.
			return false
		}
		r.id, r.from = d.Headers["x-stream-id"], d.Headers["x-stream-position"]
		r.turn = d.Headers["x-stream-turn"]
		if removed, _ := d.Headers["x-stream-removed"].(int64); removed > 0 {
			r.missed += removed
			k.logger.Warn("the stream has removed messages before they were read", "messages", removed, "next", r.from)
			if next, is := r.from.(int64); is && r.config.OnMissed != nil {
				r.config.OnMissed(removed, next)
			}
		}
		r.settleMark(d)
		return !r.config.UntilEnd || d.Headers["x-stream-end"] != true
	})
	return cmp.Or(err, failed)
}

// take yields a message, and reports whether the loop goes on.
func (r *reader) take(d *Delivery, offset int64, yield func(*Record) bool) bool {
	r.from = offset + 1
	record := &Record{Message: d.Message, Offset: offset, Missed: r.missed}
	if r.config.StoreAs == "" {
		_ = d.Ack() // It only gives credit, so a lost ack does no harm.
	} else {
		record.delivery = d
	}
	if r.wants(d) {
		r.missed = 0
		if !yield(record) {
			return false
		}
	}
	if r.config.Flush == nil {
		record.Done()
	}
	return true
}

// settleMark keeps the stored offset before a gap until a handled record has reported that gap.
func (r *reader) settleMark(d *Delivery) {
	if r.missed > 0 && r.config.StoreAs != "" {
		d.subscription.settle(d.tag, requeue, nil)
	} else {
		_ = d.Ack() // A lost ack does no harm.
	}
}

// checkBroker returns an error if a connection can't serve the reader, which may be nil.
func (r *reader) checkBroker(s *session) error {
	if r != nil && r.config.StoreAs != "" && !s.has(namedReadersCapability) {
		return ErrNoStoredOffsets
	}
	return nil
}

// wants reports whether a message passes the filters. MirrorMQ, which sends marks, has applied them already.
// RabbitMQ skips only whole chunks.
func (r *reader) wants(d *Delivery) bool {
	if len(r.config.Filters) == 0 || r.id != nil {
		return true
	}
	if value, has := d.Headers[FilterHeader].(string); has {
		return slices.Contains(r.config.Filters, value)
	}
	return r.config.MatchUnfiltered
}
