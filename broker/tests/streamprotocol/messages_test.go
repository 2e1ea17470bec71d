package streamprotocol

import (
	"bytes"
	"runtime"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestEachKindOfOffset(t *testing.T) {
	b := start(t)
	p := b.publisher()
	p.Publish(one, 0, "a b")
	between := time.Now().UnixMilli() + 50 // The group's clock may differ a little from this one.
	wait.For(t, "time to pass", func() bool { return time.Now().UnixMilli() > between+50 })
	p.Publish(one, 0, "c d")
	p.Publish(one, 0, "e")
	chunks := []string{"0:a 1:b", "2:c 3:d", "4:e", "5:f"}
	skipped := map[*st.Client]int{}
	for at, n := range map[proto.Offset]int{
		first: 0, st.At(0): 0, st.At(3): 1, {Kind: proto.AtTime, Value: uint64(between)}: 1, {Kind: proto.AtLast}: 2, next: 3,
	} {
		c := b.login("guest")
		c.Subscribe(two, "s", at, "")
		skipped[c] = n
	}
	p.Publish(one, 0, "f")
	for c, n := range skipped {
		for _, want := range chunks[n:] {
			c.ExpectChunk(two, want)
		}
	}
}

func TestCreditCountsChunks(t *testing.T) {
	c := start(t).publisher()
	large := strings.Repeat("x", 300_000)
	for _, words := range []string{"a b", large, "c"} {
		c.Publish(one, 0, words)
	}
	c.Call(proto.OK, proto.Subscribe, two, "s", first, uint16(1))
	c.Call(proto.SubscriptionExists, proto.Subscribe, two, "s", first, uint16(1))
	c.ExpectChunk(two, "0:a 1:b")
	c.ExpectSilence("s")
	c.Send(proto.Credit, two, uint16(3))
	c.ExpectChunk(two, "2:"+large)
	c.ExpectChunk(two, "3:c")
	c.Call(proto.OK, proto.Unsubscribe, two)
	c.Publish(one, 0, "d")
	c.ExpectSilence("s")
	c.Call(proto.NoSubscription, proto.Unsubscribe, two)
	c.Send(proto.Credit, two, uint16(1))
	c.ExpectFields(proto.Credit|proto.Response, proto.NoSubscription, two)
}

func TestANamedPublisherIsDeduplicated(t *testing.T) {
	b := start(t)
	c := b.publisher()
	expectFields(t, c.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(0))
	c.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	c.Call(proto.PreconditionFailed, proto.DeclarePublisher, two, "other", "s")
	c.Call(proto.PreconditionFailed, proto.DeclarePublisher, three, "p", "s")
	c.Call(proto.PreconditionFailed, proto.DeclarePublisher, three, strings.Repeat("p", 256), "s")
	c.Publish(two, 0, "a b")
	c.Call(proto.OK, proto.DeletePublisher, two)
	c.Call(proto.NoPublisher, proto.DeletePublisher, two)
	c.SendWords(two, 2, "lost")
	c.ExpectFields(proto.PublishError, two, 1, uint64(2), proto.NoPublisher)

	c = b.login("guest")
	c.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")
	c.Publish(two, 0, "a b c")
	expectFields(t, c.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(2))
	c.Subscribe(one, "s", first, "")
	c.ExpectChunk(one, "0:a 1:b")
	c.ExpectChunk(one, "2:c")
}

func TestStoredOffsetsAndStats(t *testing.T) {
	c := start(t).publisher()
	expectStats := func(firstChunk, lastChunk uint64) {
		t.Helper()
		expectFields(t, c.Call(proto.OK, proto.Stats, "s"), 3, "first_chunk_id", firstChunk, "committed_chunk_id", lastChunk, "last_chunk_id", lastChunk)
	}
	expectStats(^uint64(0), ^uint64(0))
	c.Publish(one, 0, "a b")
	c.Publish(one, 0, "c d")
	expectStats(0, 2)
	expectFields(t, c.Call(proto.NoOffset, proto.QueryOffset, "n", "s"), uint64(0))
	for _, offset := range []uint64{3, 0} {
		c.Send(proto.StoreOffset, "n", "s", offset)
		expectFields(t, c.Call(proto.OK, proto.QueryOffset, "n", "s"), offset)
	}
	c.Send(proto.StoreOffset, "n", "missing", uint64(1))
	expectFields(t, c.Call(proto.NoStream, proto.QueryOffset, "n", "missing"), uint64(0))
	expectFields(t, c.Call(proto.NoStream, proto.Stats, "missing"), 0)
}

func TestFiltersSkipChunks(t *testing.T) {
	c := start(t).publisher()
	for _, value := range []string{"red", "blue", "green"} {
		c.Write(proto.End(proto.Append(proto.Begin(nil, proto.Publish, 2), one, 1, uint64(0), value, st.Message(value)), 0, 0))
		c.Expect(proto.PublishConfirm)
	}
	c.Publish(one, 0, "plain")
	c.Subscribe(one, "s", first, "filter.0=red filter.1=green")
	c.ExpectChunk(one, "0:red")
	c.ExpectChunk(one, "2:green")
	c.Subscribe(two, "s", first, "filter.0=blue match-unfiltered=true")
	c.ExpectChunk(two, "1:blue")
	c.ExpectChunk(two, "3:plain")
	c.ExpectSilence("s")
}

func TestABatchArrivesUnchangedAndAMQPUnpacksIt(t *testing.T) {
	b := start(t)
	c := b.publisher()
	messages := proto.Append(nil, st.Message("a"), st.Message("b"))
	batch := proto.Append(nil, uint8(0x80), uint16(2), len(messages), messages)
	c.Send(proto.Publish, one, 1, uint64(9), proto.Raw(batch))
	c.ExpectFields(proto.PublishConfirm, one, 1, uint64(9))
	c.Publish(one, 0, "c")
	c.Subscribe(one, "s", st.At(2), "")
	c.ExpectChunk(one, "2:c")

	c.Call(proto.OK, proto.CommandVersions, []proto.Versions{{Key: proto.Deliver, Min: 1, Max: 2}})
	c.Subscribe(two, "s", first, "")
	var committed uint64
	if f := c.Expect(proto.Deliver, new(uint8), &committed); f.Version != 2 || committed != 2 || !bytes.Equal(f.Fields[1+8+48:], batch) {
		t.Errorf("got %x, want version 2, the committed chunk 2, and the batch %x", f, batch)
	}

	ch := bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String()))
	bt.Must(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for _, want := range []string{"a", "b", "c"} {
		bt.ExpectNext(t, deliveries, want)
	}
}

func TestCreatingAndDeleting(t *testing.T) {
	b := start(t)
	p, consumer, admin := b.publisher(), b.login("guest"), b.login("guest")
	bt.NewClient(t, b.Broker).Declare("queue", nil)
	admin.Call(proto.StreamExists, proto.Create, "s", none)
	for name, words := range map[string]string{"s": "max-age=1h", "queue": "", "": "", "amq.s": "", "a": "max-age=soon", "b": "max-length-bytes=many"} {
		admin.Call(proto.PreconditionFailed, proto.Create, name, st.Words(words))
	}
	_, err := bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String())).QueueDeclare("exclusive", false, false, true, false, nil)
	bt.Must(t, err)
	for _, name := range []string{"queue", "exclusive", "missing", ""} {
		admin.Call(proto.NoStream, proto.Delete, name)
		admin.Call(proto.NoStream, proto.DeclarePublisher, one, "", name)
		admin.Call(proto.NoStream, proto.Subscribe, one, name, first, uint16(1))
	}
	consumer.Subscribe(one, "s", first, "")
	consumer.Subscribe(two, "s", first, "")
	admin.Call(proto.OK, proto.Delete, "s")
	admin.Call(proto.OK, proto.Create, "s", st.Words("max-age=1h max-length-bytes=1000 unknown=1"))
	for _, c := range []*st.Client{p, consumer} {
		c.ExpectFields(proto.MetadataUpdate, proto.StreamUnavailable, "s")
		c.ExpectSilence("s")
	}
	p.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	consumer.Subscribe(two, "s", first, "")
	p.Publish(one, 0, "new")
	consumer.ExpectChunk(two, "0:new")
}

func TestSuperStreams(t *testing.T) {
	b := start(t)
	c, partitions, keys := b.publisher(), []string{"z", "a", "m"}, []string{"2", "1", "2"}
	c.Call(proto.PreconditionFailed, proto.CreateSuperStream, "super", partitions, keys[1:], none)
	c.Call(proto.StreamExists, proto.CreateSuperStream, "super", []string{"z", "s"}, keys[1:], none)
	c.Call(proto.PreconditionFailed, proto.CreateSuperStream, "super", []string{"z", "amq.a"}, keys[1:], none)
	c.Call(proto.OK, proto.CreateSuperStream, "super", partitions, keys, none)
	c.Call(proto.StreamExists, proto.CreateSuperStream, "super", []string{"other"}, keys[:1], none)
	expectFields(t, c.Call(proto.OK, proto.Partitions, "super"), partitions)
	expectFields(t, c.Call(proto.OK, proto.Route, "2", "super"), []string{"z", "m"})
	expectFields(t, c.Call(proto.OK, proto.Route, "3", "super"), 0)
	c.Call(proto.OK, proto.DeleteSuperStream, "super")
	c.Call(proto.NoStream, proto.DeleteSuperStream, "super")
	expectFields(t, c.Call(proto.NoStream, proto.Partitions, "super"), 0)
	c.Call(proto.NoStream, proto.Stats, "a")
}

// A program's instances start together. Each creates the super stream, and keeps the partitions that it sees next.
func TestOneOfSeveralClientsCreatesASuperStreamAndAllSeeItWhole(t *testing.T) {
	b := start(t)
	partitions := strings.Fields("p0 p1 p2 p3 p4 p5 p6 p7 p8 p9")
	var clients []*st.Client
	for range 2*runtime.GOMAXPROCS(0) + 2 { // More clients wait than the broker lets work at once.
		clients = append(clients, b.login("guest"))
	}
	for _, c := range clients {
		c.Send(proto.CreateSuperStream, uint32(1000), "super", partitions, partitions, none)
		c.Send(proto.Partitions, uint32(1001), "super")
	}
	created := 0
	for _, c := range clients {
		var correlation uint32
		var code proto.Code
		c.Expect(proto.CreateSuperStream|proto.Response, &correlation, &code)
		if code == proto.OK {
			created++
		}
		c.ExpectFields(proto.Partitions|proto.Response, uint32(1001), proto.OK, partitions)
	}
	if created != 1 {
		t.Errorf("%d clients have created the super stream, want 1", created)
	}
}

// The first creator's broker has stopped after the exchange and one stream.
func TestTheNextCreatorFinishesASuperStream(t *testing.T) {
	b := start(t)
	c, partitions := b.publisher(), []string{"s", "t"}
	bt.Request(t, b.Broker, "guest:guest", "PUT", "exchanges/%2F/super", `{"type":"direct","durable":true,"arguments":{"x-super-stream":true}}`, 201)
	c.Call(proto.StreamExists, proto.CreateSuperStream, "super", partitions, partitions, none)
	expectFields(t, c.Call(proto.OK, proto.Partitions, "super"), partitions)
}
