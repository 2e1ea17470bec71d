package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/users"
)

func TestAClientIDIsNoPatternInATopicPermission(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "amq.topic", Write: "^{client_id}$", Read: "^$"}))
	for key, want := range map[string]bool{".*": true, "other": false} {
		if got := d.state.CheckClientTopics(users.Guest, ".*", users.Write, d.state.Exchange("/", "amq.topic"), key) == nil; got != want {
			t.Errorf("the client .* may publish with the key %q: %t, want %t", key, got, want)
		}
	}
}

func TestATopicRuleFollowsItsAction(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "amq.topic", Write: "^up$", Read: "^down$"}))
	for action, allowed := range map[users.Action]string{users.Write: "up", users.Read: "down"} {
		for _, key := range []string{"up", "down"} {
			if got := d.state.TopicRule(users.Guest, action, "/", "amq.topic")(key); got != (key == allowed) {
				t.Errorf("the rule for %s allows the key %q: %t, want only %q allowed", action, key, got, allowed)
			}
		}
	}
}
