package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// stream is the expected content of a stream in the vhost /.
type stream struct {
	Name   string  `json:"name"`
	Chunks []chunk `json:"chunks"`
	// Next is the offset of the next message.
	Next uint64 `json:"next"`
	// Offsets holds the stored offsets, and Sequences the highest id of each producer, by their names.
	Offsets   map[string]uint64 `json:"offsets"`
	Sequences map[string]uint64 `json:"sequences"`
	// Ages is set if retention removes all messages between the times soon and later.
	Ages bool `json:"ages,omitempty"`
	// KeepsValues is set if the chunks keep their filter values, which a link then gets in a header.
	KeepsValues bool `json:"keeps_values,omitempty"`

	jumped uint64 // the offsets after Next that a promotion or a restore has left out
}

// chunk holds the messages of one frame. They have the same filter value, which is empty for none.
type chunk struct {
	First  uint64   `json:"first"`
	Bodies []string `json:"bodies"`
	Filter string   `json:"filter,omitempty"`
}

// superStream lists the partitions of a super stream. Each has its name as its routing key.
type superStream struct {
	Name       string   `json:"name"`
	Partitions []string `json:"partitions"`
}

// publisherID is the id of a client's only publisher.
const publisherID = uint8(1)

func openStreams(t *testing.T, address string) *streamtest.Client {
	t.Helper()
	return streamtest.Open(t, address, "guest", "guest")
}

// String returns the form that streamtest.Client.ExpectChunk takes.
func (c chunk) String() string {
	var words []string
	for i, body := range c.Bodies {
		words = append(words, fmt.Sprintf("%d:%s", c.First+uint64(i), body))
	}
	return strings.Join(words, " ")
}

// add publishes a chunk of two messages as a named producer. The producer first repeats its last message,
// which the stream must drop.
func (s *stream) add(c *streamtest.Client, producer, filter string) {
	c.T.Helper()
	c.Call(proto.OK, proto.DeclarePublisher, publisherID, producer, s.Name)
	last := s.Sequences[producer]
	if last > 0 {
		c.Publish(publisherID, last, "repeated")
	}
	s.Next, s.jumped = s.Next+s.jumped, 0
	added := chunk{First: s.Next, Filter: filter, Bodies: []string{fmt.Sprint(producer, "-", last+1), fmt.Sprint(producer, "-", last+2)}}
	if filter == "" {
		c.Publish(publisherID, last+1, strings.Join(added.Bodies, " "))
	} else {
		frame := proto.Append(proto.Begin(nil, proto.Publish, 2), publisherID, len(added.Bodies))
		for i, body := range added.Bodies {
			frame = proto.Append(frame, last+1+uint64(i), filter, streamtest.Message(body))
		}
		c.Write(proto.End(frame, 0, 0))
		c.ExpectFields(proto.PublishConfirm, publisherID, 2, last+1, last+2)
	}
	c.Call(proto.OK, proto.DeletePublisher, publisherID)
	s.Chunks = append(s.Chunks, added)
	s.Next += 2
	s.Sequences[producer] = last + 2
}

// store stores the offset of the newest message. The protocol has no answer to that, so store asks for it.
func (s *stream) store(c *streamtest.Client, consumer string) {
	c.T.Helper()
	s.Offsets[consumer] = s.Next - 1
	c.Send(proto.StoreOffset, consumer, s.Name, s.Next-1)
	expectAnswer(c, s.Next-1, proto.QueryOffset, consumer, s.Name)
}

// goOn adds a chunk, and stores its offset.
func (s *stream) goOn(c *streamtest.Client) {
	c.T.Helper()
	s.add(c, "ann", "red")
	s.store(c, "fast")
}

// expectAnswer sends a request, and compares the only field of its answer.
func expectAnswer(c *streamtest.Client, want any, key proto.Key, fields ...any) {
	c.T.Helper()
	if got := c.Call(proto.OK, key, fields...); !slices.Equal(got, proto.Append(nil, want)) {
		c.T.Fatalf(systemtest.BrokenPromise+"the command %#x with %v returned %q, want %v", key, fields, got, want)
	}
}

func (w *writer) streamClient() *streamtest.Client {
	w.t.Helper()
	w.turn++
	return openStreams(w.t, w.brokers.Brokers[w.running[w.turn%len(w.running)]].Config.StreamAddress())
}

// streams fills a stream of several segments, a stream with a maximum age, a cut one, and a super stream.
func (w *writer) streams(life string) {
	c := w.streamClient()
	fill := func(name string, filters ...string) *stream {
		s := &stream{Name: name, Offsets: map[string]uint64{}, Sequences: map[string]uint64{}, KeepsValues: true}
		s.add(c, "bob", "")
		s.store(c, "slow")
		for _, filter := range filters {
			s.add(c, "ann", filter)
		}
		s.store(c, "fast")
		w.manifest.Streams = append(w.manifest.Streams, s)
		return s
	}
	c.Call(proto.OK, proto.Create, life+".stream", streamtest.Words("stream-max-segment-size-bytes=200"))
	fill(life+".stream", "red", "blue", "", "green", "red", "blue")
	wait.For(w.t, "a stream's third segment", func() bool {
		segments, err := filepath.Glob(filepath.Join(w.brokers.Brokers[0].Config.DataDir(), "streams", "*", "*", "*.segment"))
		return err == nil && len(segments) >= len(w.manifest.Streams)+2
	})
	c.Call(proto.OK, proto.Create, life+".stream.aging", streamtest.Words("max-age=1h"))
	fill(life+".stream.aging", "red").Ages = true
	c.Call(proto.OK, proto.Create, life+".stream.cut", streamtest.Words(""))
	cut := fill(life+".stream.cut", "red", "blue", "red")
	cut.storeInTurn(c)
	w.cut(cut, 2)

	super := superStream{life + ".super", []string{life + ".super-z", life + ".super-a"}}
	c.Call(proto.OK, proto.CreateSuperStream, super.Name, super.Partitions, super.Partitions, streamtest.Words(""))
	for _, name := range super.Partitions {
		fill(name)
	}
	w.manifest.SuperStreams = append(w.manifest.SuperStreams, super)
}

// expectJumps notes how far the offsets of all streams have jumped. After a restore, that depends on the backup's age.
func (r *reader) expectJumps() {
	r.t.Helper()
	for _, s := range r.manifest.Streams {
		var stored apitypes.StoredOffsets
		call(r.t, "GET", r.http[0], "/api/queues/%2F/"+s.Name+"/offsets", nil, &stored)
		s.jumped = max(stored.Next, s.Next+chunks.JumpSize) - s.Next // compareOffsets reports a shorter jump.
	}
}

// compareStreams reads every stream through every broker.
func (r *reader) compareStreams() {
	r.t.Helper()
	for broker, address := range r.stream {
		for _, s := range r.manifest.Streams {
			r.readStream(address, s)
			r.consumeStream(broker, s)
			r.compareOffsets(r.http[broker], s)
			if s.KeepsValues {
				r.compareValues(broker, s)
			}
		}
		for _, s := range r.manifest.SuperStreams {
			c := openStreams(r.t, address)
			expectAnswer(c, s.Partitions, proto.Partitions, s.Name)
			for _, name := range s.Partitions {
				expectAnswer(c, []string{name}, proto.Route, name, s.Name)
			}
		}
	}
}

// readStream compares a stream over the stream protocol.
func (r *reader) readStream(address string, s *stream) {
	r.t.Helper()
	c := openStreams(r.t, address)
	defer c.Socket.Close()
	for name, want := range s.Offsets {
		expectAnswer(c, want, proto.QueryOffset, name, s.Name)
	}
	for name, want := range s.Sequences {
		expectAnswer(c, want, proto.QuerySequence, name, s.Name)
	}
	middle := len(s.Chunks) / 2
	for id, read := range []struct {
		at         proto.Offset
		properties string
		want       []chunk
	}{
		{proto.Offset{Kind: proto.AtFirst}, "", s.Chunks},
		{streamtest.At(s.Chunks[middle].First), "", s.Chunks[middle:]},
		{proto.Offset{Kind: proto.AtLast}, "", s.Chunks[len(s.Chunks)-1:]},
		{proto.Offset{Kind: proto.AtFirst}, "filter.0=red", slices.DeleteFunc(slices.Clone(s.Chunks), func(c chunk) bool { return c.Filter != "red" })},
	} {
		c.Subscribe(uint8(id), s.Name, read.at, read.properties)
		for _, want := range read.want {
			c.ExpectChunk(uint8(id), want.String())
		}
	}
	c.ExpectSilence(s.Name)
}

// allMessages is a prefetch that covers each stream.
const allMessages = 1<<16 - 1

// consumeStream compares a stream over AMQP 0-9-1.
func (r *reader) consumeStream(broker int, s *stream) {
	r.t.Helper()
	ch := r.channel(broker, "/")
	must(r.t, ch.Qos(allMessages, 0, false))
	deliveries, err := ch.Consume(s.Name, "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	must(r.t, err)
	for _, c := range s.Chunks {
		for i, body := range c.Bodies {
			d, offset := next(r.t, deliveries), int64(c.First)+int64(i)
			if got := d.Headers["x-stream-offset"]; string(d.Body) != body || got != offset {
				r.t.Fatalf(systemtest.BrokenPromise+"stream %s has %q at the offset %v, want %q at %d", s.Name, d.Body, got, body, offset)
			}
		}
	}
	must(r.t, ch.Close())
}

// useStreams adds a chunk to every stream.
func (r *reader) useStreams() {
	r.t.Helper()
	for i, s := range r.manifest.Streams {
		c := openStreams(r.t, r.stream[i%len(r.stream)])
		s.goOn(c)
		if _, hasTurns := s.Offsets[singleActive]; hasTurns {
			s.storeInTurn(c)
		}
	}
}

// awaitRetention waits until the streams with a maximum age are empty. REQUIRES: the time is later.
func (r *reader) awaitRetention() {
	r.t.Helper()
	for _, s := range r.manifest.Streams {
		if s.Ages {
			awaitEmpty(r.t, r.http[0], s.Name)
			s.Chunks = nil
		}
	}
}
