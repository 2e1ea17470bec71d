package broker_test

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// If a broker is silent for too long, the other brokers delete its in-memory queues, including the
// queues for direct replies.
func TestDirectReplyToIsSetUpAgainAfterItsQueueWasLost(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	client := bt.Requester(t, address)
	bt.Must(t, b.Metadata().MemoryQueues.DeleteMemoryQueues(t.Context(), "b1", 0))
	if m := bt.Receive[*amqp.ConnectionClose](client, 0); m.ReplyCode != amqp.CodeConnectionForced {
		t.Errorf("connection.close is %+v, want the code 320", m)
	}
	client = bt.Requester(t, address)
	client.Declare("rpc")
	client.Publish("", "rpc", "ask", bt.WantsReply)
	_, p, _ := client.Get("rpc")
	client.Send(1, &amqp.QueueDeclare{Queue: p.ReplyTo, Passive: true})
	bt.Receive[*amqp.QueueDeclareOk](client, 1)
}

// The requester, the queue's leader and the responder are on three different brokers.
func TestDirectReplyToInACluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	others := c.Others(leader)
	client, server := bt.Requester(t, c.Address(others[0])), bt.OpenChannelRaw(t, c.Address(others[1]))
	server.Declare("rpc", bt.DurableQueue)
	bt.Call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	big := strings.Repeat("x", 300_000)
	var name string
	for _, body := range []string{"one", big, ""} {
		client.Publish("", "rpc", body, bt.WantsReply)
		name = bt.ExpectRequest(server, body)
		server.Publish("", name, body)
		bt.ExpectReply(client, body, name)
	}
	client.Socket.Close()
	left := func() (n int) {
		for _, b := range c.Brokers {
			b.Metadata().View(func(s *topology.State) { n += len(s.Queues("/")) })
		}
		return n
	}
	c.Eventually("the reply queue to be deleted", func() bool { return left() == 3 })
}
