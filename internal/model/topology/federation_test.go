package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAnUpstreamExchangeDropsWhatMayNotTravel(t *testing.T) {
	d := newDriver(t)
	to := Downstream{Site{Cluster: "west", Vhost: "shop", ClusterID: "1"}, 2}
	d.exchange("x", UpstreamExchangeKind, to.Arguments())
	d.queue("q")
	d.do(d.bind(Binding{Vhost: "/", Source: "x", Destination: "q"}))
	d.restart()
	hop := func(cluster, vhost, id string) any { return amqp.Table(Site{cluster, vhost, id}.Fields()) }
	for _, c := range []struct {
		name    string
		header  any
		travels bool
	}{
		{"no hops", nil, true},
		{"a client's own header", []any{"a", "b", "c"}, true},
		{"one hop", []any{hop("east", "shop", "")}, true},
		{"two hops", []any{hop("east", "shop", ""), amqp.Table{}}, false},
		{"the downstream, as RabbitMQ records it", []any{hop("west", "shop", "")}, false},
		{"the downstream under an earlier name", []any{hop("b1", "shop", "1")}, false},
		{"another vhost of the downstream", []any{hop("west", "other", "1")}, true},
		{"another cluster of the same name", []any{hop("west", "shop", "2")}, true},
	} {
		if got := d.route("x", "key", amqp.Table{ReceivedFromHeader: c.header}); (len(got) == 1) != c.travels {
			t.Errorf("%s: the message is routed to %q; it should reach the queue: %t", c.name, got, c.travels)
		}
	}
}

func TestAnUpstreamExchangeNeedsMaxHops(t *testing.T) {
	x := &Exchange{Vhost: "/", Name: "x", Kind: UpstreamExchangeKind}
	if refusal := CheckNewExchange(x); refusal == nil || refusal.Connection {
		t.Errorf("without x-max-hops the answer is %v, want a channel error", refusal)
	}
}
