package client_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// keepClients leaves it to the client to find a better broker.
const keepClients = "--pause-minority=false"

func awaitUnready(t *testing.T, b *testcluster.Broker) {
	t.Helper()
	wait.For(t, b.Name+" to miss its majority", func() bool {
		answer, err := http.Get("http://" + b.HTTP + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		return answer.StatusCode == http.StatusServiceUnavailable
	})
}

// Regression: the client stayed at a broker that could neither confirm nor deliver.
func TestClientLeavesAPartitionedBroker(t *testing.T) {
	parallel(t)
	cluster := startCluster(t, keepClients)
	lost := cluster.Brokers[0]
	c := dial(t, lost.URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"})
	p := producer(t, c, client.ProducerConfig{Timeout: settleTime})
	got := make(chan string, 10)
	go c.Consume(t.Context(), "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		got <- string(d.Body)
		return nil
	})
	passes := func(body string) {
		if err := p.Publish(deadline(t), client.Message{RoutingKey: "q", Body: []byte(body)}); err != nil {
			t.Fatal(err)
		}
		for last := ""; last != body; { // The cut may lose the ack of the earlier message.
			last = await(t, got, "the message "+body)
		}
	}
	passes("before") // A subscription that is still on its way would fail with another reason.
	changes := c.Watch()

	cluster.Cut(lost, proxy.Silent, proxy.Silent)
	passes("after")
	if first := await(t, changes, "a change"); first.State != client.Connecting || !strings.Contains(first.Reason.Error(), "partitioned") {
		t.Errorf("the first change is %+v, want Connecting because the broker is partitioned", first)
	}

	inOrder := logged(t)
	inOrder.InOrder = true
	late := dial(t, lost.URL()+","+cluster.Brokers[1].URL(), inOrder)
	declare(t, late, client.Queue{Name: "new"})
	if n := late.Stats().Reconnects; n != 0 {
		t.Errorf("a new client has reconnected %d times, want it to begin at the ready broker", n)
	}
}

func TestClientStaysWhileNoBrokerIsReady(t *testing.T) {
	parallel(t)
	cluster := startCluster(t, keepClients)
	last := cluster.Brokers[0]
	c := dial(t, last.URL(), logged(t))
	changes := c.Watch()
	for _, b := range cluster.Brokers {
		cluster.Cut(b, proxy.Broken, proxy.Broken)
	}
	for _, b := range cluster.Brokers {
		awaitUnready(t, b)
	}
	dial(t, last.URL(), logged(t)) // A new client takes a partitioned broker too.
	select {
	case change := <-changes:
		t.Fatalf("the client reports %+v, want it to stay", change)
	case <-time.After(6 * time.Second): // The broker's warnings begin after 3 s.
	}
}
