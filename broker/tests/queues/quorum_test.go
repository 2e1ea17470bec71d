package queues

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These tests follow RabbitMQ 4.3's documentation: the page "Priority Support in Queues", and the
// section "Delivery Acknowledgement Timeout" of the page "Consumers".

// shortTimeout is the consumer timeout of most tests, in milliseconds.
const shortTimeout = int32(100)

var (
	timesOut     = amqp091.Table{"x-consumer-timeout": shortTimeout}
	neverTimeOut = amqp091.Table{"x-consumer-timeout": int32(0)}
)

// holdingConsumer is a consumer that acks nothing on its own.
type holdingConsumer struct {
	bt.Client
	deliveries <-chan amqp091.Delivery
	cancelled  chan string
}

// consumeAndHold lets the library choose a new tag. It reports a cancel before it forgets the tag, so it
// could close a successor with the same one.
func consumeAndHold(c bt.Client, queue string, arguments amqp091.Table) holdingConsumer {
	cancelled := c.NotifyCancel(make(chan string, 4))
	deliveries, err := c.Consume(queue, "", false, false, false, false, arguments)
	bt.Must(c.T, err)
	return holdingConsumer{c, deliveries, cancelled}
}

func (h holdingConsumer) expectCancel() {
	h.T.Helper()
	select {
	case tag := <-h.cancelled:
		if tag == "" {
			h.T.Fatal("the channel closed, want basic.cancel")
		}
	case <-time.After(bt.Timeout):
		h.T.Fatal("the consumer is still there, want basic.cancel")
	}
}

// publishPriorities publishes one message for each word. A word is a priority or "none", and is also
// the body. A raw client is needed to send priority 0.
func publishPriorities(t *testing.T, b *broker.Broker, queue, words string) {
	c := bt.Confirming(t, b.AMQPAddr().String())
	for i, word := range strings.Fields(words) {
		c.Publish("", queue, word, func(_ *amqp.BasicPublish, p *amqp.Properties) {
			if _, err := fmt.Sscan(word, &p.Priority); err == nil {
				p.Present |= amqp.FlagPriority
			}
		})
		c.ExpectAck(uint64(i + 1))
	}
}

func TestQuorumQueuesOnOneBroker(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.ConsumerTimeout = 150 * time.Millisecond })
	bt.AwaitFormed(t, b)
	// This case runs first, because its restore needs a broker whose other queues are empty.
	t.Run("priorities", func(t *testing.T) { testQuorumPriorities(t, b) })
	for name, test := range map[string]func(*testing.T, *broker.Broker){
		"late ack": testLateAck, "single active": testTimeoutOfActiveConsumer,
		"channel error": testTimeoutClosesChannel, "client that does not read": testTimeoutOfFrozenClient, "bad values": testBadTimeouts,
		"delay, retry and keys": testTimeoutWithOtherFeatures, "transactions": testTimeoutInTransaction,
		"shovel": testShovelHasNoTimeout,
	} {
		t.Run(name, func(t *testing.T) { test(t, b) })
	}
}

func testQuorumPriorities(t *testing.T, b *broker.Broker) {
	const published, want = "none 0 3 4 5 200 31", "200 31 5 none 4 3 0"
	c := bt.NewClient(t, b)
	c.Declare("ranked", amqp091.Table{"x-queue-type": "quorum"})
	c.Declare("moved", amqp091.Table{"x-queue-type": "quorum"})
	publishPriorities(t, b, "ranked", published)
	var browsed []string
	for _, m := range bt.Get[apitypes.Browsed](t, b, "queues/%2f/ranked/messages").Messages {
		browsed = append(browsed, m.Payload)
	}
	bt.ExpectMessages(t, "ranked", browsed, strings.Fields(want))
	saved := bt.BackupOf(t, b, "")
	bt.MoveAll(t, b, "ranked", "moved")
	bt.ExpectMessages(t, "moved", strings.Fields(c.Take("moved", 9)), strings.Fields(want))
	bt.RestoreTo(t, b, "", saved, http.StatusOK)
	bt.ExpectMessages(t, "ranked", strings.Fields(c.Take("ranked", 9)), strings.Fields(want))

	c.Declare("short", amqp091.Table{"x-queue-type": "quorum", "x-max-length": int32(2)})
	publishPriorities(t, b, "short", "none 9 0")
	bt.ExpectMessages(t, "short", strings.Fields(c.Take("short", 9)), []string{"none", "0"})
}

// The broker's own timeout applies here. A delivery limit of 0 would drop a message that is counted.
func testLateAck(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	c.Declare("late", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)})
	bt.Must(t, c.Qos(2, 0, true))
	c.PublishRange("late", 0, 2)
	begun := time.Now()
	slow := consumeAndHold(c, "late", nil)
	first, second := bt.Next(t, slow.deliveries), bt.Next(t, slow.deliveries)
	slow.expectCancel()
	if held := time.Since(begun); held < 150*time.Millisecond {
		t.Errorf("the consumer was cancelled after %v, want at least 150ms", held)
	}
	again := consumeAndHold(c, "late", neverTimeOut)
	for _, want := range []string{"0*", "1*"} {
		if d := bt.Next(t, again.deliveries); bt.Marked(d) != want || d.Headers["x-delivery-count"] != nil {
			t.Fatalf(bt.BrokenPromise+"got %s with the headers %v, want %s without a count", bt.Marked(d), d.Headers, want)
		}
	}
	bt.Must(t, first.Nack(false, true))
	bt.Must(t, second.Ack(true))
	c.PublishRange("late", 2, 3) // The channel is still open.
	wait.For(t, "the new consumer to keep both messages, and the queue to count one timeout", func() bool {
		q := bt.Queue(t, b, "late")
		return q.Unacked == 2 && q.Ready == 1 && q.ConsumerTimeouts == 1
	})
}

// Both consumers share a channel, and the queue is in memory.
func testTimeoutOfActiveConsumer(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	_, err := c.QueueDeclare("single", false, false, false, false, amqp091.Table{"x-single-active-consumer": true, "x-consumer-timeout": shortTimeout})
	bt.Must(t, err)
	bt.Must(t, c.Qos(3, 0, false))
	slow := consumeAndHold(c, "single", nil)
	next, err := c.Consume("single", "next", false, false, false, false, neverTimeOut)
	bt.Must(t, err)
	c.PublishRange("single", 0, 10)
	slow.expectCancel()
	bt.ExpectRange(t, next, 0, 10)

	// After the last consumer has timed out, a new consumer becomes active.
	bt.Must(t, c.Cancel("next", false))
	c.PublishRange("single", 10, 15)
	consumeAndHold(bt.NewClient(t, b), "single", nil).expectCancel()
	bt.ExpectRange(t, consumeAndHold(bt.NewClient(t, b), "single", neverTimeOut).deliveries, 10, 15)
}

func testTimeoutClosesChannel(t *testing.T, b *broker.Broker) {
	const text = "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 100 ms. " +
		"This timeout value can be configured, see consumers doc guide to learn more"
	c := bt.NewClient(t, b)
	c.Declare("closing", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0), "x-consumer-timeout": shortTimeout})
	c.PublishRange("closing", 0, 1)
	old := bt.OpenRaw(t, b.AMQPAddr().String(), bt.RawOptions{Capabilities: amqp.Table{}})
	old.OpenChannel(1)
	bt.Call[*amqp.BasicConsumeOk](old, &amqp.BasicConsume{Queue: "closing"})
	old.Delivery()
	old.ExpectChannelError(406, text)

	getter := bt.OpenChannelRaw(t, b.AMQPAddr().String())
	bt.Call[*amqp.BasicGetOk](getter, &amqp.BasicGet{Queue: "closing"})
	getter.Content()
	getter.ExpectChannelError(406, text)
	bt.ExpectMessages(t, "closing", []string{c.Take("closing", 2)}, []string{"0*"})
}

// The socket's buffers can't hold the deliveries, so some of them are never written.
func testTimeoutOfFrozenClient(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	_, err := c.QueueDeclare("frozen", false, false, false, false, nil)
	bt.Must(t, err)
	bt.Call[*amqp.BasicConsumeOk](bt.OpenChannelRaw(t, b.AMQPAddr().String()), &amqp.BasicConsume{Queue: "frozen"})
	const n = 24
	for range n {
		c.PublishConfirmed("frozen", amqp091.Publishing{Body: make([]byte, 1<<20)})
	}
	wait.For(t, "all messages to return", func() bool { return c.Messages("frozen") == n })
}

// The delayed message is the first one with a priority. After the timeout, both messages pause for
// their retry.
func testTimeoutWithOtherFeatures(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	c.Declare("all", amqp091.Table{
		"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(20), "x-group-header": "key",
	})
	c.PublishConfirmed("all",
		amqp091.Publishing{Body: []byte("plain"), Headers: amqp091.Table{"key": "a"}},
		amqp091.Publishing{Body: []byte("urgent"), Priority: 9, Headers: amqp091.Table{"key": "b", "x-delay": int32(20)}})
	ready := func() bool { return c.Messages("all") == 2 }
	wait.For(t, "the delayed message to be due", ready)
	slow := consumeAndHold(c, "all", timesOut)
	bt.ExpectMessages(t, "all", []string{bt.Marked(bt.Next(t, slow.deliveries)), bt.Marked(bt.Next(t, slow.deliveries))}, []string{"urgent", "plain"})
	slow.expectCancel()
	wait.For(t, "both messages to end their pause", func() bool { return ready() && bt.Queue(t, b, "all").Retried == 2 })
	bt.ExpectMessages(t, "all", strings.Fields(c.Take("all", 3)), []string{"urgent*", "plain*"})
}

// awaitLongerTimeout lets a new consumer time out. Earlier deliveries are overdue by then.
func awaitLongerTimeout(c bt.Client) {
	c.Declare("clock", amqp091.Table{"x-consumer-timeout": 4 * shortTimeout})
	c.PublishRange("clock", 0, 1)
	consumeAndHold(c, "clock", nil).expectCancel()
}

func testTimeoutInTransaction(t *testing.T, b *broker.Broker) {
	other := bt.NewClient(t, b)
	other.Declare("tx", nil)
	other.PublishRange("tx", 0, 1)
	c := bt.OpenRaw(t, b.AMQPAddr().String(), bt.RawOptions{Capabilities: amqp.Table{"consumer_cancel_notify": true}})
	c.OpenChannel(1)
	bt.Call[*amqp.TxSelectOk](c, &amqp.TxSelect{})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "tx"})
	c.Delivery()
	bt.Receive[*amqp.BasicCancel](c, 1)
	c.Send(1, &amqp.BasicAck{DeliveryTag: 1})
	bt.Call[*amqp.TxCommitOk](c, &amqp.TxCommit{})

	// The late ack has removed nothing. An ack that is rolled back lets the time go on.
	bt.Call[*amqp.BasicGetOk](c, &amqp.BasicGet{Queue: "tx"})
	c.Content()
	c.Send(1, &amqp.BasicAck{DeliveryTag: 2})
	awaitLongerTimeout(other) // A check finds nothing to watch meanwhile.
	c.Send(1, &amqp.TxRollback{})
	for closed := false; !closed; {
		_, m := c.Method()
		_, closed = m.(*amqp.ChannelClose)
	}
	bt.ExpectMessages(t, "tx", []string{other.Take("tx", 2)}, []string{"0*"})
}

// The shovel holds a message that its destination refuses.
func testShovelHasNoTimeout(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	c.Declare("source", timesOut)
	c.Declare("full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	c.PublishRange("full", 0, 1)
	c.PublishRange("source", 1, 2)
	const shovel = `{"value":{"src-uri":"amqp://","src-queue":"source","dest-uri":"amqp://","dest-queue":"full"}}`
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/s", shovel, http.StatusCreated)
	wait.For(t, "the shovel to take the message", func() bool { return c.Messages("source") == 0 })
	awaitLongerTimeout(c)
	if n := bt.Queue(t, b, "source").ConsumerTimeouts; n != 0 {
		t.Errorf("the shovel timed out %d times, want 0", n)
	}
	bt.ExpectRange(t, consumeAndHold(c, "full", neverTimeOut).deliveries, 0, 2)
	bt.Request(t, b, bt.Guest, "DELETE", "parameters/shovel/%2f/s", "", http.StatusNoContent)
}

// Release 0.2.0 stored these arguments, and has them in its exports and backups.
func TestInvalidArgumentsOfAnEarlierReleaseAreImportedAndRestored(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	const export = `{"exchanges":[{"name":"old","vhost":"/","type":"direct","arguments":{"x-message-deduplication":"yes"}}],
"policies":[{"name":"old","vhost":"/","pattern":"^none$","definition":{"consumer-timeout":60000}}],
"queues":[{"name":"old","vhost":"/","durable":true,"arguments":{"x-consumer-timeout":"soon","x-delayed-retry-type":1,
"x-delayed-retry-min":0,"x-group-header":7,"x-message-deduplication":true,"x-cache-size":-1}}]}`
	report := bt.Request(t, b, bt.Guest, "POST", "definitions?report=true", export, http.StatusOK)
	if strings.Count(report, "an argument has no effect") != 2 || strings.Contains(report, "consumer-timeout:") {
		t.Errorf("got %s, want warnings only of the queue and the exchange", report)
	}
	bt.Request(t, b, bt.Guest, "POST", "definitions", `{"queues":[{"name":"bad","vhost":"/","arguments":{"x-max-length":-1}}]}`, http.StatusBadRequest)
	c := bt.NewClient(t, b)
	c.PublishRange("old", 0, 1)
	saved := bt.BackupOf(t, b, "")

	restored, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, restored)
	bt.RestoreTo(t, restored, "", saved, http.StatusOK)
	bt.ExpectMessages(t, "old", []string{bt.NewClient(t, restored).Take("old", 2)}, []string{"0"})
}

func testBadTimeouts(t *testing.T, b *broker.Broker) {
	_, declared := bt.NewClient(t, b).QueueDeclare("bad", true, false, false, false, amqp091.Table{"x-consumer-timeout": "soon"})
	c := bt.NewClient(t, b)
	c.Declare("good", nil)
	_, consumed := c.Consume("good", "", false, false, false, false, amqp091.Table{"x-consumer-timeout": int32(-1)})
	for _, err := range []error{declared, consumed} {
		if text := fmt.Sprint(err); !strings.Contains(text, "406") || !strings.Contains(text, "x-consumer-timeout") {
			t.Errorf("got %v, want a 406 that names the argument", err)
		}
	}
}

// The consumer gets its messages before the leader stops, before the queue changes its group, and
// before a policy sets the timeout.
func TestTimeoutAndPrioritiesOutliveTheLeader(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	bt.NewClient(t, cluster.Brokers["b1"]).Declare("work", amqp091.Table{"x-queue-type": "quorum"})
	group := bt.GroupOf(t, cluster.Brokers["b1"], "work")
	leader, to := cluster.Leader(group), group%2+1
	at := cluster.Others(leader)[0]
	b := cluster.Brokers[at]
	c := bt.NewClient(t, b)
	publishPriorities(t, b, "work", "0 none 9")
	slow := consumeAndHold(c, "work", nil)
	for range 3 {
		bt.Next(t, slow.deliveries)
	}
	cluster.Stop(leader)
	cluster.Start(leader)
	cluster.Eventually("the queue to change its group", func() bool { // A busy cluster refuses the request.
		bt.Try(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":"work","group":%d}`, to))
		return bt.GroupOf(t, b, "work") == to
	})
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"work","definition":{"consumer-timeout":100}}`, http.StatusCreated)
	slow.expectCancel()
	wait.For(t, "the messages to reach the new group", func() bool { return c.Messages("work") == 3 })
	bt.Request(t, b, bt.Guest, "DELETE", "policies/%2f/p", "", http.StatusNoContent)
	bt.ExpectMessages(t, "work", strings.Fields(c.Take("work", 9)), []string{"9*", "none*", "0*"})
}
