package broker_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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
			bt.Must(t, at.Metadata().MemoryQueues.DeleteMemoryQueues(t.Context(), late, 0)) // as for a broker that is unreachable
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
			if name == "weak quorum" { // The commit must not overtake that quorum. The other cases need the commit.
				for _, mirror := range c.Others(late) {
					c.dropRaftFrom(mirror, late)
				}
			}
			confirm, err := publisher.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{Body: []byte("late")})
			bt.Must(t, err)
			select {
			case <-confirm.Done():
			case <-time.After(200 * time.Millisecond): // A right answer needs the topology, so it may wait.
			}
			for _, mirror := range c.Others(late) {
				c.acceptRaftFrom(mirror, late)
			}
			resume()
			if confirm.Wait() && bt.NewClient(t, c.Brokers[leader]).Messages("q") != 1 {
				t.Error(bt.BrokenPromise + "the new queue lacks the confirmed message")
			}
		})
	}
}

// Regression: each new queue failed the deletion's fence, so the deletion never ended.
func TestAVhostIsDeletedWhileClientsKeepDeclaringQueues(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(c *broker.Config) { c.Groups = 6 })
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	var declared atomic.Int64
	var declaring sync.WaitGroup
	for i := range 12 {
		store := c.Brokers[c.Names[i%3]].Metadata()
		declaring.Go(func() {
			for err := error(nil); err == nil; {
				name := fmt.Sprint(declared.Add(1))
				_, _, err = store.Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: name, Durable: true, Type: "classic"})
			}
		})
	}
	c.Eventually("the clients to declare queues", func() bool { return declared.Load() > 50 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	existed, err := c.Brokers["b2"].Metadata().Deleter.DeleteVhost(ctx, "/")
	if !existed || err != nil {
		t.Fatalf("the deletion returned %t and the error %v, want true and none", existed, err)
	}
	declaring.Wait()
}
