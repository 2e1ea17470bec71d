package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

func TestOnlyTheHolderOfASessionRetainsAndBinds(t *testing.T) {
	d := newDriver(t)
	must := func(ops []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return ops
	}
	d.apply(must(AppendDeclareQueue(AppendPutVhost(nil, Vhost{Name: "v"}), &Queue{ID: 1, Group: 1, Vhost: "v", Name: "q", Durable: true})))
	d.apply(AppendChangeSession(nil, "v", &mqttstate.Change{Parts: mqttstate.AllParts, Session: sampleSession}))
	binding := &Binding{Vhost: "v", Source: "amq.topic", Destination: "q", RoutingKey: "k"}
	for _, c := range []struct {
		name   string
		op     []byte
		isDone func() bool
	}{
		{"retain", AppendRetain(nil, "v", &mqttstate.Retained{Key: "k", Message: []byte("m")}), func() bool { return d.state.MQTT().Of("v").RetainedAt("k") != nil }},
		{"bind", must(AppendBind(nil, binding)), func() bool { return d.state.HasBinding(binding) }},
		{"unbind", must(AppendUnbind(nil, binding)), func() bool { return !d.state.HasBinding(binding) }},
	} {
		as := func(client string, holder uint64) []byte {
			return append(AppendIfHolder(nil, "v", client, holder), c.op...)
		}
		expectCode(t, c.name+" by another holder", d.do(as("c", 2)), InUse)
		expectCode(t, c.name+" without a session", d.do(as("ended", 0)), InUse)
		if c.isDone() {
			t.Errorf("%s: the op is applied, want it refused", c.name)
		}
		expectCode(t, c.name+" by the holder", d.do(as("c", sampleSession.ID)), OK)
		if !c.isDone() || d.fx.Changed != (c.name != "retain") {
			t.Errorf("%s: got the effects %+v, want those of the op alone", c.name, d.fx)
		}
	}
}
