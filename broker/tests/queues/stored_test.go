package queues

import (
	"cmp"
	"fmt"
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const mirrorAll = `{"name":"ha","vhost":"/","pattern":".*","definition":{"ha-mode":"all"}}`

func declareWith(c bt.Client, name string, durable, autoDelete bool) string {
	c.T.Helper()
	return bt.ValueOf[amqp091.Queue](c.T)(c.QueueDeclare(name, durable, autoDelete, false, false, nil)).Name
}

// holdAll starts a consumer that acks nothing, and waits for its first message.
func holdAll(c bt.Client, queue string) {
	c.T.Helper()
	bt.Next(c.T, bt.ValueOf[<-chan amqp091.Delivery](c.T)(c.Consume(queue, "holder", false, false, false, false, nil)))
}

func expectStored(t *testing.T, b *broker.Broker, want map[string]bool) {
	t.Helper()
	for name, stored := range want {
		q := bt.Get[apitypes.Queue](t, b, "queues/%2F/"+name)
		if got := entry.GroupID(q.Group) < entry.Volatile; got != stored {
			t.Errorf("queue %s is stored: %v, want %v", name, got, stored)
		}
	}
}

func TestADurableAutoDeleteQueueSurvivesACrashAndAStop(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	c := bt.NewClient(t, b)
	c.PublishConfirmed(declareWith(c, "q", true, true), bt.Texts("a b c")...)
	holdAll(c, "q")
	crashed := bt.CrashCopy(t, data)
	bt.StopBroker(t, b)
	for _, data := range []string{crashed, data} {
		b := bt.StartIn(t, data)
		c := bt.NewClient(t, b)
		c.ExpectReady("q", 3)
		holdAll(c, "q")
		bt.Must(t, c.Cancel("holder", false))
		wait.For(t, "the queue to end with its last consumer", func() bool { return !bt.HasQueue(t, b, "q") })
	}
}

func TestDurableAutoDeleteAndMirroredQueuesSurviveEachBroker(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	bt.Request(t, c.Brokers["b1"], bt.Guest, "PUT", "policies/%2F/ha", mirrorAll, http.StatusCreated)
	client := bt.NewClient(t, c.Brokers["b1"])
	queues := []string{declareWith(client, "auto-delete", true, true), declareWith(client, "mirrored", false, false)}
	for _, q := range queues {
		client.PublishConfirmed(q, bt.Texts("a b c")...)
	}
	for _, stopped := range [][]string{{"b1"}, {"b2"}, c.Names} {
		for _, q := range queues {
			holdAll(bt.NewClient(t, c.Brokers[stopped[0]]), q)
		}
		c.Stop(stopped...)
		c.Start(stopped...)
	}
	client = bt.NewClient(t, c.Brokers["b3"])
	for _, q := range queues {
		wait.For(t, "the messages of "+q, func() bool { return client.Messages(q) == 3 })
	}
}

func TestADurableAutoDeleteQueueMovesWithItsConsumer(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	b := c.Brokers["b1"]
	client := bt.NewClient(t, b)
	deliveries := client.Subscribe(declareWith(client, "consumed", true, true))
	client.PublishConfirmed(declareWith(client, "waiting", true, true), bt.Texts("a b")...)
	for _, q := range []string{"consumed", "waiting"} {
		c.Post("b1", "move", map[string]any{"vhost": "/", "queue": q, "group": 3 - bt.GroupOf(t, b, q)}, http.StatusOK)
	}
	client.PublishConfirmed("consumed", bt.Texts("later")...)
	bt.ExpectNext(t, deliveries, "later")
	client.ExpectQueue("waiting", "a b")
}

func TestAPolicyMirrorsTheQueuesThatHoldNoReplies(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	declareWith(c, "earlier", false, false)
	definitions := `{"policies":[` + mirrorAll + `],"queues":[{"name":"imported","vhost":"/","durable":false}]}`
	bt.Request(t, b, bt.Guest, "POST", "definitions", definitions, http.StatusNoContent)
	bt.ValueOf[amqp091.Queue](t)(c.QueueDeclare("exclusive", true, false, true, false, nil))
	want := map[string]bool{
		"earlier": true, "imported": true, "exclusive": false, declareWith(c, "later", false, false): true,
		declareWith(c, "", false, false): false, declareWith(c, "reply", false, true): false,
	}
	wait.For(t, "the earlier queue to be stored", func() bool { return bt.GroupOf(t, b, "earlier") < entry.Volatile })
	expectStored(t, b, want)
	bt.Request(t, b, bt.Guest, "DELETE", "policies/%2F/ha", "", http.StatusNoContent)
	want[declareWith(c, "last", false, false)] = false
	expectStored(t, b, want)
}

func TestAQueueThatStaysInMemoryDoesNotLookMirrored(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	declareWith(c, "reply", false, true)
	declareWith(c, "limited", false, true)
	const withLimit = `{"pattern":"^limited$","priority":1,"definition":{"ha-mode":"all","max-length":5}}`
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/ha", mirrorAll, http.StatusCreated)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/limit", withLimit, http.StatusCreated)
	declareWith(c, "later", false, false)
	for name, want := range map[string]string{"reply": " map[]", "limited": "limit map[max-length:5]", "later": "ha map[ha-mode:all]"} {
		q := bt.Get[apitypes.Queue](t, b, "queues/%2F/"+name)
		if got := fmt.Sprint(*cmp.Or(q.Policy, new("")), " ", q.Effective); got != want {
			t.Errorf("queue %s shows the policy %q, want %q", name, got, want)
		}
	}
}

func TestABackupHasDurableAutoDeleteAndMirroredQueues(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/ha", mirrorAll, http.StatusCreated)
	c.PublishConfirmed(declareWith(c, "auto-delete", true, true), bt.Texts("a b")...)
	c.PublishConfirmed(declareWith(c, "mirrored", false, false), bt.Texts("c d")...)
	bt.Request(t, b, bt.Guest, "DELETE", "policies/%2F/ha", "", http.StatusNoContent)
	restored, c := bt.StartWithClient(t)
	bt.RestoreTo(t, restored, "", bt.BackupOf(t, b, ""), http.StatusOK)
	c.ExpectQueue(declareWith(c, "auto-delete", true, true), "a b")
	c.ExpectQueue(declareWith(c, "mirrored", false, false), "c d")
	expectStored(t, restored, map[string]bool{"auto-delete": true, "mirrored": true})
}
