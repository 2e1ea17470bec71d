package topology

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestRouteTriesAllKeysAtEveryExchange(t *testing.T) {
	d := newDriver(t)
	d.exchange("first", "direct", amqp.Table{"alternate-exchange": "amq.fanout"})
	d.exchange("second", "topic", nil)
	d.do(d.bind(Binding{Vhost: "/", Source: "first", RoutingKey: "k1", ToExchange: true, Destination: "second"}))
	for _, b := range [][3]string{{"first", "k3", "near"}, {"second", "k2.#", "far"}, {"amq.fanout", "", "unrouted"}} {
		d.queue(b[2])
		d.do(d.bind(Binding{Vhost: "/", Source: b[0], RoutingKey: b[1], Destination: b[2]}))
	}
	for _, c := range []struct{ name, exchange, keys, want string }{
		{"each of two chained exchanges matches a different key", "first", "k1 k2", "far"},
		{"the key for the second exchange comes first", "first", "k2 k1", "far"},
		{"one key is bound", "first", "none k3", "near"},
		{"no key is bound", "first", "none k2", "unrouted"},
		{"a match that leads to no queue still skips the alternate exchange", "first", "none k1", ""},
		{"several keys match the same queue", "first", "k2.a k3 k1 k3 k2.b", "near far"},
		{"the default exchange", "", "far none near far", "near far"},
	} {
		keys := strings.Fields(c.keys)
		queues, err := d.state.Route("/", []byte(c.exchange), []byte(keys[0]), nil, nil, keys[1:]...)
		var got []string
		for _, q := range queues {
			got = append(got, q.Name)
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: routed to %q (%v), want %q", c.name, got, err, c.want)
		}
	}
	if queues, _ := d.state.Route("/", []byte("second"), nil, nil, nil, slices.Repeat([]string{"k2"}, 1000)...); cap(queues) > 8 {
		t.Errorf("1000 keys for one queue grew the result to capacity %d, want about 1", cap(queues))
	}
}
