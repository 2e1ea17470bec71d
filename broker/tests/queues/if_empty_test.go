package queues

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestIfEmptyKeepsAQueueWithUnackedMessages(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	for name, durable := range map[string]bool{"stored": true, "transient": false} {
		t.Run(name, func(t *testing.T) {
			worker := bt.NewClient(t, b)
			_, err := worker.QueueDeclare(name, durable, false, false, false, nil)
			bt.Must(t, err)
			worker.PublishConfirmed(name, bt.Texts("a b c d e")...)
			deliveries := worker.Subscribe(name)
			for range 5 {
				bt.Next(t, deliveries)
			}

			_, err = bt.NewClient(t, b).QueueDelete(name, false, true, false)
			if refusal, _ := errors.AsType[*amqp091.Error](err); refusal == nil || refusal.Code != amqp091.PreconditionFailed {
				t.Fatalf(bt.BrokenPromise+"the deletion has the result %v, want the error 406", err)
			}
			bt.ExpectAnswer(t, b, bt.Guest, "DELETE", "queues/%2f/"+name+"?if-empty=true", "", http.StatusBadRequest, "not_empty")
			bt.Must(t, worker.Close())
			if got := bt.NewClient(t, b).Messages(name); got != 5 {
				t.Errorf(bt.BrokenPromise+"the queue has %d messages, want 5", got)
			}
		})
	}
}

// The op that removes a message may still wait for its fsync, or may not be submitted yet.
func TestIfEmptyDeletesAQueueRightAfterItsLastMessageIsSettled(t *testing.T) {
	t.Parallel()
	cluster := bt.StartCluster(t, 3)
	for how, settle := range map[string]func(amqp091.Delivery) error{
		"ack":         func(d amqp091.Delivery) error { return d.Ack(false) },
		"reject":      func(d amqp091.Delivery) error { return d.Reject(false) },
		"dead letter": func(d amqp091.Delivery) error { return d.Reject(false) },
		"no-ack":      func(amqp091.Delivery) error { return nil },
	} {
		for _, at := range cluster.Names {
			c := bt.NewClient(t, cluster.Brokers[at])
			c.Declare("dead", nil)
			var arguments amqp091.Table
			if how == "dead letter" {
				arguments = amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
			}
			for round := range 5 {
				name := fmt.Sprint(how, at, round)
				c.Declare(name, arguments)
				c.PublishConfirmed(name, bt.Texts("a")...)
				d, _, err := c.Get(name, how == "no-ack")
				bt.Must(t, err)
				bt.Must(t, settle(d))
				if _, err := c.QueueDelete(name, false, true, false); err != nil {
					t.Fatalf("after the %s at %s, the deletion fails with %v, want it to succeed", how, at, err)
				}
			}
		}
	}
	bt.NewClient(t, cluster.Brokers["b1"]).ExpectReady("dead", 15)
}
