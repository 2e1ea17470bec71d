package broker_test

import (
	"bytes"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// If a deletion stops halfway, the queue is gone from its group but is still registered in the
// topology. The broker then recreates the queue in the group.
func TestARecreatedQueueRepeatsNoIdentity(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	bt.AwaitFormed(t, b)
	bt.NewClient(t, b).Declare("q", nil)
	firstIdentity := func() []byte {
		c := bt.NewClient(t, b)
		defer c.Close()
		c.PublishConfirmed("q", bt.Texts("m")...)
		deliveries, err := c.Consume("q", "", true, false, false, false, amqp091.Table{entry.IdentityKey: true})
		bt.Must(t, err)
		identity, _ := bt.Next(t, deliveries).Headers[entry.IdentityKey].([]byte)
		return identity
	}
	before, q := firstIdentity(), b.Metadata().Queue("/", "q")
	_, err := b.Gateways().Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
	bt.Must(t, err)
	_, err = b.Metadata().Reconciler.Reconcile(t.Context(), b.Groups().Get(q.Group), nil)
	bt.Must(t, err)
	if after := firstIdentity(); len(before) == 0 || len(after) == 0 || bytes.Equal(before, after) {
		t.Errorf("the first messages have the identities %x and %x, want two different ones", before, after)
	}
}

// A deleted queue is removed from its group first and from the topology later. In between, a publish
// is still routed to the queue.
func TestLinksAndClientsGetANackIfAllTheirQueuesWereJustDeleted(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	bt.AwaitFormed(t, b)
	client := bt.NewClient(t, b)
	for _, name := range []string{"a", "b"} {
		client.Declare(name, nil)
		client.Bind(name, "", "amq.fanout")
	}
	if bt.GroupOf(t, b, "a") == bt.GroupOf(t, b, "b") {
		t.Fatal("the queues share a group, want two groups")
	}
	connection, err := amqp091.DialConfig("amqp://guest:guest@"+b.AMQPAddr().String(), amqp091.Config{Properties: amqp091.Table{entry.LinkProperty: true}})
	bt.Must(t, err)
	defer connection.Close()
	link := bt.OpenChannel(t, connection)
	expect := func(ch *amqp091.Channel, exchange string, want bool) {
		t.Helper()
		bt.Must(t, ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm(exchange, "a", true, false, amqp091.Publishing{})
		bt.Must(t, err)
		if got := confirm.Wait(); got != want {
			t.Errorf("a publish to the exchange %q: got acked=%v, want %v", exchange, got, want)
		}
	}
	deleteFromGroup := func(name string) {
		q := b.Metadata().Queue("/", name)
		_, err := b.Gateways().Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
		bt.Must(t, err)
	}
	deleteFromGroup("a")
	expect(link, "", false)
	expect(link, "amq.fanout", true)
	deleteFromGroup("b")
	expect(link, "amq.fanout", false)
	expect(client.Channel, "", false)
	expect(client.Channel, "amq.fanout", false)
}
