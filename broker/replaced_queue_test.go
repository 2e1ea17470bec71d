package broker_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Regression: the broker confirmed such a message, and dropped it with the deleted queue. Here the late broker also
// leads the queue's group, so the group can't learn of the deletion from that broker's topology.
func TestALateLeaderConfirmsNoMessageForAReplacedQueue(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		declaration string
		remove      func(t *testing.T, at *broker.Broker, late string)
	}{
		"weak quorum": {`{"durable":true,"arguments":{"x-ack-quorum":"leader"}}`, func(t *testing.T, at *broker.Broker, _ string) {
			bt.Request(t, at, bt.Guest, "DELETE", "queues/%2F/q", "", 204)
		}},
		"in memory": {`{"durable":false}`, func(t *testing.T, at *broker.Broker, late string) {
			bt.Must(t, at.Metadata().DeleteMemoryQueues(t.Context(), late, 0)) // as for a broker that is unreachable
		}},
		"deleted vhost": {`{"durable":true}`, func(t *testing.T, at *broker.Broker, _ string) {
			bt.Request(t, at, bt.Guest, "DELETE", "vhosts/%2F", "", 204)
			bt.Request(t, at, bt.Guest, "PUT", "vhosts/%2F", "", 201)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
			for _, b := range c.Brokers {
				bt.AwaitFormed(t, b)
			}
			leader := c.PreferredLeader(entry.Topology)
			late := c.Others(leader)[0]
			c.Transfer(bt.FirstGroup, late)
			bt.Request(t, c.Brokers[late], bt.Guest, "PUT", "queues/%2F/q", one.declaration, 201)
			publisher := bt.OpenChannel(t, bt.Dial(t, c.Address(late)))
			bt.Must(t, publisher.Confirm(false))

			resume := stallLoop(t, c.Brokers[late].Metadata().Loop())
			one.remove(t, c.Brokers[leader], late)
			bt.Request(t, c.Brokers[leader], bt.Guest, "PUT", "queues/%2F/q", one.declaration, 201)
			confirm, err := publisher.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{Body: []byte("late")})
			bt.Must(t, err)
			select {
			case <-confirm.Done():
			case <-time.After(200 * time.Millisecond): // A right answer needs the topology, so it may wait.
			}
			resume()
			if confirm.Wait() && bt.NewClient(t, c.Brokers[leader]).Messages("q") != 1 {
				t.Error(bt.BrokenPromise + "the new queue lacks the confirmed message")
			}
		})
	}
}
