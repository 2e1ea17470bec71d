package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestQueueInheritsVhostDefaultType(t *testing.T) {
	quorum, asked := Vhost{DefaultQueueType: "quorum"}, amqp.Table{"x-expires": int32(5)}
	for _, c := range []struct {
		what     string
		queue    Queue
		vhost    Vhost
		existing *Queue
		want     string
	}{
		{"a durable queue", Queue{Durable: true, Arguments: asked}, quorum, nil, "quorum"},
		{"no arguments at all", Queue{Durable: true}, quorum, nil, "quorum"},
		{"a vhost without a default type", Queue{Durable: true}, Vhost{}, nil, "classic"},
		{"an explicit type", Queue{Durable: true, Arguments: amqp.Table{"x-queue-type": "classic"}}, quorum, nil, "classic"},
		{"an exclusive queue", Queue{Durable: true, Exclusive: true}, quorum, nil, "classic"},
		{"an auto-delete queue", Queue{Durable: true, AutoDelete: true}, quorum, nil, "classic"},
		{"a transient queue", Queue{}, quorum, nil, "classic"},
		{"a queue created before the default was set", Queue{Durable: true}, quorum, &Queue{Durable: true}, "classic"},
		{"a queue created with the default", Queue{Durable: true}, quorum, &Queue{Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}}, "quorum"},
	} {
		c.queue.Type = QueueType(c.queue.Arguments)
		c.queue.TakeDefaultType(c.vhost.QueueType(""), c.existing)
		if got := QueueType(c.queue.Arguments); got != c.want || c.queue.Type != c.want {
			t.Errorf("%s: x-queue-type is %s and Type is %s, want %s", c.what, got, c.queue.Type, c.want)
		}
		if c.existing != nil && CheckQueueEquivalent(c.existing, &c.queue) != nil {
			t.Errorf("%s: the redeclaration is refused, want it accepted", c.what)
		}
	}
	if len(asked) != 1 {
		t.Errorf("the client's arguments were changed: %v", asked)
	}
}

func TestAConsumerTimeoutMayBeANumberInText(t *testing.T) {
	for text, valid := range map[string]bool{"1800000": true, "-1": false, "soon": false} {
		q := &Queue{Name: "q", Arguments: amqp.Table{"x-consumer-timeout": text}}
		if declare, consume := CheckNewQueue(q), CheckConsumeArguments(q, q.Arguments); (declare == nil) != valid || (consume == nil) != valid {
			t.Errorf("%q: got %v and %v, want valid to be %t", text, declare, consume, valid)
		}
	}
}
