package queues

import (
	"errors"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestABindForAHistoryIsRefusedDuringAnAlarm(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	c := bt.NewClient(t, b)
	c.DeclareExchange("news", "x-recent-history")
	c.Declare("q", nil)
	c.PublishAll("news", "", bt.Texts("a b")...)
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1000000000000000000}}`, 204)
	var refusal *amqp091.Error
	err := bt.NewClient(t, b).QueueBind("q", "", "news", false, nil)
	if !errors.As(err, &refusal) || refusal.Code != 406 || !strings.Contains(refusal.Reason, "b1 is low on disk") {
		t.Errorf("the bind returns %v, want 406 with the alarm", err)
	}
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1}}`, 204)
	c.Bind("q", "", "news")
	c.ExpectQueue("q", "a b")
}

func TestAHistoryIsDeduplicatedOnItsWay(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	c := bt.NewClient(t, b)
	c.DeclareExchange("news", "x-recent-history")
	c.DeclareExchange("once", "x-message-deduplication")
	c.Declare("q", nil)
	c.Bind("q", "", "once")
	keyed := func(keys string) []amqp091.Publishing {
		messages := bt.Texts(keys)
		for i := range messages {
			messages[i].Headers = amqp091.Table{"x-deduplication-header": string(messages[i].Body)}
		}
		return messages
	}
	c.PublishAll("once", "", keyed("a")...)
	c.PublishAll("news", "", keyed("a b b")...)
	bt.Must(t, c.ExchangeBind("once", "", "news", false, nil))
	c.PublishAll("news", "", keyed("b c")...)
	c.ExpectQueue("q", "a b c")
}

func TestANewBindingGetsAMessageThatEntersTheHistoryAfterTheBind(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	binder, at := bt.NewClient(t, cluster.Brokers["b1"]), cluster.Brokers["b2"]
	// begin returns a publisher for a new exchange, and for the queue of the same name, which has no binding yet.
	begin := func(t *testing.T, name string) *bt.Raw {
		binder.DeclareExchange(name, "x-recent-history")
		binder.Declare(name, nil)
		binder.PublishAll(name, "", bt.Texts("old")...)
		return bt.OpenChannelRaw(t, at.AMQPAddr().String())
	}
	// awaitReader returns once the broker has read all earlier frames.
	awaitReader := func(c *bt.Raw, channel uint16) { c.OpenChannel(channel) }

	t.Run("in a transaction", func(t *testing.T) {
		c := begin(t, "tx")
		bt.Call[*amqp.TxSelectOk](c, &amqp.TxSelect{})
		c.Publish("tx", "", "late")
		awaitReader(c, 2)
		binder.Bind("tx", "", "tx")
		bt.Call[*amqp.TxCommitOk](c, &amqp.TxCommit{})
		c.ExpectQueue("tx", "old", "late")
	})
	t.Run("with a slow body", func(t *testing.T) {
		c := begin(t, "slow")
		bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
		const frameMax, overhead = 4096, 8
		body := strings.Repeat("x", frameMax-overhead) + "end"
		frames := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{Exchange: "slow"})
		frames = amqp.AppendContent(frames, 1, frameMax, new(amqp.Properties).Append(nil), []byte(body))
		last := len(frames) - len("end") - overhead
		c.Write(frames[:last])
		awaitReader(c, 2)
		binder.Bind("slow", "", "slow")
		c.Write(frames[last:])
		c.ExpectAck(1)
		c.ExpectQueue("slow", "old", body)
	})
	t.Run("but only once if its own publisher binds", func(t *testing.T) {
		begin(t, "own")
		c := bt.NewClient(t, at)
		c.PublishAll("own", "", bt.Texts("a")...) // This turns confirms on.
		for _, m := range bt.Texts("b c d") {
			c.Send("own", "", m)
		}
		c.Bind("own", "", "own")
		c.ExpectQueue("own", "old a b c d")
	})
}

func TestAQueueThatIsBoundToAHistoryDuringADelayGetsTheMessageOnce(t *testing.T) {
	t.Parallel()
	for kind, arguments := range map[string]amqp091.Table{"x-recent-history": nil, "x-delayed-message": {"x-delayed-type": "x-recent-history"}} {
		t.Run(kind, func(t *testing.T) {
			b, c := bt.StartWithClient(t)
			bt.Must(t, c.ExchangeDeclare("news", kind, true, false, false, false, arguments))
			join := func(queue string) {
				c.Declare(queue, nil)
				c.Bind(queue, "", "news")
			}
			release := func(queue string) {
				bt.Request(t, b, bt.Guest, "POST", "queues/%2F/"+queue+"/delayed/release", `{"all":true}`, 200)
			}
			join("before")
			c.PublishAll("news", "", amqp091.Publishing{Body: []byte("late"), Headers: amqp091.Table{"x-delay": int32(86_400_000)}})
			join("during")
			release("before")
			release("amq.delayed.news")
			wait.For(t, "the due message to be passed on", func() bool { return c.Messages("amq.delayed.news") == 0 })
			join("after")
			for _, queue := range []string{"before", "during", "after"} {
				c.ExpectQueue(queue, "late")
			}
		})
	}
}
