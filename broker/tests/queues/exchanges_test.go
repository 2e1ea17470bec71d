package queues

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// These tests follow the READMEs of RabbitMQ 3.10's plugins, and the page "Local Random Exchange" of
// RabbitMQ 4.2. Package beside has the tests that also run against RabbitMQ.
func TestExchangeTypesInACluster(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	t.Run("local random", func(t *testing.T) { checkLocalRandom(t, cluster) })
	t.Run("dead letters", func(t *testing.T) { checkHashedDeadLetters(t, bt.NewClient(t, cluster.Brokers["b1"])) })
	t.Run("retries of a producer", func(t *testing.T) { checkRandomRetries(t, bt.NewClient(t, cluster.Brokers["b2"])) })
	t.Run("delayed history", func(t *testing.T) { checkDelayedHistory(t, bt.NewClient(t, cluster.Brokers["b3"])) })
	t.Run("a bind during publishes", func(t *testing.T) { checkBindDuringPublishes(t, cluster) })
	t.Run("history", func(t *testing.T) { checkHistory(t, cluster) })
}

func checkLocalRandom(t *testing.T, cluster *bt.Cluster) {
	leader := cluster.PreferredLeader(1)
	others := cluster.Others(leader)
	atLeader, atQueue, elsewhere := bt.NewClient(t, cluster.Brokers[leader]), bt.NewClient(t, cluster.Brokers[others[0]]), bt.NewClient(t, cluster.Brokers[others[1]])
	atLeader.DeclareExchange("near", "x-local-random")
	atLeader.Declare("on-disk", nil)
	_, err := atQueue.QueueDeclare("in-memory", false, false, false, false, nil)
	bt.Must(t, err)
	atLeader.Bind("on-disk", "", "near")
	atLeader.Bind("in-memory", "", "near")
	const some = "1 2 3 4 5 6 7 8 9 10 11 12"
	for queue, c := range map[string]bt.Client{"on-disk": atLeader, "in-memory": atQueue} {
		c.PublishAll("near", "", bt.Texts(some)...)
		c.ExpectQueue(queue, some)
	}
	elsewhere.PublishAll("near", "", bt.Texts(some)...)
	if got := elsewhere.Messages("on-disk") + elsewhere.Messages("in-memory"); got != 12 {
		t.Errorf("BROKEN PROMISE: %d messages arrived from a broker without a local queue, want 12", got)
	}
}

// checkHashedDeadLetters sends dead letters through an alternate exchange and a binding to a hash exchange.
func checkHashedDeadLetters(t *testing.T, c bt.Client) {
	bt.Must(t, c.ExchangeDeclare("hash", "x-consistent-hash", true, false, false, false, amqp091.Table{"hash-property": "message_id"}))
	bt.Must(t, c.ExchangeDeclare("graves", "x-modulus-hash", true, false, false, false, amqp091.Table{"alternate-exchange": "chance"}))
	c.DeclareExchange("chance", "x-random")
	bt.Must(t, c.ExchangeBind("hash", "", "chance", false, nil))
	c.Declare("dying", amqp091.Table{"x-message-ttl": int32(0), "x-dead-letter-exchange": "graves"})
	for _, name := range []string{"h1", "h2"} {
		c.Declare(name, nil)
		c.Bind(name, "1", "hash")
	}
	var messages []amqp091.Publishing
	for _, id := range bt.Numbers(20) {
		messages = append(messages, amqp091.Publishing{MessageId: id, Body: []byte(id)})
	}
	c.PublishAll("graves", "", messages...)
	first, second := c.Take("h1", 20), c.Take("h2", 20)
	if first == "" || second == "" {
		t.Fatalf("the queues got %q and %q, want some messages in each", first, second)
	}
	c.PublishAll("", "dying", messages...)
	wait.For(t, "the dead letters arrive", func() bool { return c.Messages("h1")+c.Messages("h2") == 20 })
	c.ExpectQueue("h1", first)
	c.ExpectQueue("h2", second)
}

// checkRandomRetries uses queues in two groups, because each group recognizes only its own duplicates.
func checkRandomRetries(t *testing.T, c bt.Client) {
	c.DeclareExchange("dice", "x-random")
	for name, durable := range map[string]bool{"r1": true, "r2": false} {
		_, err := c.QueueDeclare(name, durable, false, false, false, nil)
		bt.Must(t, err)
		c.Bind(name, "", "dice")
	}
	var messages []amqp091.Publishing
	for i := range int64(30) {
		messages = append(messages, amqp091.Publishing{Headers: amqp091.Table{"x-producer": "p", "x-producer-sequence": i + 1}})
	}
	c.PublishAll("dice", "", slices.Concat(messages, messages)...)
	if first, second := c.Messages("r1"), c.Messages("r2"); first+second != 30 || first == 0 || second == 0 {
		t.Errorf("BROKEN PROMISE: the queues have %d and %d messages, want 30 together and some in each", first, second)
	}
}

// checkDelayedHistory checks that a message enters the history only when it is due.
func checkDelayedHistory(t *testing.T, c bt.Client) {
	bt.Must(t, c.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "x-recent-history"}))
	_, err := c.QueueDeclare("witness", false, false, false, false, nil)
	bt.Must(t, err)
	c.Bind("witness", "", "later")
	c.PublishAll("later", "", amqp091.Publishing{Body: []byte("tomorrow"), Headers: amqp091.Table{"x-delay": int32(86_400_000)}},
		amqp091.Publishing{Body: []byte("soon"), Headers: amqp091.Table{"x-delay": int32(1)}})
	// A message that becomes due during a bind may come twice, like one that is published then.
	wait.For(t, "the due message to be routed", func() bool { return c.Messages("witness") > 0 })
	c.Declare("patient", nil)
	wait.For(t, "a new binding gets the due message", func() bool {
		bt.Must(t, c.QueueUnbind("patient", "", "later", nil))
		c.Bind("patient", "", "later")
		return c.Messages("patient") > 0
	})
	c.ExpectQueue("patient", "soon")
}

// checkBindDuringPublishes checks that each message reaches a new binding, directly or from the history.
// The messages are large, so that the publisher's broker holds some that it has routed but not yet submitted.
func checkBindDuringPublishes(t *testing.T, cluster *bt.Cluster) {
	leader := cluster.Leader(1)
	binder, publisher := bt.NewClient(t, cluster.Brokers[leader]), bt.NewClient(t, cluster.Brokers[cluster.Others(leader)[0]])
	bt.Must(t, binder.ExchangeDeclare("busy", "x-recent-history", true, false, false, false, amqp091.Table{"x-recent-history-length": int32(1000)}))
	_, err := binder.QueueDeclare("late", false, false, false, false, nil)
	bt.Must(t, err)
	ids, padding := bt.Numbers(400), amqp091.Table{"padding": make([]byte, 50_000)}
	for i, id := range ids {
		if i == len(ids)/4 {
			bt.Must(t, binder.QueueBind("late", "", "busy", true, nil)) // It doesn't wait for the answer.
		}
		publisher.Send("busy", "", amqp091.Publishing{MessageId: id, Headers: padding})
	}
	publisher.PublishAll("busy", "", amqp091.Publishing{})
	n, deliveries := binder.Messages("late"), binder.Subscribe("late")
	for range n {
		got := bt.Next(t, deliveries).MessageId
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == got })
	}
	if len(ids) > 0 {
		t.Errorf("BROKEN PROMISE: the new binding missed the messages %v, want none", ids)
	}
}

// Each group has one copy here, so two of the three brokers fetch the history from another broker.
func TestAHistoryIsCopiedAtEveryBrokerWhileItChangesItsGroup(t *testing.T) {
	t.Parallel()
	const length = 1000
	cluster := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Copies, c.Groups = 1, 2 })
	c := bt.NewClient(t, cluster.Brokers["b1"])
	bt.Must(t, c.ExchangeDeclare("news", "x-recent-history", true, false, false, false, amqp091.Table{"x-recent-history-length": int32(length)}))
	var messages []amqp091.Publishing
	for _, id := range bt.Numbers(length + 1) {
		messages = append(messages, amqp091.Publishing{MessageId: id, Body: make([]byte, 4000)})
	}
	c.PublishAll("news", "", messages[:length]...)
	readers := make(map[string]bt.Client)
	for name, b := range cluster.Brokers {
		readers[name] = bt.NewClient(t, b)
		_, err := readers[name].QueueDeclare(name, false, false, false, false, nil)
		bt.Must(t, err)
	}
	history := (&topology.Exchange{Name: "news", Kind: topology.RecentHistoryKind}).HistoryQueue().Name
	for group := range 2 { // The history is already in one of these groups.
		cluster.Eventually("the history moves", func() bool {
			request := fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, history, group+1)
			code, text := bt.Try(t, cluster.Brokers["b1"], bt.Guest, "POST", "cluster/move", request)
			return code == 200 || strings.Contains(text, "still moving")
		})
	}
	c.PublishAll("news", "", messages[length])
	for name, reader := range readers {
		bt.Must(t, reader.QueueBind(name, "", "news", true, nil)) // Without waiting, all binds happen early in the move.
	}
	for name, reader := range readers {
		got := make([]string, reader.Messages(name))
		deliveries := reader.Subscribe(name)
		for i := range got {
			got[i] = bt.Next(t, deliveries).MessageId
		}
		bt.ExpectMessages(t, name, got, bt.Numbers(length + 1)[1:])
	}
}

func checkHistory(t *testing.T, cluster *bt.Cluster) {
	const definitions = `{"exchanges":[{"name":"news","vhost":"/","type":"x-recent-history","durable":true,"arguments":{"x-recent-history-length":3}}]}`
	bindings := 0
	expectHistory := func(b *broker.Broker, want string) {
		t.Helper()
		bindings++
		c, name := bt.NewClient(t, b), fmt.Sprint("reader-", bindings)
		_, err := c.QueueDeclare(name, bindings%2 == 0, false, false, false, nil)
		bt.Must(t, err)
		c.Bind(name, "", "news")
		c.ExpectQueue(name, want)
	}
	leader := cluster.Leader(1)
	others := cluster.Others(leader)
	b := cluster.Brokers[others[0]]
	bt.Request(t, b, "guest:guest", "POST", "definitions", definitions, 200, 204)
	bt.NewClient(t, b).PublishAll("news", "", bt.Texts("a b c d")...)
	expectHistory(b, "b c d")
	for _, path := range []string{"queues", "bindings", "definitions"} {
		if got := bt.Request(t, b, "guest:guest", "GET", path, "", 200); strings.Contains(got, "amq.history") {
			t.Errorf("%s shows the history queue, want it hidden: %s", path, got)
		}
	}
	cluster.Stop(leader)
	expectHistory(cluster.Brokers[others[1]], "b c d")

	saved, data := bt.BackupOf(t, b, "?vhost=%2f"), t.TempDir()
	restored := bt.StartIn(t, data)
	bt.AwaitFormed(t, restored)
	bt.RestoreTo(t, restored, "", saved, 200)
	bt.NewClient(t, restored).PublishAll("news", "", bt.Texts("e")...)
	bt.StopBroker(t, restored)
	expectHistory(bt.StartIn(t, data), "c d e")
}
