package topology

import "testing"

func TestAClientIDIsNoPatternInATopicPermission(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "amq.topic", "^{client_id}$", "^$"}))
	for key, want := range map[string]bool{".*": true, "other": false} {
		if got := d.state.CheckClientTopics(Guest, ".*", Write, d.state.Exchange("/", "amq.topic"), key) == nil; got != want {
			t.Errorf("the client .* may publish with the key %q: %t, want %t", key, got, want)
		}
	}
}

func TestATopicRuleFollowsItsAction(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutTopicPermission(nil, TopicPermission{Guest, "/", "amq.topic", "^up$", "^down$"}))
	for action, allowed := range map[Action]string{Write: "up", Read: "down"} {
		for _, key := range []string{"up", "down"} {
			if got := d.state.TopicRule(Guest, action, "/", "amq.topic")(key); got != (key == allowed) {
				t.Errorf("the rule for %s allows the key %q: %t, want only %q allowed", action, key, got, allowed)
			}
		}
	}
}
