package topology

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These tests follow the READMEs of rabbitmq-delayed-message-exchange 4.2 and of RabbitMQ 3.10's plugins.

func TestInvalidArgumentsOfExchangeTypes(t *testing.T) {
	for _, c := range []struct {
		kind      string
		arguments amqp.Table
		want      string
	}{
		{DelayedKind, nil, "406 'x-delayed-type' must be an existing"},
		{DelayedKind, amqp.Table{"x-delayed-type": int32(1)}, "406 'x-delayed-type' must be an existing"},
		{DelayedKind, amqp.Table{"x-delayed-type": DelayedKind}, "406 can't be used for"},
		{DelayedKind, amqp.Table{"x-delayed-type": "x-none"}, "406 unknown exchange type 'x-none'"},
		{DelayedKind, amqp.Table{"x-delayed-type": ConsistentHashKind, "hash-property": "type"}, "406 Unsupported property: type"},
		{ConsistentHashKind, amqp.Table{"hash-header": amqp.Table{}}, "406 invalid type 'table' for arg 'hash-header'"},
		{ConsistentHashKind, amqp.Table{"hash-header": "h", "x-hash-on": "h"}, "406 mutually exclusive"},
		{RecentHistoryKind, amqp.Table{"x-recent-history-length": "5"}, "406 must be a positive integer"},
		{RecentHistoryKind, amqp.Table{"x-recent-history-length": int32(maxHistory + 1)}, "406 at most 10000"},
	} {
		code, text, _ := strings.Cut(c.want, " ")
		got := CheckNewExchange(&Exchange{Vhost: "/", Name: "x", Kind: c.kind, Arguments: c.arguments})
		if got == nil || got.Connection || fmt.Sprint(got.Code) != code || !strings.Contains(got.Text, text) {
			t.Errorf("%s with %v: got %v, want %s", c.kind, c.arguments, got, c.want)
		}
	}
}

func TestInvalidBindingsAreNotApplied(t *testing.T) {
	d := newDriver(t)
	d.queue("q")
	d.exchange("local", LocalRandomKind, nil)
	d.exchange("hash", DelayedKind, amqp.Table{"x-delayed-type": ConsistentHashKind})
	for _, b := range []Binding{
		{Source: "local", Destination: "q", RoutingKey: "k"},
		{Source: "local", Destination: "hash", ToExchange: true},
		{Source: "hash", Destination: "q"},
		{Source: "hash", Destination: "q", RoutingKey: "10001"},
	} {
		b.Vhost = "/"
		if r := d.do(d.bind(b)); r.Code != Invalid {
			t.Errorf("binding %+v returned %s, want invalid", b, r.Code)
		}
	}
}

func TestDelayedAndDeduplicationExchangesOnlyRoute(t *testing.T) {
	d := newDriver(t)
	d.exchange("delayed", DelayedKind, amqp.Table{"x-delayed-type": "topic"})
	d.exchange("lavinmq", "topic", amqp.Table{"x-delayed-exchange": true})
	d.exchange("once", DeduplicationKind, nil)
	wanted := map[string]string{"delayed": "a", "lavinmq": "a", "once": "a b"}
	for name := range wanted {
		d.bindAll(name, "a:*.x b:*.y")
	}
	d.restart()
	for name, want := range wanted {
		if got, varies := d.routeMessage(name, Message{Key: []byte("1.x")}); got != want || varies {
			t.Errorf("%s routes to %q, and varies is %v; want %q and false", name, got, varies, want)
		}
	}
}

func TestClientsSeeAllTypesButThatOfUpstreams(t *testing.T) {
	if all := ExchangeKinds(); len(all) != 11 || slices.Contains(all, UpstreamExchangeKind) {
		t.Errorf("the types are %v; want AMQP's four, and seven more", all)
	}
}

func TestAHistoryQueueBelongsToItsExchangeAlone(t *testing.T) {
	d := newDriver(t)
	d.do(d.must(AppendPutPolicy(nil, &policies.Policy{Vhost: "/", Name: "all", Pattern: ".*", ApplyTo: "all", Definition: amqp.Table{"expires": int64(1)}})))
	d.exchange("x", RecentHistoryKind, amqp.Table{"alternate-exchange": "amq.fanout"})
	d.bindAll("amq.fanout", "unrouted")
	wanted := *d.state.Exchange("/", "x").HistoryQueue()
	name := d.declare(wanted).Name
	d.restart()
	if q := d.state.RegisteredQueue("/", name); q.Policies() != nil || q.Argument("x-max-length") != int64(20) || d.state.Queue("/", "unrouted").Policies() == nil {
		t.Errorf("the history has the policies %+v and the length %v; want 20, and the policy only at other queues", q.Policies(), q.Argument("x-max-length"))
	}
	for header, want := range map[any][]string{false: {"unrouted", name}, "true": {"unrouted", name}, true: {"unrouted"}} {
		if got := d.route("x", "", amqp.Table{noStoreHeader: header}); !slices.Equal(got, want) {
			t.Errorf("a message with no-store %#v goes to %v, want %v", header, got, want)
		}
	}
	bound := d.do(d.bind(Binding{Vhost: "/", Source: "amq.fanout", Destination: name}))
	if d.state.Queue("/", name) != nil || len(d.state.Queues("/")) != 1 || len(d.route("", name, nil)) != 0 || bound.Code != NoQueue {
		t.Error("a lookup, a list, a publish or a binding reaches the history queue, want it hidden")
	}
	d.declare(Queue{Vhost: "/", Name: "reader", Durable: true})
	d.do(d.bind(Binding{Vhost: "/", Source: "x", Destination: "reader"}))
	for queue, want := range map[string]bool{"reader": true, "unrouted": false} {
		if part, _ := d.state.Extract(Selection{"/", queue}); (part.RegisteredQueue("/", name) != nil) != want {
			t.Errorf("a backup of the queue %q has the history: %t, want %t", queue, !want, want)
		}
	}
	d.do(AppendDeleteExchange(nil, "/", "x", false))
	if len(d.fx.QueuesDeleted) != 1 || len(d.state.Registry().All()) != 2 {
		t.Errorf("deleting the exchange deletes %d queues, want its history queue", len(d.fx.QueuesDeleted))
	}
	wanted.ID = 99
	expectCode(t, "declaring the history of a deleted exchange", d.do(d.must(AppendDeclareQueue(nil, &wanted))), NoExchange)
}
