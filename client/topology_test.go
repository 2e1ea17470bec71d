package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestQueueFieldsBecomeArguments(t *testing.T) {
	q := Queue{
		Name: "q", Type: QuorumQueue, AckQuorum: "all", Copies: 3, TTL: time.Second, Expires: time.Minute,
		MaxLength: 10, MaxBytes: 1 << 20, Overflow: RejectPublish, DeadLetter: &DeadLetter{RoutingKey: "dead"},
		MaxPriority: 5, DeliveryLimit: 4, SingleActive: true, Arguments: Headers{"x-own": "1", "x-expires": int64(5)},
	}
	const want = "map[x-ack-quorum:all x-copies:3 x-dead-letter-exchange: x-dead-letter-routing-key:dead x-delivery-limit:4 " +
		"x-expires:5 x-max-length:10 x-max-length-bytes:1048576 x-max-priority:5 x-message-ttl:1000 x-overflow:reject-publish " +
		"x-own:1 x-queue-type:quorum x-quorum-initial-group-size:3 x-single-active-consumer:true]"
	if got := fmt.Sprint(q.arguments()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := (Queue{Name: "q"}).arguments(); len(got) != 0 {
		t.Errorf("a plain queue has the arguments %v, want none", got)
	}
}

func TestInvalidDeclarationsFailValidation(t *testing.T) {
	long, unknown := strings.Repeat("ä", 128), Headers{"x": struct{}{}}
	for _, item := range []Declaration{
		Queue{}, Queue{Name: "q", TTL: -1}, Exchange{Name: "e"}, Exchange{Kind: "topic"}, Binding{Queue: "q"},
		Binding{Exchange: "e"}, Binding{Exchange: "e", Queue: "q", ToExchange: "e2"},
		Queue{Name: long}, Exchange{Name: long, Kind: "topic"}, Exchange{Name: "e", Kind: long}, Binding{Exchange: long, Queue: "q"},
		Binding{Exchange: "e", Queue: long}, Binding{Exchange: "e", ToExchange: long}, Binding{Exchange: "e", Queue: "q", RoutingKey: long},
		Queue{Name: "q", Arguments: unknown}, Queue{Name: "q", Arguments: Headers{long: 1}},
		Exchange{Name: "e", Kind: "topic", Arguments: unknown}, Binding{Exchange: "e", Queue: "q", Arguments: unknown},
	} {
		if err := item.validate(); !errors.Is(err, ErrInvalid) {
			t.Errorf("validating %+v: %v, want ErrInvalid", item, err)
		}
	}
	if err := (Queue{Name: long[1:]}).validate(); err != nil {
		t.Errorf("a name of 255 bytes: %v, want nil", err)
	}
}

func TestDeclarationsAreRemembered(t *testing.T) {
	var d declared
	d.remember(Queue{Name: "q"})
	d.remember(Queue{Name: "mine", Exclusive: true})
	d.remember(Exchange{Name: "e", Kind: "topic"})
	for _, queue := range []string{"q", "mine"} {
		d.remember(Binding{Exchange: "e", Queue: queue})
		d.remember(Binding{Exchange: "e", Queue: queue}) // The duplicate is stored only once.
	}
	d.remember(Queue{Name: "q", TTL: time.Second}) // Replaces the first declaration in place.
	if got := d.all(Consuming); len(got) != 5 || got[0].(Queue).TTL != time.Second {
		t.Errorf("all(Consuming) = %+v, want 5 declarations, the first with a TTL", got)
	}
	if got := d.all(Publishing); len(got) != 3 {
		t.Errorf("all(Publishing) = %+v, want 3 declarations", got)
	}
	if got := d.of("mine"); len(got) != 3 {
		t.Errorf("the declarations for the queue 'mine' are %+v, want 3", got)
	}
	d.forget(Queue{Name: "mine"})
	if got := d.all(Consuming); len(got) != 3 {
		t.Errorf("after deleting a queue, all(Consuming) = %+v, want 3 declarations", got)
	}
	d.forget(Exchange{Name: "e"})
	if got := d.all(Consuming); len(got) != 1 {
		t.Errorf("after deleting an exchange, all(Consuming) = %+v, want 1 declaration", got)
	}
}
