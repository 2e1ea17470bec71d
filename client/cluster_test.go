package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// startCluster starts three brokers with extra command-line arguments.
func startCluster(t *testing.T, args ...string) *testcluster.Cluster {
	t.Helper()
	if testing.Short() || *onRabbitMQ {
		t.Skip("skipped with -short or -rabbitmq")
	}
	return testcluster.SetUp(t, testcluster.Config{Brokers: 3, Args: args})
}

// A message is nacked because the cluster has no majority, and is republished. When the majority is
// back, the queue holds the message exactly once.
func TestRetryAfterLostMajorityStoresMessageOnce(t *testing.T) {
	parallel(t)
	cluster := startCluster(t, "--publish-timeout", "1500ms")
	c := dial(t, cluster.Brokers[0].URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"})
	p := producer(t, c, client.ProducerConfig{Timeout: settleTime})
	cluster.Kill(cluster.Brokers[1])
	cluster.Kill(cluster.Brokers[2])
	confirmation, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: "q", Body: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the message to be republished", func() bool {
		select {
		case <-confirmation.Done():
			t.Fatalf("the publish ended with %v although there is no majority, want it still pending", confirmation.Err())
		default:
		}
		return c.Stats().Republished > 0
	})
	restarting, cancel := context.WithTimeout(t.Context(), settleTime)
	defer cancel()
	if err := cluster.Restart(restarting, cluster.Brokers[1]); err != nil {
		t.Fatal(err)
	}
	if err := confirmation.Wait(restarting); err != nil {
		t.Error(err)
	}
	if got := bodies(take(t, c, "q")); got != "[x]" {
		t.Errorf("BROKEN PROMISE: the queue holds %s, want [x]", got)
	}
}

// A client knows the address of only one of three brokers. It learns the other two addresses, and
// survives the loss of each broker in turn.
func TestClientFailsOverToAdvertisedBrokers(t *testing.T) {
	parallel(t)
	cluster := startCluster(t)
	config := logged(t)
	config.DialTimeout = time.Second
	c := dial(t, cluster.Brokers[0].URL(), config)
	declare(t, c, client.Queue{Name: "q"})
	p := producer(t, c, client.ProducerConfig{})
	publish := func() {
		t.Helper()
		if err := p.Publish(deadline(t), client.Message{RoutingKey: "q"}); err != nil {
			t.Fatal(err)
		}
	}
	publish()
	for _, b := range cluster.Brokers {
		cluster.Kill(b)
		publish()
		if _, err := c.Inspect(deadline(t), "q"); err != nil {
			t.Fatal(err)
		}
		if err := cluster.Restart(deadline(t), b); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(take(t, c, "q")); got < 1+len(cluster.Brokers) {
		t.Errorf("BROKEN PROMISE: the queue holds %d messages, want at least %d", got, 1+len(cluster.Brokers))
	}
}
