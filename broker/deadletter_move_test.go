package broker

import (
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/entry"
)

func TestDeadLettersKeepTheOrderOfRejectionsInTwoGroups(t *testing.T) {
	const half = 5
	cluster := startCluster(t, 3, func(c *Config) { c.Groups = 2 })
	b := cluster.brokers["b1"]
	cluster.eventually("format level 2", func() bool { return b.metadata.FormatLevel() >= 2 })
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	c.declare("q", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	deliveries := c.consume("q")
	receive := func(first int) (got []amqp091.Delivery) {
		for i := range half {
			c.publish("", "q", amqp091.Publishing{Body: []byte(strconv.Itoa(first + 2*i))})
			got = append(got, next(t, deliveries))
		}
		return got
	}
	even := receive(0)
	q := b.metadata.Queue("/", "q")
	cluster.eventually("the queue to move", func() bool {
		_, _ = b.metadata.MoveQueues(t.Context(), []entry.QueueID{q.ID}, 3-q.Group) // A busy broker refuses.
		return b.metadata.Queue("/", "q").Group != q.Group
	})
	for i, odd := range receive(1) {
		must(t, even[i].Reject(false))
		must(t, odd.Reject(false))
	}
	dead := c.consume("dead")
	for want := range 2 * half {
		if got := string(next(t, dead).Body); got != strconv.Itoa(want) {
			t.Fatalf("dead letter %s came, want %d", got, want)
		}
	}
}
