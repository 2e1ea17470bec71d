package streams

import (
	"bytes"
	"runtime"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func start(t *testing.T) (b *broker.Broker, c bt.Client, data string) {
	t.Helper()
	t.Parallel()
	data = t.TempDir()
	b = bt.StartIn(t, data)
	return b, bt.NewClient(t, b), data
}

func TestReadersBeginAtTheirOffsets(t *testing.T) {
	b, c, _ := start(t)
	declare(c, "x-stream-max-segment-size-bytes", smallSegments)
	for i := 0; i < 100; i += 5 {
		publish(c, i, i+4)
	}
	publish(c, 100, 100)
	starts := []struct {
		offset any
		first  int
	}{
		{"first", 0}, {0, 0}, {int64(63), 63}, {"last", 100}, {"next", 101}, {nil, 101}, {103, 103},
		{"1h", 0}, {time.Now().Add(-time.Hour), 0}, {time.Now().Add(time.Hour), 101},
	}
	var readers []reader
	for _, s := range starts {
		readers = append(readers, readFrom(t, b, s.offset))
	}
	publish(c, 101, 110)
	for i, r := range readers {
		r.expect(starts[i].first, 110)
	}
	if q := bt.Queue(t, b, "s"); c.Messages("s") != 111 || q.Consumers != len(readers) {
		t.Errorf("got %d messages and %d consumers, want 111 and %d", c.Messages("s"), q.Consumers, len(readers))
	}
}

func TestEverySettlementOnlyGivesCredit(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 9)
	r := read(t, b, 1, amqp091.Table{"x-stream-offset": "first"})
	for i, settle := range []func(amqp091.Delivery) error{
		func(d amqp091.Delivery) error { return d.Nack(false, true) },
		func(d amqp091.Delivery) error { return d.Reject(false) },
		func(d amqp091.Delivery) error { return d.Ack(true) },
	} {
		d := bt.Next(t, r.deliveries)
		if d.Headers["x-stream-offset"] != int64(i) {
			t.Fatalf("got offset %v, want %d", d.Headers["x-stream-offset"], i)
		}
		bt.ExpectNoDelivery(t, "a reader without credit", r.deliveries)
		runtime.GC() // The broker forgets the chunk that the reader is in.
		bt.Must(t, settle(d))
	}
	r.expect(3, 9)
	readFrom(t, b, "first").expect(0, 9)
}

func TestAMessageKeepsItsRouteAndItsBody(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	c.Bind("s", "a.*", "amq.topic")
	large := bytes.Repeat([]byte("0123456789"), 300_000)
	c.PublishAll("amq.topic", "a.b", amqp091.Publishing{Body: large, MessageId: "m"}, amqp091.Publishing{})
	r := readFrom(t, b, "first")
	if d, _ := r.next(); d.Exchange != "amq.topic" || d.RoutingKey != "a.b" || d.MessageId != "m" || !bytes.Equal(d.Body, large) {
		t.Errorf("got %d bytes from %q with the key %q and the id %q", len(d.Body), d.Exchange, d.RoutingKey, d.MessageId)
	}
	if d, _ := r.next(); len(d.Body) != 0 {
		t.Errorf("got %q, want an empty body", d.Body)
	}
}

func TestFiltersSelectMessages(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	var messages []amqp091.Publishing
	for _, value := range []string{"red", "none", "green", "blue", "red"} {
		m := amqp091.Publishing{Body: []byte(value)}
		if value != "none" {
			m.Headers = amqp091.Table{"x-stream-filter-value": value}
		}
		messages = append(messages, m)
	}
	c.PublishConfirmed("s", messages...)
	for want, arguments := range map[string]amqp091.Table{
		"red red":        {"x-stream-filter": "red"},
		"green blue":     {"x-stream-filter": []any{"blue", "green"}},
		"none blue":      {"x-stream-filter": "blue", "x-stream-match-unfiltered": true},
		"red none green": {},
	} {
		arguments["x-stream-offset"] = "first"
		r := read(t, b, 1, arguments)
		for body := range strings.FieldsSeq(want) {
			if d, _ := r.next(); string(d.Body) != body {
				t.Fatalf("%v: got %s, want %s", arguments, d.Body, want)
			}
		}
	}
}

func TestRetentionBySizeRemovesTheOldestSegments(t *testing.T) {
	b, c, data := start(t)
	declare(c, "x-stream-max-segment-size-bytes", smallSegments, "x-max-length-bytes", 3*smallSegments)
	publish(c, 0, 999)
	left := c.Messages("s")
	if left < 20 || left > 200 {
		t.Fatalf("got %d messages, want about three segments", left)
	}
	wait.For(t, "the old files to go", func() bool { n := len(files(t, data, ".segment")); return n > 0 && n <= 4 })
	readFrom(t, b, 1000-left).expect(1000-left, 999)
	readFrom(t, b, 5).expect(1000-left, 999)
}

func TestRetentionByAgeNeedsNoPublish(t *testing.T) {
	b, c, data := start(t)
	declare(c, "x-max-age", "1s")
	publish(c, 0, 9)
	wait.For(t, "the messages to expire", func() bool { return c.Messages("s") == 0 && len(files(t, data, "")) == 0 })
	r := readFrom(t, b, "first")
	publish(c, 10, 11)
	r.expect(10, 11)
}

func TestDeletionCancelsReadersAndRemovesTheFiles(t *testing.T) {
	b, c, data := start(t)
	declare(c)
	publish(c, 0, 2)
	r := readFrom(t, b, "first")
	cancelled := r.NotifyCancel(make(chan string, 1))
	r.expect(0, 2)
	if n, err := c.QueueDelete("s", false, false, false); n != 3 || err != nil {
		t.Fatalf("got %d messages and %v, want 3", n, err)
	}
	<-cancelled
	wait.For(t, "the files to go", func() bool { return len(files(t, data, "")) == 0 })
}

func TestAProducersRetryIsStoredOnce(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	bt.NewProducer(t, b.AMQPAddr().String(), "p").PublishSequences("s", 1, 2, 1, 2, 3)
	if n := c.Messages("s"); n != 3 {
		t.Errorf("got %d messages, want 3", n)
	}
}
