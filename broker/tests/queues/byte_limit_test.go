package queues

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// withLargeHead returns a message with a body of 100 bytes, and properties that are larger still.
func withLargeHead() amqp091.Publishing {
	return amqp091.Publishing{Body: make([]byte, 100), Headers: amqp091.Table{"padding": strings.Repeat("x", 150)}}
}

func limitBytes(t *testing.T, b *broker.Broker, limit int) {
	t.Helper()
	policy := fmt.Sprintf(`{"pattern":"^q$","definition":{"max-length-bytes":%d}}`, limit)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/limit", policy, http.StatusCreated, http.StatusNoContent)
}

// expectDropsUntil waits until the queue has dropped to a length, and fails if it has dropped more.
func expectDropsUntil(c bt.Client, want int) {
	c.T.Helper()
	wait.For(c.T, "the limit to drop messages", func() bool { return c.Messages("q") <= want })
	if got := c.Messages("q"); got != want {
		c.T.Fatalf(bt.BrokenPromise+"the limit has left %d messages, want %d", got, want)
	}
}

// Each limit is one body too low, so that the single drop shows when the limit has taken effect.
func TestAFirstByteLimitCountsOnlyTheBodies(t *testing.T) {
	t.Parallel()
	const n = 5000
	for name, prepare := range map[string]func(*bt.Cluster){
		"as published": func(*bt.Cluster) {},
		"after a move": func(c *bt.Cluster) {
			other := 3 - bt.GroupOf(c.T, c.Brokers["b1"], "q")
			c.Post("b1", "move", map[string]any{"vhost": "/", "queue": "q", "group": other}, http.StatusOK)
		},
		"after a restart": func(c *bt.Cluster) {
			c.Stop("b1")
			c.Start("b1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := bt.StartFormedCluster(t, 1, func(c *broker.Config) { c.Groups = 2 })
			c := bt.NewClient(t, cluster.Brokers["b1"])
			c.Declare("q", nil)
			c.PublishConfirmed("q", slices.Repeat([]amqp091.Publishing{withLargeHead()}, n)...)
			prepare(cluster)
			limitBytes(t, cluster.Brokers["b1"], (n-1)*100)
			expectDropsUntil(bt.NewClient(t, cluster.Brokers["b1"]), n-1)
		})
	}
}

func TestAFirstByteLimitCountsTheBodiesOfAQueueInMemory(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	_, err := c.QueueDeclare("q", false, false, true, false, nil)
	bt.Must(t, err)
	c.PublishConfirmed("q", slices.Repeat([]amqp091.Publishing{withLargeHead()}, 20)...)
	limitBytes(t, b, 1900)
	expectDropsUntil(c, 19)
}

func TestTheNextLeaderCountsTheSameBytes(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	leader := cluster.Leader(1)
	b := cluster.Brokers[cluster.Others(leader)[0]]
	c := bt.NewClient(t, b)
	c.Declare("q", nil)
	c.PublishConfirmed("q", slices.Repeat([]amqp091.Publishing{withLargeHead()}, 20)...)
	unacked, _, err := c.Get("q", false)
	bt.Must(t, err)
	limitBytes(t, b, 1800)
	expectDropsUntil(c, 18)

	cluster.Stop(leader)
	bt.Must(t, unacked.Nack(false, true))
	limitBytes(t, b, 1700)
	wait.For(t, "the requeue", func() bool { return bt.Queue(t, b, "q").Unacked == 0 })
	expectDropsUntil(c, 17)
}
