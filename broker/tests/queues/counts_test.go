package queues

import (
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The channel of a link returns its messages as any channel returns those that it has not sent yet.
func TestOnlyDelayedRetryShowsTheReturnsThatAreNoFailures(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	link := bt.ValueOf[*amqp091.Connection](t)(amqp091.DialConfig("amqp://guest:guest@"+b.AMQPAddr().String(),
		amqp091.Config{Properties: amqp091.Table{entry.LinkProperty: true}}))
	defer link.Close()
	for name, q := range map[string]struct {
		arguments          amqp091.Table
		released, rejected string
	}{
		"classic": {nil, "map[]", "map[]"},
		"quorum":  {amqp091.Table{"x-queue-type": "quorum"}, "map[x-acquired-count:1]", "map[x-acquired-count:2 x-delivery-count:1]"},
		"retry":   {retrying("all", shortPause, amqp091.Table{}), "map[x-acquired-count:1]", "map[x-acquired-count:2 x-delivery-count:1]"},
	} {
		c.Declare(name, q.arguments)
		c.PublishConfirmed(name, bt.Texts("a")...)
		closing := bt.OpenChannel(t, link)
		bt.Next(t, bt.ValueOf[<-chan amqp091.Delivery](t)(closing.Consume(name, "", false, false, false, false, nil)))
		bt.Must(t, closing.Close())
		deliveries := c.Subscribe(name)
		for _, want := range []string{q.released, q.rejected} {
			d := bt.Next(t, deliveries)
			if got := fmt.Sprint(d.Headers); got != want || !d.Redelivered {
				t.Errorf("%s: got the headers %s and the flag %v, want %s and the flag", name, got, d.Redelivered, want)
			}
			bt.Must(t, d.Reject(true))
		}
	}
}
