package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/client"
)

// A caller can distinguish a refusal by a full queue from a broker failure: after a refusal, the
// error says that the message is not in the queue.
func TestAFullQueueRefusesAMessage(t *testing.T) {
	parallel(t)
	c := setup(t)
	q := client.Queue{Name: "full", Type: client.QuorumQueue, MaxLength: 1, Overflow: client.RejectPublish}
	if *onRabbitMQ {
		q.Type = client.ClassicQueue // RabbitMQ's quorum queues overshoot their limit at first.
	}
	declare(t, c, q)
	p := producer(t, c, client.ProducerConfig{})
	publish := func(body string) error {
		return p.Publish(deadline(t), client.Message{RoutingKey: "full", Body: []byte(body)})
	}
	if err := publish("first"); err != nil {
		t.Fatal(err)
	}
	if err := publish("too much"); !errors.Is(err, client.ErrNacked) || errors.Is(err, client.ErrUnconfirmed) {
		t.Errorf("Publish = %v, want ErrNacked without ErrUnconfirmed", err)
	}
	if s, err := c.Inspect(deadline(t), "full"); err != nil || s.Messages != 1 {
		t.Errorf("Inspect = %+v, %v, want 1 message", s, err)
	}
	got := make(chan string, 3)
	stop := consume(t, c, "full", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		got <- string(d.Body)
		return nil
	})
	for _, want := range []string{"first", "second"} {
		if body := await(t, got, "a message"); body != want {
			t.Errorf("BROKEN PROMISE: got %q, want %q", body, want)
		}
		if want == "first" {
			if err := publish("second"); err != nil { // An unacked message does not count towards the limit.
				t.Error(err)
			}
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
