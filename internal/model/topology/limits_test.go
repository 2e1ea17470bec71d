package topology

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestQueueLimitAppliesOnlyToNewQueues(t *testing.T) {
	d := newDriver(t)
	declare := func(id entry.QueueID, name string) OpResult {
		return d.do(d.must(AppendDeclareQueue(nil, &Queue{ID: id, Group: 1, Vhost: "/", Name: name, Durable: true, Type: "classic"})))
	}
	declare(1, "a")
	declare(2, "b")
	if r := d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, 1)); r.Code != OK || !d.fx.LimitsChanged {
		t.Fatalf("setting the limit: %v, LimitsChanged %v; want OK and true", r, d.fx.LimitsChanged)
	}
	d.restart() // The vhost has more queues than its limit allows.
	if r := declare(3, "c"); r.Code != Full || r.Refusal("/").Text != "PRECONDITION_FAILED - cannot declare queue 'c': queue limit in vhost '/' (1) is reached" {
		t.Errorf("declaring above the limit: %v, %v; want Full with RabbitMQ's text", r, r.Refusal("/"))
	}
	expectCode(t, "declaring an existing queue", declare(3, "a"), Exists)
	d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, -1))
	expectCode(t, "declaring without a limit", declare(3, "c"), OK)
	d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, 0))
	d.do(AppendDeleteLimit(nil, LimitOf{Name: "/"}, MaxQueues))
	expectCode(t, "declaring after the limit was deleted", declare(4, "d"), OK)
}

func TestPutLimitValidatesTargetAndName(t *testing.T) {
	d := newDriver(t)
	for _, c := range []struct {
		of   LimitOf
		name string
		want Code
	}{
		{LimitOf{Name: "/"}, MaxConnections, OK},
		{LimitOf{Name: "/"}, MaxChannels, Invalid},
		{LimitOf{Name: "none"}, MaxQueues, NoVhost},
		{LimitOf{true, Guest}, MaxChannels, OK},
		{LimitOf{true, Guest}, MaxQueues, Invalid},
		{LimitOf{true, "nobody"}, MaxChannels, NoUser},
	} {
		if r := d.do(AppendPutLimit(nil, c.of, c.name, 3)); r.Code != c.want {
			t.Errorf("%+v: setting the limit %s gave %s, want %s", c.of, c.name, r.Code, c.want)
		}
	}
	if limited := d.state.Limited(); len(limited) != 2 {
		t.Errorf("the vhosts and users with limits are %v, want 2", limited)
	}
}

func TestTopicPermissions(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "amq.topic", "^{username}\\.", "^$"}))
	d.restart()
	may := func(action Action, exchange, key string, more ...string) bool {
		return d.state.CheckTopics(Guest, action, d.state.Exchange("/", exchange), key, more...) == nil
	}
	for _, c := range []struct {
		action        Action
		exchange, key string
		more          []string
		want          bool
	}{
		{Write, "amq.topic", "guest.x", nil, true},
		{Write, "amq.topic", "root.x", nil, false},
		{Write, "amq.topic", "guest.x", []string{"guest.y", "root.x"}, false}, // The extra keys come from a CC header.
		{Read, "amq.topic", "guest.x", nil, false},
		{Read, "amq.topic", "", nil, true},
		{Write, "amq.direct", "root.x", nil, true},
		{Write, "none", "root.x", nil, true},
	} {
		if got := may(c.action, c.exchange, c.key, c.more...); got != c.want {
			t.Errorf("%s access to exchange %s with the key %s and the extra keys %s: allowed = %v, want %v", c.action, c.exchange, c.key, c.more, got, c.want)
		}
	}
	expectCode(t, "a malformed expression", d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "x", "(", ""})), Invalid)
	d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "x", "", ""}))
	if r := d.do(AppendDeleteTopicPermission(nil, Guest, "/", "x", false)); r.Code != OK || len(d.state.TopicPermissions()) != 1 {
		t.Errorf("deleting one permission: %v, leaving %v; want OK and one left", r, d.state.TopicPermissions())
	}
	if r := d.do(AppendDeleteTopicPermission(nil, Guest, "/", "", true)); r.Code != OK || !may(Write, "amq.topic", "root.x") {
		t.Errorf("deleting all permissions: %v, want OK and all keys allowed", r)
	}
	expectCode(t, "deleting all permissions again", d.do(AppendDeleteTopicPermission(nil, Guest, "/", "", true)), Missing)
}

func TestExtractKeepsLimitsParametersAndTopicPermissions(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, 5))
	d.do(AppendPutLimit(nil, LimitOf{true, Guest}, MaxChannels, 5))
	d.do(AppendPutParameter(nil, Parameter{Name: "g", Value: "1"}))
	d.do(AppendPutParameter(nil, Parameter{Vhost: "/", Component: "shovel", Name: "s", Value: `{"a":1}`}))
	d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "amq.topic", "a", "b"}))
	for _, c := range []struct {
		selected           Selection
		limits, parameters int
		topics             int
	}{
		{Selection{}, 2, 2, 1},
		{Selection{Vhost: "/"}, 1, 1, 0},
		{Selection{Vhost: "/", Queue: "q"}, 0, 0, 0},
	} {
		s, _ := d.state.Extract(c.selected)
		if len(s.Limited()) != c.limits || len(s.Parameters()) != c.parameters || len(s.TopicPermissions()) != c.topics {
			t.Errorf("%+v: limits %v, parameters %v, topic permissions %v; want %d, %d and %d", c.selected, s.Limited(), s.Parameters(), s.TopicPermissions(), c.limits, c.parameters, c.topics)
		}
		var b bytes.Buffer
		if err := s.Checkpoint(&b); err != nil {
			t.Fatal(err)
		}
		if _, err := Restore(&b); err != nil {
			t.Error(err)
		}
	}
}
