package queues

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The tests follow the README of noxdafox/rabbitmq-message-deduplication (June 2026), and the page
// "Message deduplication" of LavinMQ 2.

// publishKeys publishes one message for each word, and expects confirms. A word's first letter is
// the message's key.
func publishKeys(c bt.Client, exchange, routingKey, words string) {
	c.T.Helper()
	messages := bt.Texts(words)
	for i := range messages {
		messages[i].Headers = amqp091.Table{"x-deduplication-header": string(messages[i].Body[:1])}
	}
	if acked := c.PublishAll(exchange, routingKey, messages...); slices.Contains(acked, false) {
		c.T.Errorf("the confirms of %q are %v, want only acks", words, acked)
	}
}

var (
	whileQueued = amqp091.Table{"x-message-deduplication": true}
	withWindow  = amqp091.Table{"x-message-deduplication": true, "x-cache-size": int32(100)}
)

func TestDeduplication(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	for name, run := range map[string]func(bt.Client, *broker.Broker){
		"in memory and in a transaction": deduplicateInMemory,
		"an ack frees the key":           deduplicateUntilAcked,
		"an ack after a new policy":      deduplicateAfterNewPolicy,
		"exchanges":                      deduplicateInExchanges,
		"dead letters and moves":         deduplicateNoRetries,
		"policies":                       deduplicateByPolicy,
		"invalid arguments":              refuseDeduplicationArguments,
	} {
		t.Run(name, func(t *testing.T) { run(bt.NewClient(t, b), b) })
	}
}

func deduplicateInMemory(c bt.Client, b *broker.Broker) {
	bt.ValueOf[amqp091.Queue](c.T)(c.QueueDeclare("memory", false, false, true, false, amqp091.Table{
		"x-message-deduplication": true, "x-cache-ttl": "3600000", "x-deduplication-header": "id",
	}))
	bt.Must(c.T, c.Tx())
	for i, key := range []any{int32(1), int64(1), nil, nil, "1"} {
		c.Send("", "memory", amqp091.Publishing{Headers: amqp091.Table{"id": key}, Body: fmt.Append(nil, i)})
	}
	bt.Must(c.T, c.TxCommit())
	c.ExpectQueue("memory", "0 2 3 4")
}

func deduplicateUntilAcked(c bt.Client, b *broker.Broker) {
	c.Declare("jobs", whileQueued)
	checkAckFreesKey(c, bt.Confirming(c.T, b.AMQPAddr().String()), "jobs")
}

// deduplicateAfterNewPolicy uses a channel that has acked a message before the queue deduplicated.
func deduplicateAfterNewPolicy(c bt.Client, b *broker.Broker) {
	c.Declare("late", nil)
	publishKeys(c, "", "late", "z1")
	raw := bt.Confirming(c.T, b.AMQPAddr().String())
	got := bt.Call[*amqp.BasicGetOk](raw, &amqp.BasicGet{Queue: "late"})
	raw.Content()
	raw.Write(amqp.AppendAck(nil, 1, got.DeliveryTag, false))
	bt.AwaitEmpty(c.T, b, "late")
	bt.Request(c.T, b, bt.Guest, "PUT", "policies/%2f/late", `{"pattern":"^late","definition":{"x-message-deduplication":true}}`, 201)
	checkAckFreesKey(c, raw, "late")
}

func checkAckFreesKey(c bt.Client, raw *bt.Raw, queue string) {
	publishKeys(c, "", queue, "a1 a2")
	got := bt.Call[*amqp.BasicGetOk](raw, &amqp.BasicGet{Queue: queue})
	raw.Content()
	publishKeys(c, "", queue, "a3")

	// One write, so that the broker reads the ack and the publish together.
	properties := amqp.Properties{Headers: amqp.Table{"x-deduplication-header": "a"}}
	frames := amqp.AppendAck(nil, 1, got.DeliveryTag, false)
	frames = amqp.AppendPublish(frames, 1, nil, []byte(queue), false)
	raw.Write(amqp.AppendContent(frames, 1, 4096, properties.Append(nil), []byte("a4")))
	raw.ExpectAck(1)
	c.ExpectQueue(queue, "a4")
}

func deduplicateInExchanges(c bt.Client, _ *broker.Broker) {
	bt.Must(c.T, c.ExchangeDeclare("plugin", "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-size": int32(2)}))
	bt.Must(c.T, c.ExchangeDeclare("lavin", "direct", true, false, false, false, whileQueued))
	c.DeclareExchange("front", "fanout")
	bt.Must(c.T, c.ExchangeBind("plugin", "", "front", false, nil))
	publishKeys(c, "plugin", "", "a0") // An unroutable message is not remembered.
	for queue, exchanges := range map[string]string{"behind": "plugin", "beside": "front", "both": "plugin front", "direct": "lavin"} {
		c.Declare(queue, nil)
		for exchange := range strings.FieldsSeq(exchanges) {
			c.Bind(queue, "k", exchange)
		}
	}
	publishKeys(c, "plugin", "", "a1 a2")
	publishKeys(c, "front", "", "a3 b1 c1 a4")
	publishKeys(c, "lavin", "k", "a1 a2"+strings.Repeat("2", 200_000))
	c.ExpectQueue("behind", "a1 b1 c1 a4")
	c.ExpectQueue("beside", "a3 b1 c1 a4")
	c.ExpectQueue("both", "a1 a3 b1 c1 a4")
	c.ExpectQueue("direct", "a1")
}

func deduplicateNoRetries(c bt.Client, b *broker.Broker) {
	c.Declare("work", amqp091.Table{"x-message-deduplication": true, "x-cache-size": int32(9), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "wait"})
	c.Declare("wait", amqp091.Table{"x-message-ttl": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
	c.Declare("parked", nil)
	publishKeys(c, "", "work", "a1")
	publishKeys(c, "", "parked", "a2")
	deliveries := c.Subscribe("work")
	bt.Must(c.T, bt.Next(c.T, deliveries).Reject(false))
	first := bt.Next(c.T, deliveries)
	bt.MoveAll(c.T, b, "parked", "work")
	bt.ExpectMessages(c.T, "work", []string{string(first.Body), string(bt.Next(c.T, deliveries).Body)}, []string{"a1", "a2"})
}

func deduplicateByPolicy(c bt.Client, b *broker.Broker) {
	bt.Request(c.T, b, bt.Guest, "PUT", "policies/%2f/once", `{"pattern":"^ruled","definition":{"message-deduplication":true,"cache-ttl":0}}`, 400)
	bt.Request(c.T, b, bt.Guest, "PUT", "policies/%2f/once", `{"pattern":"^ruled","definition":{"x-message-deduplication":true,"cache-size":1}}`, 201)
	c.Declare("ruled", nil)
	publishKeys(c, "", "ruled", "a1 a2 b1 a3")
	c.ExpectQueue("ruled", "a1 b1 a3")
}

func refuseDeduplicationArguments(c bt.Client, b *broker.Broker) {
	for name, value := range map[string]any{"x-message-deduplication": "yes", "x-cache-size": int32(0), "x-cache-ttl": "soon", "x-deduplication-header": ""} {
		arguments := amqp091.Table{"x-message-deduplication": true}
		arguments[name] = value
		_, ofQueue := bt.NewClient(c.T, b).QueueDeclare("invalid", true, false, false, false, arguments)
		for _, err := range []error{ofQueue, bt.NewClient(c.T, b).ExchangeDeclare("invalid", "topic", true, false, false, false, arguments)} {
			if text := fmt.Sprint(err); !strings.Contains(text, "406") || !strings.Contains(text, name) {
				c.T.Errorf("%s = %v gives the error %v, want a 406 that names the argument", name, value, err)
			}
		}
	}
}

func TestKeysSurviveARelocationARestartAndABackup(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	start := func() *broker.Broker {
		b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Data, c.Groups = data, 2 })
		return b
	}
	b := start()
	c := bt.NewClient(t, b)
	bt.Must(t, c.ExchangeDeclare("x", "fanout", true, false, false, false, withWindow))
	for queue, arguments := range map[string]amqp091.Table{"held": whileQueued, "window": withWindow, "behind": nil} {
		c.Declare(queue, arguments)
	}
	c.Bind("behind", "", "x")
	publish := func(c bt.Client, words string) {
		publishKeys(c, "", "held", words)
		publishKeys(c, "", "window", words)
		publishKeys(c, "x", "", words)
	}
	publish(c, "a1 b1")
	queues := []string{"held", "window", "behind"}
	for _, queue := range queues {
		d, _, err := c.Get(queue, false)
		bt.Must(t, err)
		bt.Must(t, d.Ack(false))
		wait.For(t, "the ack is applied", func() bool { return bt.Queue(t, b, queue).Messages == 1 })
	}
	saved := bt.BackupOf(t, b, "")
	for _, queue := range queues {
		bt.Request(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, queue, 3-bt.GroupOf(t, b, queue)), 200)
		d, _, err := c.Get(queue, false)
		bt.Must(t, err)
		bt.Must(t, d.Nack(false, true))
	}
	bt.Must(t, c.Close())
	bt.StopBroker(t, b)
	b = start()
	restored, _ := bt.StartBroker(t)
	bt.RestoreTo(t, restored, "", saved, 200)
	for _, b := range []*broker.Broker{b, restored} {
		c := bt.NewClient(t, b)
		publish(c, "a2 b2 c2")
		c.ExpectQueue("held", "b1 a2 c2")
		c.ExpectQueue("window", "b1 c2")
		c.ExpectQueue("behind", "b1 c2")
	}
}
