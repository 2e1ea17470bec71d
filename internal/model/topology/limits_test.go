package topology

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/users"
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
		{LimitOf{true, users.Guest}, MaxChannels, OK},
		{LimitOf{true, users.Guest}, MaxQueues, Invalid},
		{LimitOf{true, "nobody"}, MaxChannels, NoUser},
	} {
		if r := d.do(AppendPutLimit(nil, c.of, c.name, 3)); r.Code != c.want {
			t.Errorf("%+v: setting the limit %s gave %s, want %s", c.of, c.name, r.Code, c.want)
		}
	}
	if limited := d.state.Limits().Limited(); len(limited) != 2 {
		t.Errorf("the vhosts and users with limits are %v, want 2", limited)
	}
}

func TestTopicPermissions(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "amq.topic", Write: "^{username}\\.", Read: "^$"}))
	d.restart()
	may := func(action users.Action, exchange, key string, more ...string) bool {
		return d.state.CheckTopics(users.Guest, action, d.state.Exchange("/", exchange), key, more...) == nil
	}
	for _, c := range []struct {
		action        users.Action
		exchange, key string
		more          []string
		want          bool
	}{
		{users.Write, "amq.topic", "guest.x", nil, true},
		{users.Write, "amq.topic", "root.x", nil, false},
		{users.Write, "amq.topic", "guest.x", []string{"guest.y", "root.x"}, false}, // The extra keys come from a CC header.
		{users.Read, "amq.topic", "guest.x", nil, false},
		{users.Read, "amq.topic", "", nil, true},
		{users.Write, "amq.direct", "root.x", nil, true},
		{users.Write, "none", "root.x", nil, true},
	} {
		if got := may(c.action, c.exchange, c.key, c.more...); got != c.want {
			t.Errorf("%s access to exchange %s with the key %s and the extra keys %s: allowed = %v, want %v", c.action, c.exchange, c.key, c.more, got, c.want)
		}
	}
	expectCode(t, "a malformed expression", d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "x", Write: "(", Read: ""})), Invalid)
	d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "x", Write: "", Read: ""}))
	if r := d.do(AppendDeleteTopicPermission(nil, users.Guest, "/", "x", false)); r.Code != OK || len(d.state.Users().TopicPermissions()) != 1 {
		t.Errorf("deleting one permission: %v, leaving %v; want OK and one left", r, d.state.Users().TopicPermissions())
	}
	if r := d.do(AppendDeleteTopicPermission(nil, users.Guest, "/", "", true)); r.Code != OK || !may(users.Write, "amq.topic", "root.x") {
		t.Errorf("deleting all permissions: %v, want OK and all keys allowed", r)
	}
	expectCode(t, "deleting all permissions again", d.do(AppendDeleteTopicPermission(nil, users.Guest, "/", "", true)), Missing)
}

func TestExtractKeepsLimitsParametersAndTopicPermissions(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutLimit(nil, LimitOf{Name: "/"}, MaxQueues, 5))
	d.do(AppendPutLimit(nil, LimitOf{true, users.Guest}, MaxChannels, 5))
	d.do(AppendPutParameter(nil, parameters.Parameter{Name: "g", Value: "1"}))
	d.do(AppendPutParameter(nil, parameters.Parameter{Vhost: "/", Component: "shovel", Name: "s", Value: `{"a":1}`}))
	d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "amq.topic", Write: "a", Read: "b"}))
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
		if len(s.Limits().Limited()) != c.limits || len(s.Parameters().All()) != c.parameters || len(s.Users().TopicPermissions()) != c.topics {
			t.Errorf("%+v: limits %v, parameters %v, topic permissions %v; want %d, %d and %d", c.selected, s.Limits().Limited(), s.Parameters().All(), s.Users().TopicPermissions(), c.limits, c.parameters, c.topics)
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
