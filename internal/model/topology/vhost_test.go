package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

func TestNoPartKeepsAnythingOfADeletedVhostOrUser(t *testing.T) {
	d := newDriver(t)
	d.do(AppendPutUser(AppendPutVhost(nil, Vhost{Name: "v"}), users.User{Name: "u"}))
	d.declare(Queue{Vhost: "v", Name: "q", Durable: true, Group: 1})
	for _, op := range [][]byte{
		AppendPutLimit(nil, LimitOf{Name: "v"}, MaxQueues, 1),
		AppendPutLimit(nil, LimitOf{User: true, Name: "u"}, MaxChannels, 1),
		AppendPutParameter(nil, parameters.Parameter{Vhost: "v", Component: "c", Name: "p", Value: "1"}),
		AppendRetain(nil, "v", &mqttstate.Retained{Key: "k", Message: []byte("m")}),
		AppendDeleteVhost(nil, "v"),
		AppendDeleteUser(nil, "u"),
	} {
		expectCode(t, "an op", d.do(op), OK)
	}
	for part, left := range map[string]int{
		"queues":         d.state.Registry().Len(),
		"limits":         len(d.state.Limits().Limited()),
		"parameters":     len(d.state.Parameters().All()),
		"retained bytes": int(d.state.MQTT().Usage().RetainedBytes),
	} {
		if left != 0 {
			t.Errorf("%d %s are left, want none", left, part)
		}
	}
}
