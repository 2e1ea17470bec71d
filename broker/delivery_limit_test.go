package broker

import (
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// limited returns the arguments of a quorum queue that dead-letters to the queue "dead".
func limited(arguments amqp091.Table) amqp091.Table {
	table := amqp091.Table{
		"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	}
	for k, v := range arguments {
		table[k] = v
	}
	return table
}

// died describes a message's latest death.
func died(d amqp091.Delivery) string {
	deaths, _ := d.Headers["x-death"].([]any)
	if len(deaths) == 0 {
		return "not died"
	}
	death, _ := deaths[0].(amqp091.Table)
	return fmt.Sprint(death["queue"], " ", death["reason"], " ", death["count"])
}

func TestBehaviourDeliveryLimit(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	c.declare("q", limited(amqp091.Table{"x-delivery-limit": int32(2)}))
	c.declare("plain", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(0)})
	c.confirmed("q", amqp091.Publishing{Body: []byte("poison"), Headers: amqp091.Table{"a": "b"}}, amqp091.Publishing{Body: []byte("behind")})
	c.confirmed("plain", amqp091.Publishing{Body: []byte("dropped")})

	// The message is requeued by a nack, by a reject, and by a lost connection.
	give := []func(*amqp091.Connection, amqp091.Delivery){
		func(_ *amqp091.Connection, d amqp091.Delivery) { must(t, d.Nack(false, true)) },
		func(_ *amqp091.Connection, d amqp091.Delivery) { must(t, d.Reject(true)) },
		func(connection *amqp091.Connection, _ amqp091.Delivery) { must(t, connection.Close()) },
	}
	for i, back := range give {
		connection := dial(t, b.AMQPAddr().String())
		channel := openChannel(t, connection)
		d, ok, err := channel.Get("q", false)
		must(t, err)
		count, counted := d.Headers["x-delivery-count"]
		if !ok || string(d.Body) != "poison" || d.Redelivered != (i > 0) || counted != (i > 0) || counted && count != int64(i) {
			t.Fatalf("delivery %d: %q, redelivered %v, headers %v; want poison, with redeliveries marked and counted", i, d.Body, d.Redelivered, d.Headers)
		}
		back(connection, d)
		if i < 2 {
			// Wait for the requeue before the next step.
			until(t, "the message is requeued", func() bool { return c.messages("q") == 2 })
		}
	}
	d := next(t, c.consume("dead"))
	if string(d.Body) != "poison" || died(d) != "q delivery_limit 1" || d.Headers["x-first-death-reason"] != "delivery_limit" || d.Headers["a"] != "b" {
		t.Errorf("the dead letter is %q with %v, want poison with one delivery_limit death", d.Body, d.Headers)
	}
	if d := next(t, c.consume("q")); string(d.Body) != "behind" || d.Redelivered {
		t.Errorf("got %q, redelivered %v; want behind, not redelivered", d.Body, d.Redelivered)
	}

	// Without a dead-letter exchange it is dropped.
	must(t, next(t, c.consume("plain")).Nack(false, true))
	emptied(t, b, "plain")
}

// The delivery count survives the leader that counted the requeues.
func TestADeliveryLimitOutlivesALeader(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	mirror := cluster.brokers[cluster.others(leader)[0]]
	c := deadLetterChannel(t, mirror)
	c.declare("dead", nil)
	c.declare("q", limited(amqp091.Table{"x-delivery-limit": int32(1)}))
	c.confirmed("q", amqp091.Publishing{Body: []byte("poison")})
	deliveries := c.consume("q")
	must(t, next(t, deliveries).Nack(false, true))
	again := next(t, deliveries)
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	if again.Headers["x-delivery-count"] != int64(1) {
		t.Errorf("the headers are %v, want x-delivery-count 1", again.Headers)
	}
	must(t, again.Nack(false, true))
	if d := next(t, c.consume("dead")); string(d.Body) != "poison" || died(d) != "q delivery_limit 1" {
		t.Errorf("the dead letter is %q with %v, want poison with one delivery_limit death", d.Body, d.Headers)
	}
	select {
	case d := <-deliveries:
		t.Errorf("delivered once more: %q", d.Body)
	default:
	}
}
