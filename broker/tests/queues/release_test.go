package queues

import (
	"net"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// holder is a client that takes messages, and settles none.
type holder struct {
	*amqp091.Channel
	connection *amqp091.Connection
	socket     net.Conn
}

func newHolder(t *testing.T, b *broker.Broker, properties amqp091.Table) *holder {
	t.Helper()
	h := new(holder)
	var err error
	h.socket, err = net.Dial("tcp", b.AMQPAddr().String())
	bt.Must(t, err)
	t.Cleanup(func() { h.socket.Close() })
	login := []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}
	h.connection, err = amqp091.Open(h.socket, amqp091.Config{SASL: login, Vhost: "/", Properties: properties})
	bt.Must(t, err)
	h.Channel = bt.OpenChannel(t, h.connection)
	return h
}

func (h *holder) consume(t *testing.T, queue string, arguments amqp091.Table) <-chan amqp091.Delivery {
	t.Helper()
	deliveries, err := h.Consume(queue, "", false, false, false, false, arguments)
	bt.Must(t, err)
	return deliveries
}

func TestAReleasedMessageLosesNoAttempt(t *testing.T) {
	t.Parallel()
	closeChannel := func(h *holder) error { return h.Close() }
	closeConnection := func(h *holder) error { return h.connection.Close() }
	crash := func(h *holder) error { return h.socket.Close() }
	orderly, visitor := amqp091.Table{entry.ReleaseOnCloseProperty: true}, amqp091.Table{entry.VisitorKey: true}
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	for name, row := range map[string]struct {
		properties, arguments amqp091.Table
		end                   func(*holder) error
		counts                bool
	}{
		"an ordinary client closes":            {nil, nil, closeChannel, true},
		"an orderly client closes its channel": {orderly, nil, closeChannel, false},
		"an orderly client disconnects":        {orderly, nil, closeConnection, false},
		"an orderly client crashes":            {orderly, nil, crash, true},
		"a visiting consumer crashes":          {nil, visitor, crash, false},
		"a visiting connection crashes":        {visitor, nil, crash, false},
	} {
		// A return that counts exceeds the limit, and one that pauses outlasts the test.
		c.Declare(name, bt.DeadLettering(amqp091.Table{
			"x-queue-type": "quorum", "x-delivery-limit": 0, "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000,
		}))
		c.PublishConfirmed(name, bt.Texts("m")...)
		h := newHolder(t, b, row.properties)
		bt.Next(t, h.consume(t, name, row.arguments))
		bt.Must(t, row.end(h))
		wait.For(t, "the message to return", func() bool { return c.Messages(name)+c.Messages("dead") == 1 })
		if died := c.Messages("dead") == 1; died != row.counts {
			t.Errorf("%s: the message is dead: %v, want %v", name, died, row.counts)
		}
		_, err := c.QueuePurge("dead", false)
		bt.Must(t, err)
	}
}

func TestAVisitorEndsOnlyAnEmptyAutoDeleteQueue(t *testing.T) {
	t.Parallel()
	visitor, onlooker := amqp091.Table{entry.VisitorKey: true}, amqp091.Table{entry.OnlookerKey: true}
	for _, durable := range []bool{true, false} {
		b, c := bt.StartWithClient(t)
		declare := func() {
			_, err := c.QueueDeclare("q", durable, true, false, false, nil)
			bt.Must(t, err)
		}
		exists := func() bool {
			_, err := newHolder(t, b, nil).QueueDeclarePassive("q", durable, true, false, false, nil)
			return err == nil
		}
		visit := func(arguments amqp091.Table, acks int) {
			h := newHolder(t, b, nil)
			deliveries := h.consume(t, "q", arguments)
			for range acks {
				bt.Must(t, bt.Next(t, deliveries).Ack(false))
			}
			bt.Must(t, h.Close())
		}
		declare()
		visit(onlooker, 0)
		c.PublishConfirmed("q", bt.Texts("1 2 3")...)
		visit(onlooker, 0)
		visit(visitor, 1)
		c.ExpectReady("q", 2)
		visit(visitor, 2)
		wait.For(t, "the emptied queue to end", func() bool { return !exists() })

		// A queue in memory ends with its last ordinary consumer, or else with the visitor that outlasts it. A stored one waits.
		declare()
		owner, guest := newHolder(t, b, nil), newHolder(t, b, nil)
		owner.consume(t, "q", nil)
		guest.consume(t, "q", onlooker)
		bt.Must(t, owner.Close())
		bt.Must(t, guest.Close())
		wait.For(t, "only a stored queue to remain", func() bool { return exists() == durable })
	}
}
