package topology

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// cachedRoute is a route as a connection of the user "u" keeps it.
type cachedRoute struct {
	text  string
	basis Basis
}

// computeRoute prints all that a connection derives from the topology for a publish. It returns nil if
// the publish is refused.
func computeRoute(s *State, exchange, key string) *cachedRoute {
	x := s.Exchange("/", exchange)
	if x == nil || s.CheckAccess("u", "/", users.Write, ExchangeKind, exchange) != nil || s.CheckTopics("u", users.Write, x, key) != nil {
		return nil
	}
	r := new(cachedRoute)
	var passed []Deduplicated
	queues, varies, _ := s.RouteMessage("/", []byte(exchange), Message{Key: []byte(key), Deduplicated: &passed, Basis: &r.basis}, nil)
	r.text = fmt.Sprint(x.Kind, x.Internal, varies, s.FormatLevel())
	for _, q := range queues {
		r.text += fmt.Sprint(" ", q.ID, q.Home(), q.Arrival, q.Argument("x-max-length"))
	}
	for _, d := range passed {
		r.text += fmt.Sprint(" ", d.Exchange, len(d.Queues))
	}
	return r
}

func anyOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

var (
	routedExchanges = []string{"", "amq.topic", "amq.direct", "x1", "x2", "x3"}
	routedKeys      = []string{"q1", "q2", "1"}
)

// clientOp returns a random op of the kinds that clients send.
func (d *driver) clientOp(r *rand.Rand) []byte {
	exchange, queue := anyOf(r, routedExchanges[1:]...), anyOf(r, "q1", "q2", "q3")
	b := Binding{Vhost: "/", Source: exchange, Destination: queue, RoutingKey: anyOf(r, "q1", "1", "#")}
	if r.IntN(3) == 0 {
		b.ToExchange, b.Destination = true, anyOf(r, routedExchanges[1:]...)
	}
	history := d.state.Exchange("/", exchange).HistoryQueue()
	switch r.IntN(16) {
	case 0, 1, 2:
		e := Exchange{Vhost: "/", Name: exchange, Kind: anyOf(r, ExchangeKinds()...), AutoDelete: r.IntN(3) == 0}
		e.Arguments = amqp.Table{delayedTypeArgument: "topic", "alternate-exchange": anyOf(r, "", "x1", "x2", "amq.topic")}
		return d.must(AppendDeclareExchange(nil, &e))
	case 3, 4, 5:
		q := anyOf(r, &Queue{Group: 1}, &Queue{Group: entry.Volatile, Exclusive: true, Owner: "c", Broker: "b", Boot: 1})
		q.Vhost, q.Name, q.Type = "/", queue, "classic"
		if history != nil {
			q = history
		}
		d.lastID++
		q.ID = d.lastID
		return d.must(AppendDeclareQueue(nil, q))
	case 6:
		if history != nil {
			queue = history.Name
		}
		return anyOf(r, AppendDeleteQueue(nil, "/", queue, 0), AppendDeleteOwned(nil, "c"))
	case 7:
		return AppendDeleteExchange(nil, "/", exchange, false)
	case 8, 9, 10:
		return d.unbind(b)
	}
	return d.bind(b)
}

// admitU creates the vhost "/" and the user "u", who may publish there.
func admitU() []byte {
	ops := AppendPutUser(AppendPutVhost(nil, Vhost{Name: "/"}), users.User{Name: "u"})
	return AppendPutPermission(ops, users.Permission{User: "u", Vhost: "/", Write: ".*"})
}

// operatorOp returns a random op of the other kinds.
func (d *driver) operatorOp(r *rand.Rand) []byte {
	policy := policies.Policy{Vhost: "/", Name: "p", Pattern: anyOf(r, "1", "2", "."), ApplyTo: "all"}
	policy.Definition = amqp.Table{"alternate-exchange": anyOf(r, "x1", "x3"), "max-length": int64(r.IntN(9))}
	var relocate []byte
	if queues := d.state.Registry().All(); len(queues) > 0 {
		q := anyOf(r, queues...)
		relocate = appendRelocateQueue(nil, q.ID, q.Home(), Home{Group: anyOf[entry.GroupID](r, 1, 2), Next: anyOf[entry.GroupID](r, 0, 3)})
	}
	put := d.must(AppendPutPolicy(nil, &policy))
	return anyOf(r, admitU(), admitU(), admitU(), admitU(), relocate, relocate, put, put, AppendDeletePolicy(nil, "/", "p", false),
		AppendPutPermission(nil, users.Permission{User: "u", Vhost: "/", Write: "^x"}),
		AppendPutTopicPermission(nil, users.TopicPermission{User: "u", Vhost: "/", Exchange: "amq.topic", Write: anyOf(r, "q1", ".*")}),
		AppendRaiseFormatLevel(nil, min(d.state.FormatLevel()+1, FormatLevel)),
		anyOf(r, AppendDeleteUser(nil, "u"), AppendDeletePermission(nil, "u", "/"), AppendDeleteVhost(nil, "/")),
		anyOf(r, AppendDeleteTransient(nil), appendDeleteVolatile(nil, "b", 0)))
}

// installSnapshot replaces the state by a copy that has applied further ops.
func (d *driver) installSnapshot(ops []byte) {
	old := d.state
	var b bytes.Buffer
	testsupport.Must(d.t, old.Checkpoint(&b))
	s, err := Restore(&b)
	testsupport.Must(d.t, err)
	d.state = s
	d.apply(ops)
	s.Replace(old)
}

func TestARouteWhoseBasisHoldsEqualsAFreshOne(t *testing.T) {
	spared := 0
	for seed := range uint64(40) {
		r, d, version := rand.New(rand.NewPCG(seed, 0)), newDriver(t), uint64(0)
		d.apply(admitU())
		cache := make(map[[2]string]*cachedRoute)
		for step := range 500 {
			before := version
			switch n := r.IntN(100); {
			case n == 0:
				d.installSnapshot(d.clientOp(r))
				version++
			case n < 10:
				d.apply(d.operatorOp(r))
			default:
				d.apply(d.clientOp(r))
			}
			if d.fx.Changed {
				version++
			}
			for _, exchange := range routedExchanges {
				for _, key := range routedKeys {
					fresh, cached := computeRoute(d.state, exchange, key), cache[[2]string{exchange, key}]
					if cached == nil || !cached.basis.Holds(version) {
						cache[[2]string{exchange, key}] = fresh
					} else if fresh == nil || fresh.text != cached.text {
						t.Fatalf("seed %d, step %d: exchange %q, key %q: the cached route is %q, want %+v", seed, step, exchange, key, cached.text, fresh)
					} else if version != before {
						spared++
					}
				}
			}
		}
	}
	if spared < 10_000 {
		t.Errorf("only %d routes outlived a change, want enough for the comparison to mean something", spared)
	}
}

func TestOtherClientsQueuesSpareARoute(t *testing.T) {
	d := newDriver(t)
	d.apply(admitU())
	d.queue("q")
	d.exchange("front", "fanout", nil)
	d.exchange("back", "direct", amqp.Table{"alternate-exchange": "amq.fanout"})
	d.apply(d.bind(Binding{Vhost: "/", Source: "front", Destination: "back", ToExchange: true}))
	d.apply(d.bind(Binding{Vhost: "/", Source: "amq.fanout", Destination: "q"}))
	routes := []*cachedRoute{computeRoute(d.state, "", "q"), computeRoute(d.state, "front", "k"), computeRoute(d.state, "amq.direct", "k")}

	d.declare(Queue{Name: "own", Group: entry.Volatile, Exclusive: true, Owner: "c"})
	d.queue("other")
	d.exchange("x", "topic", nil)
	b := Binding{Vhost: "/", Source: "amq.topic", Destination: "own", RoutingKey: "#"}
	for _, ops := range [][]byte{
		d.bind(b), d.unbind(b), d.bind(b), AppendDeleteOwned(nil, "c"), AppendDeleteQueue(nil, "/", "other", 0), AppendDeleteExchange(nil, "/", "x", false),
	} {
		expectCode(t, "another client's op", d.do(ops), OK)
	}
	for _, r := range routes {
		if !r.basis.Holds(1) {
			t.Errorf("the route %q is invalid, want it spared", r.text)
		}
	}
}
