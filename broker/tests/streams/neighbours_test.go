package streams

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestATransactionPublishesAndGivesCreditAtItsCommit(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	tx := bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String()))
	bt.Must(t, tx.Tx())
	for _, body := range []string{"undone", "0", "1"} {
		bt.Must(t, tx.Publish("", "s", false, false, amqp091.Publishing{Body: []byte(body)}))
		if body == "undone" {
			bt.Must(t, tx.TxRollback())
		}
	}
	bt.Must(t, tx.TxCommit())
	bt.Must(t, tx.Qos(1, 0, false))
	deliveries, err := tx.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	r := reader{c, deliveries}
	r.expect(0, 0)
	bt.Must(t, tx.TxRollback())
	bt.ExpectNoDelivery(t, "a reader whose ack is undone", deliveries)
	bt.Must(t, tx.Ack(1, false))
	bt.Must(t, tx.TxCommit())
	r.expect(1, 1)
}

func TestDeadLettersAndDelayedMessagesEnterAStream(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	c.Declare("q", amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "s"})
	r := readFrom(t, b, "first")
	c.PublishConfirmed("q", bt.Texts("dead")...)
	if d, _ := r.next(); string(d.Body) != "dead" || d.Headers["x-first-death-reason"] != "expired" || d.Headers["x-death"] == nil {
		t.Errorf("got %q with the headers %v, want the dead letter with its history", d.Body, d.Headers)
	}
	c.PublishConfirmed("s", amqp091.Publishing{Body: []byte("1"), Expiration: "0", Priority: 3, Headers: amqp091.Table{"x-delay": 3_600_000}})
	r.expect(1, 1)
}

func TestADeduplicatingExchangeFeedsStreamsAndQueuesAlike(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	c.Declare("q", nil)
	bt.Must(t, c.ExchangeDeclare("x", "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-size": 10}))
	c.Bind("s", "", "x")
	c.Bind("q", "", "x")
	for body := range strings.FieldsSeq("0 1 0 1 2") {
		c.PublishAll("x", "", amqp091.Publishing{Body: []byte(body), Headers: amqp091.Table{"x-deduplication-header": body}})
	}
	c.ExpectQueue("q", "0 1 2")
	readFrom(t, b, "first").expect(0, 2)
}

func TestAnEmptyRoutingKeyStaysEmptyAndPassesNoFilter(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	c.Bind("s", "", "amq.fanout")
	c.PublishAll("amq.fanout", "", amqp091.Publishing{}, amqp091.Publishing{Headers: amqp091.Table{"x-stream-filter-value": "red"}})
	if d, offset := read(t, b, 1, amqp091.Table{"x-stream-offset": 0, "x-stream-filter": "red"}).next(); offset != 1 || d.RoutingKey != "" {
		t.Errorf("got the offset %d and the key %q, want 1 and none", offset, d.RoutingKey)
	}
}

func TestAPolicyShortensTheRetentionOfStoredMessages(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/p", `{"pattern":"^s$","definition":{"max-length-bytes":0}}`, 201)
	wait.For(t, "all but the last segment to go", func() bool { return len(files(t, data, ".segment")) == 1 })
	readFrom(t, b, "first").expect(200-c.Messages("s"), 199)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/p", `{"pattern":"^s$","definition":{"max-age":"1s"}}`, 204)
	wait.For(t, "the last segment to go", func() bool { return len(files(t, data, "")) == 0 })
}

// More readers end in the middle of a batch than a connection has room for, so a leak would stop the last one.
func TestReadersThatEndDuringABatchLeaveTheirConnectionWorking(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	body := func(i int) string { return strings.Repeat(fmt.Sprint(i%10), 30_000+i%3*50_000) }
	for i := range 30 {
		c.PublishConfirmed("s", amqp091.Publishing{Body: []byte(body(i))})
	}
	connection := bt.Dial(t, b.AMQPAddr().String())
	for round := range 21 {
		ch := bt.OpenChannel(t, connection)
		bt.Must(t, ch.Qos(30, 0, false))
		deliveries, err := ch.Consume("s", "tag", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
		bt.Must(t, err)
		n := 0
		for d := bt.Next(t, deliveries); d.Body != nil; d, n = <-deliveries, n+1 {
			if string(d.Body) != body(n) {
				t.Fatalf(bt.BrokenPromise+"round %d: got %d bytes at offset %v, want message %d", round, len(d.Body), d.Headers["x-stream-offset"], n)
			}
			if n == round && round%2 == 0 {
				bt.Must(t, ch.Cancel("tag", false))
			} else if n == round {
				bt.Must(t, ch.Close())
			}
		}
		if n <= round {
			t.Fatalf("round %d ended after %d messages, want more", round, n)
		}
	}
}

func TestAReaderOutlivesItsBrokersCopy(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 4, func(c *broker.Config) { c.Copies = 3 })
	outsider, leader := c.Outsider(1), c.Leader(1)
	loser, publisher := c.Others(outsider, leader)[0], bt.NewClient(t, c.Brokers[leader])
	fill(publisher)
	readers := []reader{readFrom(t, c.Brokers[loser], "first"), readFrom(t, c.Brokers[outsider], "first")}
	readers[0].expect(0, 199)
	readers[1].expect(0, 199)
	c.Post(leader, "place", apitypes.GroupPlace{Group: 1, Brokers: c.Others(loser)}, 200)
	c.Eventually("the copy to move", func() bool { return len(files(t, c.Configs[loser].Data, "")) == 0 })
	publish(publisher, 200, 209)
	readers[0].expect(200, 209)
	readers[1].expect(200, 209)
	awaitEqualFiles(c, t, c.Others(loser)...)
}
