package mirrormqtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// connect returns a client and a producer, which end with the test.
func connect(t *testing.T, urls string, queues ...client.Declaration) (*client.Client, *client.Producer) {
	t.Helper()
	c, err := client.Dial(t.Context(), urls, client.Config{MaxBackoff: 100 * time.Millisecond, InOrder: true})
	testsupport.Must(t, err)
	t.Cleanup(func() { testsupport.Must(t, c.Close(context.Background())) })
	testsupport.Must(t, c.Declare(t.Context(), queues...))
	p, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	testsupport.Must(t, err)
	return c, p
}

func TestAClusterOutlivesItsLeadersAndBecomesIdle(t *testing.T) {
	t.Parallel()
	cluster := mirrormqtest.StartCluster(t)
	c, p := connect(t, cluster.URL(), client.Queue{Name: "orders", AckQuorum: "2"}, client.Queue{Name: "mails"})
	var mailed sync.Map
	go c.Consume(t.Context(), "orders", client.ConsumerConfig{}, func(ctx context.Context, d *client.Delivery) error {
		return p.Publish(ctx, client.Message{RoutingKey: "mails", Body: d.Body, DeliverAfter: 100 * time.Millisecond})
	})
	go c.Consume(t.Context(), "mails", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		mailed.Store(string(d.Body), true)
		return nil
	})
	for _, order := range []string{"first", "second"} {
		leader := cluster.Leader("orders")
		leader.Kill()
		testsupport.Must(t, p.Publish(t.Context(), client.Message{RoutingKey: "orders", Body: []byte(order)}))
		if cluster.Leader("orders") == leader {
			t.Errorf("%s leads although it is killed", leader.Name())
		}
		cluster.WaitIdle()
		if _, is := mailed.Load(order); !is {
			t.Errorf("the cluster is idle, but the %s order has no mail", order)
		}
		leader.Restart()
	}
}

func TestAClusterKeepsItsDataWhenAllBrokersAreKilled(t *testing.T) {
	t.Parallel()
	cluster := mirrormqtest.StartCluster(t)
	c, p := connect(t, cluster.URL(), client.Queue{Name: "kept"}, client.Queue{Name: "empty"})
	testsupport.Must(t, p.Publish(t.Context(), client.Message{RoutingKey: "kept"}))
	for _, b := range cluster.Brokers() {
		b.Kill()
	}
	for _, b := range cluster.Brokers() {
		b.Restart()
	}
	cluster.WaitIdle("empty")
	if q, err := c.Inspect(t.Context(), "kept"); err != nil || q.Messages != 1 {
		t.Errorf("BROKEN PROMISE: the queue is %+v, with the error %v; want one message", q, err)
	}
}

func TestAPausedBrokerAnswersOnlyAfterResume(t *testing.T) {
	t.Parallel()
	b := mirrormqtest.StartCluster(t).Brokers()[0]
	api, err := url.Parse(b.HTTPURL())
	testsupport.Must(t, err)
	b.Pause()
	socket, err := net.Dial("tcp", api.Host)
	testsupport.Must(t, err)
	defer socket.Close()
	fmt.Fprint(socket, "GET /healthz HTTP/1.0\r\n\r\n")
	testsupport.Must(t, socket.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := socket.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a read from the paused broker ends with %v, want silence", err)
	}
	b.Resume()
	testsupport.Must(t, socket.SetReadDeadline(time.Time{}))
	if _, err := socket.Read(make([]byte, 1)); err != nil {
		t.Errorf("after the pause, the read ends with %v, want the answer", err)
	}
}
