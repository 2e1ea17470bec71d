package client_test

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// withoutHeartbeat returns a configuration with which only the cluster's word can end a silent connection.
func withoutHeartbeat(t *testing.T) client.Config {
	config := logged(t)
	config.Heartbeat = time.Hour
	return config
}

func TestClientLeavesAFrozenBroker(t *testing.T) {
	t.Parallel()
	testsupport.Long(t)
	cluster := mirrormqtest.StartCluster(t)
	c := dial(t, cluster.URL(), withoutHeartbeat(t))
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"})
	p := producer(t, c, client.ProducerConfig{})
	publish(t, c, "q", "held")
	calls, frozen := make(chan string, 100), make(chan struct{})
	consume(t, c, "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		calls <- string(d.Body)
		<-frozen
		return nil
	})
	await(t, calls, "the first delivery")
	owner := dial(t, cluster.URL(), withoutHeartbeat(t))
	declare(t, owner, client.Queue{Name: "own", Exclusive: true})
	var longest time.Duration
	wait.For(t, "a heartbeat for the idle client", func() bool {
		silence := owner.Silence()
		longest = max(longest, silence)
		return silence < longest
	})

	for _, b := range cluster.Brokers() {
		if strings.Contains(b.URL(), "@"+c.Status().Broker+"/") {
			b.Pause()
			close(frozen)
			testsupport.Must(t, p.Publish(deadline(t), client.Message{RoutingKey: "kept", Body: []byte("once")}))
			await(t, calls, "the message whose ack the frozen broker has")
			_, err := owner.Inspect(deadline(t), "own")
			testsupport.Must(t, err)
			b.Resume() // It now reads the same publish.
			break
		}
	}
	cluster.WaitIdle("q")
	if got := bodies(take(t, c, "kept")); got != "[once]" {
		t.Errorf("BROKEN PROMISE: the queue holds %s, want [once]", got)
	}
}

// member returns a fake broker of a cluster. It sends no heartbeats, so its clients soon find it silent.
func member(t *testing.T, cluster, name string, givenUp ...any) *fakeBroker {
	f := startFake(t, confirmAll)
	f.properties = amqp.Table{"mirrormq_cluster_id": cluster, "mirrormq_broker": name, "mirrormq_given_up": givenUp}
	return f
}

// countEnded counts the connections of a fake broker that have ended. It serves them once the channel is closed.
func countEnded(f *fakeBroker, open <-chan struct{}) *atomic.Int32 {
	var ended atomic.Int32
	f.serve = func(c *fakeConn) error {
		defer ended.Add(1)
		<-open
		return c.play()
	}
	return &ended
}

func TestClientStaysAtASilentBroker(t *testing.T) {
	t.Parallel()
	type scene struct {
		client    *client.Client
		questions *atomic.Int32
	}
	prepared, open := context.WithCancel(t.Context())
	play := func(own, witness *fakeBroker) scene {
		questions := countEnded(witness, prepared.Done())
		return scene{dial(t, own.url()+","+witness.url(), withoutHeartbeat(t)), questions}
	}
	announcing, stranger := member(t, "c", "b1"), member(t, "c", "b2", "b1")
	announcing.properties["cluster_nodes"] = []any{"amqp://" + stranger.listener.Addr().String()}
	unasked := map[string]scene{
		"RabbitMQ or 0.7.0":                 play(startFake(t, confirmAll), member(t, "", "b2", "")),
		"an address that is not the user's": {questions: countEnded(stranger, prepared.Done()), client: dial(t, announcing.url(), withoutHeartbeat(t))},
	}
	purged := member(t, "c", "b1")
	purged.ignored = amqp.IDQueuePurge
	asked := map[string]scene{
		"the cluster has it still":  play(member(t, "c", "b1"), member(t, "c", "b2", "b3")),
		"another cluster":           play(member(t, "c", "b1"), member(t, "other", "b2", "b1")),
		"an exclusive queue exists": play(member(t, "c", "b1"), member(t, "c", "b2", "b1")),
		"a purge has no answer":     play(purged, member(t, "c", "b2", "b1")),
	}
	declare(t, asked["an exclusive queue exists"].client, client.Queue{Name: "q", Exclusive: true})
	go asked["a purge has no answer"].client.Purge(t.Context(), "q")
	defer purged.stop()
	wait.For(t, "the purge", asked["a purge has no answer"].client.IsRemoving)
	open()

	for name, s := range asked {
		wait.For(t, name+": two questions", func() bool { return s.questions.Load() >= 2 || s.client.Stats().Reconnects > 0 })
		if s.client.Stats().Reconnects > 0 {
			t.Errorf("%s: the client has left, want it to stay", name)
		}
	}
	for name, s := range unasked {
		if s.questions.Load() > 0 || s.client.Stats().Reconnects > 0 {
			t.Errorf("%s: the client has logged in at the other broker, want no question", name)
		}
	}
}

// The balancer leads the first question to the frozen broker too.
func TestClientLeavesAFrozenBrokerBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	balancer, witness := member(t, "c", "b1"), member(t, "c", "b2", "b1")
	var connections atomic.Int32
	balancer.serve = func(c *fakeConn) error {
		n := connections.Add(1)
		if n == 2 {
			_, err := io.Copy(io.Discard, c.socket)
			return err
		}
		if n > 2 {
			c.broker = witness
		}
		return c.play()
	}
	config := withoutHeartbeat(t)
	config.DialTimeout = time.Hour
	c := dial(t, balancer.url(), config)
	wait.For(t, "the next connection", func() bool { return c.Stats().Reconnects == 1 && c.Status().State == client.Connected })
}
