package topology

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// policed returns a driver whose state has queues, an exchange and policies.
func policed(t *testing.T) *driver {
	d := newDriver(t)
	for i, name := range []string{"orders", "orders.eu", "other"} {
		d.do(d.must(AppendDeclareQueue(nil, &Queue{ID: entry.QueueID(i + 1), Group: 1, Vhost: "/", Name: name, Durable: true, Type: "classic", Arguments: amqp.Table{"x-max-length": int32(9)}})))
	}
	d.do(d.must(AppendDeclareExchange(nil, &Exchange{Vhost: "/", Name: "orders", Kind: "direct", Durable: true})))
	d.put(policies.Policy{Name: "long", Pattern: "^orders", ApplyTo: "all", Definition: amqp.Table{"max-length": int64(5), "alternate-exchange": "amq.fanout"}})
	d.put(policies.Policy{Name: "cap", Operator: true, Pattern: ".eu$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(3)}})
	return d
}

func (d *driver) put(p policies.Policy) OpResult {
	p.Vhost = "/"
	return d.do(d.must(AppendPutPolicy(nil, &p)))
}

func (d *driver) limits() (limits []any) {
	for _, name := range []string{"orders", "orders.eu", "other"} {
		limits = append(limits, d.state.Queue("/", name).Argument("x-max-length"))
	}
	return limits
}

func TestSmallestOfQueueAndPolicyLimitsApplies(t *testing.T) {
	d := policed(t)
	check := func(want ...any) {
		t.Helper()
		for range 2 {
			if got := d.limits(); !slices.Equal(got, want) {
				t.Errorf("the queues' length limits are %v, want %v", got, want)
			}
			d.restart()
		}
	}
	check(int64(5), int64(3), int32(9))
	d = policed(t)
	record := d.state.Queue("/", "orders.eu")
	d.put(policies.Policy{Name: "cap", Operator: true, Pattern: ".eu$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(2)}})
	if len(d.fx.QueuesConfigured) != 1 {
		t.Errorf("QueuesConfigured lists %d queues, want 1", len(d.fx.QueuesConfigured))
	}
	if got := record.Argument("x-max-length"); got != int64(2) { // The record was read before the change, but it shows the new policy too.
		t.Errorf("the queue record from before the policy change has the limit %v, want 2", got)
	}
	d.do(AppendDeletePolicy(nil, "/", "long", false))
	check(int32(9), int64(2), int32(9))
	expectCode(t, "deleting a missing policy", d.do(AppendDeletePolicy(nil, "/", "long", false)), Missing)
}

func TestPolicySetsAlternateExchange(t *testing.T) {
	d := policed(t)
	b := d.must(AppendBind(nil, &Binding{Vhost: "/", Source: "amq.fanout", Destination: "other"}))
	d.do(b)
	route := func() int {
		queues, err := d.state.Route("/", []byte("orders"), []byte("k"), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return len(queues)
	}
	if route() != 1 {
		t.Error("an unroutable message did not reach the policy's alternate exchange")
	}
	d.do(AppendDeletePolicy(nil, "/", "long", false))
	if route() != 0 {
		t.Error("the alternate exchange is still used after its policy was deleted")
	}
}

func TestPoliciesAreExtractedWithTheirVhost(t *testing.T) {
	d := policed(t)
	for _, c := range []struct {
		selected Selection
		want     int
	}{{Selection{}, 2}, {Selection{Vhost: "/"}, 2}, {Selection{Vhost: "/", Queue: "orders"}, 0}} {
		if got, _ := d.state.Extract(c.selected); len(got.Policies()) != c.want {
			t.Errorf("%+v: %d policies, want %d", c.selected, len(got.Policies()), c.want)
		}
	}
}

func TestANegativeDeliveryLimitSetsNoLimit(t *testing.T) {
	for _, c := range []struct{ argument, policy, operator, want int64 }{{-1, -1, -1, -1}, {5, -1, -1, 5}, {-1, 5, -1, 5}, {-1, -1, 0, 0}, {7, -1, 5, 5}} {
		d := newDriver(t)
		q := d.declare(Queue{Name: "q", Durable: true, Group: 1, Type: "quorum", Arguments: amqp.Table{"x-delivery-limit": c.argument}})
		d.put(policies.Policy{Name: "p", ApplyTo: "all", Definition: amqp.Table{"delivery-limit": c.policy}})
		d.put(policies.Policy{Name: "p", ApplyTo: "all", Operator: true, Definition: amqp.Table{"delivery-limit": c.operator}})
		if got := q.Argument("x-delivery-limit"); got != c.want {
			t.Errorf("case %+v: the delivery limit is %v, want %d", c, got, c.want)
		}
	}
}

func TestAPolicyKeepsItsRulesUntilItChanges(t *testing.T) {
	for _, c := range []struct {
		queueType, key, argument string
		value, former, revised   any
	}{
		{"classic", "queue-leader-locator", "x-max-length", "balanced", nil, int64(5)},
		{"classic", "max-in-memory-length", "x-max-length", int64(1), int64(5), nil},
		{"quorum", "overflow", "x-overflow", "drop-head", "reject-publish", "drop-head"},
		{"classic", "overflow", "x-overflow", "drop-head", "reject-publish", "reject-publish"},
	} {
		d := newDriver(t)
		d.do(AppendRaiseFormatLevel(nil, 3))
		d.declare(Queue{Name: "q", Durable: true, Group: 1, Type: c.queueType, Arguments: amqp.Table{"x-overflow": "reject-publish"}})
		write := func(when string, priority int64, want any) {
			p := policies.Policy{Name: "p", ApplyTo: "all", Priority: priority, Definition: amqp.Table{c.key: c.value, "max-length": int64(5)}}
			if !d.state.IsBelowLowestLevel() {
				p.Revise()
			}
			d.put(p)
			running := d.state
			d.restart()
			saved, _ := d.state.Extract(Selection{})
			for _, s := range []*State{running, d.state, saved} {
				if got := s.Queue("/", "q").Argument(c.argument); got != want {
					t.Errorf("%s, %s queue, %s: %s is %v, want %v", c.key, c.queueType, when, c.argument, got, want)
				}
			}
		}
		write("before the upgrade", 0, c.former)
		d.do(AppendRaiseFormatLevel(nil, LowestLevel))
		write("repeated", 0, c.former)
		write("changed", 1, c.revised)
	}
}

func TestThePolicyThatSetsTheOverflowDecidesWhetherItWins(t *testing.T) {
	d := newDriver(t)
	q := d.declare(Queue{Name: "q", Durable: true, Group: 1, Type: "quorum", Arguments: amqp.Table{"x-overflow": "reject-publish"}})
	d.put(policies.Policy{Name: "new", ApplyTo: "all", Revised: true, Definition: amqp.Table{"overflow": "reject-publish-dlx"}})
	alone := q.OverflowByPolicy()
	d.put(policies.Policy{Name: "old", Operator: true, ApplyTo: "all", Definition: amqp.Table{"overflow": "drop-head"}})
	if got := q.Argument("x-overflow"); !alone || got != "reject-publish" {
		t.Errorf("the new policy won: %t; beside the old one, the overflow is %v; want true and reject-publish", alone, got)
	}
}
