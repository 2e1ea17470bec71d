package broker_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// countedViews counts how often a server takes the topology's lock. Each refill of a route takes it.
type countedViews struct {
	messaging.Metadata
	views atomic.Int64
}

func (m *countedViews) View(f func(*topology.State)) {
	m.views.Add(1)
	m.Metadata.View(f)
}

// watchedPublisher returns the only client of a server whose views are counted. Its queue "q" keeps
// the last message, and is bound to amq.direct with the key "k".
func watchedPublisher(t testing.TB, b *broker.Broker) (*bt.Raw, *atomic.Int64) {
	m := &countedViews{Metadata: b.Metadata().ForClients()}
	_, address := serveMetadata(t, m, testFrontConfig(b))
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-max-length": int32(1)} })
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "q", Exchange: "amq.direct", RoutingKey: "k"})
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	return c, &m.views
}

// comeAndGo does to the topology what a short-lived subscriber does.
func comeAndGo(t testing.TB, b *broker.Broker, n int) {
	name := fmt.Sprint("subscriber-", n)
	q, _, err := b.Metadata().Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: name, Exclusive: true, Owner: name})
	if err == nil {
		ops, _ := topology.AppendBind(raftgroup.TakeOps(), &topology.Binding{Vhost: "/", Source: "amq.topic", Destination: name, RoutingKey: name})
		_, err = b.Metadata().Change(t.Context(), ops)
	}
	if err == nil && n%2 == 0 {
		_, err = b.Metadata().Deleter.DeleteQueue(t.Context(), q, false, false)
	} else if err == nil {
		err = b.Metadata().Removals.DeleteOwned(t.Context(), name)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestOtherClientsQueuesCostAPublisherNoRefill(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	c, views := watchedPublisher(t, b)
	tag := uint64(0)
	publish := func() {
		for _, to := range [][2]string{{"amq.direct", "k"}, {"", "q"}} {
			c.Publish(to[0], to[1], "m")
			tag++
			c.ExpectAck(tag)
		}
	}
	publish()
	before, version := views.Load(), b.Metadata().Version()
	for n := range 1000 {
		comeAndGo(t, b, n)
		publish()
	}
	if refills, changes := views.Load()-before, b.Metadata().Version()-version; refills != 0 || changes < 2000 {
		t.Errorf("%d refills during %d changes, want none during at least 2000", refills, changes)
	}

	c.Declare("late", bt.DurableQueue)
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "late", Exchange: "amq.direct", RoutingKey: "k"})
	before = views.Load()
	publish()
	if refills := views.Load() - before; refills != 1 {
		t.Errorf("%d refills after a binding to one of the publisher's exchanges, want 1", refills)
	}
	c.ExpectQueue("late", "m")
}

// BenchmarkPublishWhileClientsComeAndGo measures a confirmed publish while 1,000 clients a second
// declare, bind and delete queues of their own.
func BenchmarkPublishWhileClientsComeAndGo(b *testing.B) {
	at := broker.StartInMemory(b, 1)
	c, views := watchedPublisher(b, at)
	c.Publish("amq.direct", "k", "m")
	c.ExpectAck(1)
	var done atomic.Bool
	var churn sync.WaitGroup
	clients, before, began := 0, views.Load(), time.Now()
	churn.Go(func() {
		for ; !done.Load(); clients++ {
			<-time.After(time.Until(began.Add(time.Duration(clients) * time.Millisecond)))
			comeAndGo(b, at, clients)
		}
	})
	for tag := uint64(2); b.Loop(); tag++ {
		c.Publish("amq.direct", "k", "m")
		c.ExpectAck(tag)
	}
	done.Store(true)
	churn.Wait()
	b.ReportMetric(float64(views.Load()-before), "refills")
	b.ReportMetric(float64(clients)/time.Since(began).Seconds(), "clients/s")
}
