package topology

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func (d *driver) override(id entry.QueueID, change policies.Overrides) OpResult {
	return d.do(d.must(AppendChangeOverrides(nil, id, change)))
}

func TestAnOverrideWinsOverArgumentsAndPolicies(t *testing.T) {
	d := policed(t)
	size := d.state.Size()
	check := func(want ...any) {
		t.Helper()
		for range 2 {
			if got := d.limits(); !slices.Equal(got, want) {
				t.Errorf("the queues' length limits are %v, want %v", got, want)
			}
			d.restart()
		}
	}
	d.override(2, policies.Overrides{"max-length": int64(100)})
	d.override(3, policies.Overrides{"max-length": false})
	d.override(2, policies.Overrides{policies.Paused: true})
	check(int64(5), int64(100), nil)
	d.do(AppendDeletePolicy(nil, "/", "cap", true))
	check(int64(5), int64(100), nil)
	d.put(policies.Policy{Name: "cap", Operator: true, Pattern: ".eu$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(3)}})
	if extracted, _ := d.state.Extract(Selection{}); !extracted.Queue("/", "orders.eu").IsPaused() {
		t.Error("the queue isn't paused in a backup, want it paused")
	}
	d.override(2, policies.Overrides{"max-length": nil, policies.Paused: nil})
	d.override(3, policies.Overrides{"max-length": nil})
	if got := d.state.Size(); got != size || d.state.Queue("/", "other").Policies() != nil {
		t.Errorf("without overrides, the state has the size %d, want %d and no trace of them", got, size)
	}
	check(int64(5), int64(3), int32(9))
}

func TestAnOverrideEndsWithItsQueue(t *testing.T) {
	d := policed(t)
	d.override(3, policies.Overrides{policies.Paused: true})
	d.do(AppendDeleteQueue(nil, "/", "other", 3))
	d.do(d.must(AppendDeclareQueue(nil, &Queue{ID: 4, Group: 1, Vhost: "/", Name: "other", Durable: true, Type: "classic"})))
	late := d.override(3, policies.Overrides{"max-length": int64(1)})
	if got := d.state.Queue("/", "other").Overrides(); late.Code != Missing || got != nil {
		t.Errorf("a late change has the result %v, and the new queue has %v; want missing, and no overrides", late.Code, got)
	}
}

func TestInvalidOverridesAreRefused(t *testing.T) {
	for _, c := range []struct {
		queueType, key string
		value          any
	}{
		{"classic", "max-length", int64(-1)}, {"classic", "max-length", "many"}, {"classic", "max-length", true},
		{"classic", "delivery-limit", int64(1)}, {"classic", "x-max-length", int64(1)}, {"classic", "ha-mode", "all"},
		{"classic", "queue-leader-locator", "balanced"}, {"classic", "alternate-exchange", "x"},
		{"stream", "message-ttl", int64(1)}, {"stream", policies.Paused, true}, {"stream", "message-deduplication", true},
		{"classic", "ack-quorum", false},
	} {
		if CheckOverrides(New(), &Queue{Name: "q", Type: c.queueType}, policies.Overrides{c.key: c.value}) == "" {
			t.Errorf("%+v is accepted, want a refusal", c)
		}
	}
	if CheckOverridesLevel(New()) == "" {
		t.Error("overrides are accepted at a lower format level, want a refusal")
	}
}
