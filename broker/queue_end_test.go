package broker_test

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func deadToDead(m *amqp.QueueDeclare) {
	m.Arguments = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
}

// rejectBehindFullWindow makes a client reject the message "rejected" of its exclusive queue "work".
// The dead letter waits until reach is called, because an earlier one fills the window of its target.
func rejectBehindFullWindow(t *testing.T, b *broker.Broker, address string) (reach func()) {
	c := bt.OpenChannelRaw(t, address)
	c.Declare("dead", bt.DurableQueue)
	c.Declare("work", deadToDead)
	target := b.Metadata().Queue("/", "dead").Group
	reach = partitionedFromLeaders(b, target)
	for _, body := range []string{strings.Repeat("x", gateway.MaxInFlightBytes), "rejected"} {
		c.Publish("", "work", body)
		got, _, _ := c.Get("work")
		c.Send(1, &amqp.BasicReject{DeliveryTag: got.DeliveryTag})
		c.ExpectSilence()
		wait.For(t, "the first dead letter to be submitted", func() bool { n, _ := b.Gateways().Get(target).Pending(); return n == 1 })
	}
	return reach
}

// awaitDiscarded waits until a queue's group has deleted the queue, and so has ended its dead letters.
func awaitDiscarded(t *testing.T, b *broker.Broker, q *topology.Queue) {
	wait.For(t, "the group to delete the queue", func() bool {
		_, err := b.Gateways().Get(q.Group).Requests.Count(t.Context(), q.ID)
		return errors.Is(err, queue.ErrNoQueue)
	})
}

// Regression: an exclusive queue left the topology before the worker had routed its dead letters. The
// worker then knew no dead-letter exchange, and dropped them.
func TestDeadLettersOutliveTheirExclusiveQueue(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	_, address := serveFront(t, b)
	reach := rejectBehindFullWindow(t, b, address)
	work := b.Metadata().Queue("/", "work")
	bt.Must(t, frontStore(b.Metadata().ForClients()).DeleteOwned(t.Context(), work.Owner))
	next := bt.OpenChannelRaw(t, address)
	next.Declare("work") // The name is free at once, and the new queue has no dead-letter exchange.
	reach()
	awaitDiscarded(t, b, work)
	next.Get("dead")
	next.ExpectQueue("dead", "rejected")
}

// The unfinished dead letters of a deleted vhost don't reach a new vhost of the same name.
func TestDeadLettersEndWithTheirVhost(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 2)
	_, address := serveFront(t, b)
	reach := rejectBehindFullWindow(t, b, address)
	m := b.Metadata()
	work := m.Queue("/", "work")
	bt.Must(t, frontStore(m.ForClients()).DeleteOwned(t.Context(), work.Owner))
	_, err := m.Change(t.Context(), topology.AppendPutVhost(topology.AppendDeleteVhost(raftgroup.TakeOps(), "/"), topology.Vhost{Name: "/"}))
	bt.Must(t, err)
	dead, _, err := m.Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "dead"})
	bt.Must(t, err)
	reach()
	awaitDiscarded(t, b, work)
	if n, _, err := frontStore(m.ForClients()).QueueCounts(t.Context(), dead, groupmsg.Strict); n != 0 || err != nil {
		t.Errorf("the new vhost's queue has %d messages (error %v), want none", n, err)
	}
}

// Regression: the broker noticed that a client was gone before it had read the client's last frames. It
// dropped the rejections among them, and after a failed write also the publishes.
func TestLastFramesOfALostClientCount(t *testing.T) {
	t.Parallel()
	for name, writeFails := range map[string]bool{"the client hangs up": false, "a write fails": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := broker.StartInMemory(t, 1)
			_, address := serveFront(t, b)
			c, other := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
			other.Declare("slow", bt.DurableQueue)
			other.Declare("dead")
			other.Declare("results")
			c.Declare("work", deadToDead)
			work := b.Metadata().Queue("/", "work")
			bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "work"})
			for _, body := range []string{"1", "2"} {
				other.Publish("", "work", body)
				c.Delivery()
			}
			slow := b.Metadata().Queue("/", "slow").Group
			partitionedFromLeaders(b, slow)
			c.Send(1, &amqp.QueueDeclare{Queue: "slow", Passive: true}, &amqp.BasicReject{DeliveryTag: 1}) // The reader stalls here.
			c.Publish("", "results", "published")
			c.Send(1, &amqp.BasicReject{DeliveryTag: 2})
			wait.For(t, "the declare to wait for its group", func() bool { _, calls := b.Gateways().Get(slow).Pending(); return calls == 1 })
			if writeFails {
				bt.Must(t, c.Socket.Conn.(*net.TCPConn).SetLinger(0))
			}
			c.Socket.Close()
			if writeFails {
				other.Publish("", "work", "3")
			}
			awaitDiscarded(t, b, work)
			other.ExpectQueue("results", "published")
			other.ExpectQueue("dead", "1", "2")
		})
	}
}
