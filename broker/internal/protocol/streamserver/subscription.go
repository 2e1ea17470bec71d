package streamserver

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

const (
	// maxProperties bounds a subscription's properties, in bytes, because it keeps its filter values.
	maxProperties = 64 << 10
	// updateTimeout is how long a client may take to answer a ConsumerUpdate. Meanwhile nobody reads the stream.
	updateTimeout = time.Minute
	// javaScriptPause lies between the answer to Subscribe and the first chunk. If the JavaScript client reads both
	// at once, it calls the handler before it has returned the consumer. Its examples use that consumer in the
	// handler, and work because RabbitMQ's first chunk comes later. No frame tells when the client is ready.
	javaScriptPause = 50 * time.Millisecond
)

// subscription is a channel with one consumer.
type subscription struct {
	channel
	tag     string
	version uint16        // of Deliver
	end     atomic.Uint64 // see messaging.StreamSpec

	// These fields are for a single active consumer.
	start   proto.Offset // that of Subscribe
	name    string
	epoch   uint64 // of its latest turn
	active  bool
	update  uint32      // the ConsumerUpdate that awaits its answer, if timeout is set
	timeout *time.Timer // nil unless the subscription waits for that answer
	stopped func()      // lets the next consumer start
}

func (c *connection) subscribe(ctx context.Context, r *proto.Request) error {
	q, err := c.find(ctx, r.Stream, users.Read)
	if err != nil {
		return err
	}
	name, single := r.Properties["name"], r.Properties["single-active-consumer"] == "true"
	switch {
	case c.subscriptions[r.ID] != nil:
		return proto.SubscriptionExists
	case r.Offset.Kind == proto.AsSubscribed, single && name == "", len(name) > maxName, len(proto.Append(nil, r.Properties)) > maxProperties:
		return proto.PreconditionFailed
	}
	s := &subscription{
		channel: channel{conn: c, id: r.ID, stream: q}, tag: "stream.subid-" + strconv.Itoa(int(r.ID)), version: c.deliverVersion, start: r.Offset, name: name,
	}
	if err := s.open(firstSubscription, s); err != nil {
		return err
	}
	c.subscriptions[s.id] = s
	reading := messaging.StreamSpec{ID: r.ID, Filter: filterOf(r.Properties), Credit: int(r.Credit), End: &s.end}
	if c.isJavaScript {
		reading.Credit = 0
	}
	if !single {
		reading.Start = new(startOf(r.Offset))
	}
	spec := messaging.ConsumerSpec{Queue: q.Name, Tag: s.tag, Arguments: shownProperties(r.Properties), Stream: &reading}
	answer := c.appendAnswer(nil, proto.OK) // The callback may run late, when c.request has changed.
	if err := s.finish(s.Consume(ctx, spec, func(string) { s.Send(func(dst []byte) []byte { return append(dst, answer...) }) })); err != nil {
		s.close()
		return err
	}
	if withheld := int(r.Credit) - reading.Credit; withheld > 0 {
		time.AfterFunc(javaScriptPause, func() { s.Credit(s.tag, withheld) })
	}
	if single {
		s.takeTurns(r.Properties["super-stream"])
	}
	c.warnOfIgnored(r.Properties)
	return nil
}

func (s *subscription) takeTurns(super string) {
	c := s.conn
	partitions, _ := c.streamsOf(super)
	partition := slices.Index(partitions, s.stream.Name)
	if super != "" && partition < 0 {
		c.warnOnce("a consumer names a super stream that lacks its stream, so it shares no partitions", "stream", s.stream.Name, "super stream", super)
	}
	s.stopped = s.TakeTurns(s.tag, s.name, partition, func(active bool, epoch uint64) { c.later(func() { s.turn(active, epoch) }) })
}

// warnOfIgnored logs the properties that seem to turn a feature on, but don't.
func (c *connection) warnOfIgnored(properties map[string]string) {
	for _, key := range [...]string{"single-active-consumer", "match-unfiltered"} {
		if value, given := properties[key]; given && value != "true" && value != "false" {
			c.warnOnce("a subscription's property counts as false: send true or false", "property", key, "value", value)
		}
	}
}

func filterOf(properties map[string]string) (f chunks.Filter) {
	for key, value := range properties {
		if strings.HasPrefix(key, "filter.") {
			f.Values = append(f.Values, value)
		}
	}
	f.Unfiltered = properties["match-unfiltered"] == "true"
	return f
}

func startOf(at proto.Offset) messaging.StreamStart {
	switch at.Kind {
	case proto.AtLast:
		return messaging.StreamStart{Kind: messaging.StartLast}
	case proto.AtNext:
		return messaging.StreamStart{Kind: messaging.StartNext}
	case proto.AtTime:
		return messaging.StreamStart{Kind: messaging.StartTime, Time: int64(at.Value)}
	}
	return messaging.StreamStart{Kind: messaging.StartOffset, Offset: at.Value}
}

func (c *connection) unsubscribe(r *proto.Request) error {
	s := c.subscriptions[r.ID]
	wasDropped := c.dropped[r.ID]
	delete(c.dropped, r.ID)
	if s == nil && wasDropped {
		return c.done(nil) // The JavaScript client unsubscribes after a metadata update, and an error ends its program.
	}
	if s == nil {
		return proto.NoSubscription
	}
	// A client may store its last offset after it has left. That offset may still rise.
	key := streamName{s.stream.ID, s.name}
	if epoch, own := c.ownTurns[key]; own && epoch == s.epoch {
		delete(c.ownTurns, key)
		c.seenTurns.put(key, s.epoch)
	}
	s.close()
	return c.done(nil)
}

func (s *subscription) close() {
	s.stopWaiting()
	s.channel.close()
	delete(s.conn.subscriptions, s.id)
}

func (c *connection) credit(r *proto.Request) {
	if s := c.subscriptions[r.ID]; s != nil {
		s.Credit(s.tag, int(r.Credit))
	} else {
		c.send(proto.Credit|proto.Response, c.server.Counts.sent(proto.NoSubscription), r.ID)
	}
}

// turn tells the client that its consumer starts or stops. No delivery follows a stop, because some clients
// would drop it and still store its offset.
func (s *subscription) turn(active bool, epoch uint64) {
	if s.closed {
		return
	}
	c, flag := s.conn, uint8(1)
	if !active {
		s.StopReading(s.tag)
		flag = 0
	}
	if active {
		s.epoch = epoch
		c.ownTurns.put(streamName{s.stream.ID, s.name}, epoch)
	}
	s.stopWaiting()
	c.updates++
	s.active, s.update = active, c.updates
	s.timeout = time.AfterFunc(updateTimeout, func() {
		c.Fail(amqp.ConnectionForced("the client has not answered a consumer update within %v", updateTimeout))
	})
	c.send(proto.ConsumerUpdate, s.update, s.id, flag)
}

func (s *subscription) stopWaiting() {
	if s.timeout != nil {
		s.timeout.Stop()
		s.timeout = nil
	}
}

// updated handles the answer to a subscription's latest ConsumerUpdate, and ignores other answers.
func (c *connection) updated(r *proto.Request) {
	for _, s := range c.subscriptions {
		if s.timeout == nil || s.update != r.Correlation {
			continue
		}
		s.stopWaiting()
		switch {
		case !s.active:
			s.stopped()
		case r.Offset.Kind == proto.AsSubscribed:
			s.ReadFrom(s.tag, startOf(s.start))
		default:
			s.ReadFrom(s.tag, startOf(r.Offset))
		}
	}
}

// AppendDelivery appends a chunk. Version 2 also names the newest committed chunk. A reader knows where
// that chunk begins only when it has reached it, and until then names the chunk's last offset.
func (s *subscription) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	from, chunk := len(dst), chunks.Chunk(d.Body)
	if d.LargeBody != nil {
		chunk = d.LargeBody
	}
	dst = append(proto.Begin(dst, proto.Deliver, s.version), s.id)
	if s.version > 1 {
		committed := chunk.First()
		if end := s.end.Load(); end > chunk.Next() {
			committed = end - 1
		}
		dst = binary.BigEndian.AppendUint64(dst, committed)
	}
	return proto.End(append(dst, d.Body...), from, len(d.LargeBody))
}
